/** Encodes two-phase commit steps as operations, and splits a transaction by shard. */
import { emptyBytes, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  ComparedPart,
  type Comparison,
  ComparisonOperator,
  decodeTransactionAnswer,
  encodeStep,
  type KeyName,
  keysByName,
  type Operation,
  OperationKind,
  type OperationResult,
  StepKind,
  type TransactionAnswer,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import type { KnownTransaction } from '../../core/index.js';
import { noOptions, writeOperation } from '../../core/index.js';
import type { CallScope } from '../call-scope.js';
import type { RoutingTable } from '../routing-table.js';

/** The id under which a shard records an outcome. A repeated request with the same identity gets the same outcome. */
export type Identity = { readonly clientId: Buffer; readonly sequence: number };

/** Timeout of the steps after the decision. If they fail, the shards resolve the locks themselves. */
export const finishTimeoutMs = 5000;

/** Sends an operation with retries. It rejects as a caller's operation does. */
export type Submit = (operation: Operation, timeoutMs: number, scope?: CallScope) => Promise<OperationResult>;

/**
 * Builds a step for the shard of the given key. Without an identity, it is deduplicated in the client's session like
 * other writes.
 */
export function stepOperation(
  { bucketId, key }: KeyName,
  step: Partial<TransactionStep>,
  identity?: Identity,
): Operation {
  const tellsAnswer = step.kind !== StepKind.Finish && step.kind !== StepKind.Forget;
  const operation = writeOperation(OperationKind.Transaction, bucketId, key, encodeStep(step), noOptions, tellsAnswer);
  return Object.assign(operation, identity);
}

/** Whether the response contains values and may be large. Such responses are recorded on disk, not in memory. */
export const tellsValues = ({ thenDo, elseDo }: ShardPart): boolean =>
  [...thenDo, ...elseDo].some(({ kind }) => kind === OperationKind.Get);

export const answerIn = ({ value }: OperationResult): TransactionAnswer => decodeTransactionAnswer(value);

/** A comparison for a step that must name a key and change nothing: no revision is negative. */
export const neverHolds = ({ bucketId, key }: KeyName): Comparison => ({
  bucketId,
  key,
  part: ComparedPart.Revision,
  operator: ComparisonOperator.Less,
  revision: 0,
  value: emptyBytes,
});

export type ShardPart = Pick<KnownTransaction, 'comparisons' | 'thenDo' | 'elseDo'>;

export const shardOf = (routes: RoutingTable, { key }: KeyName): ShardId => routes.routeAt(ringHash(key)).id;

/**
 * The distinct keys of a part. They are deduplicated because every replica receives them and keeps them for a while.
 */
export const keysIn = (part: ShardPart): readonly KeyName[] => [...keysByName(part).values()];

/** Any one key of a part. */
export const keyIn = ({ comparisons, thenDo, elseDo }: ShardPart): KeyName =>
  (comparisons[0] ?? thenDo[0] ?? elseDo[0]) as KeyName;

/** Splits a transaction by shard. The primary shard's part comes first. */
export function partsByShard(transaction: KnownTransaction, routes: RoutingTable): readonly ShardPart[] {
  const parts = new Map<ShardId, { [Name in keyof ShardPart]: ShardPart[Name][number][] }>();
  const partOf = (name: KeyName) => {
    const shard = shardOf(routes, name);
    const known = parts.get(shard);
    if (known !== undefined) return known;
    const part = { comparisons: [], thenDo: [], elseDo: [] };
    parts.set(shard, part);
    return part;
  };
  partOf(transaction.home);
  for (const comparison of transaction.comparisons) partOf(comparison).comparisons.push(comparison);
  for (const operation of transaction.thenDo) partOf(operation).thenDo.push(operation);
  for (const operation of transaction.elseDo) partOf(operation).elseDo.push(operation);
  return [...parts.values()];
}

/** Groups keys by their current shard. */
export function keysByShard(keys: readonly KeyName[], routes: RoutingTable): readonly (readonly KeyName[])[] {
  const byShard = new Map<ShardId, KeyName[]>();
  for (const name of keys) {
    const shard = shardOf(routes, name);
    const others = byShard.get(shard);
    if (others === undefined) byShard.set(shard, [name]);
    else others.push(name);
  }
  return [...byShard.values()];
}
