/** Steps of transactions as operations that nodes take, and a transaction by its shards. */
import type { ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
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
import { writeOperation } from '../operation-builder.js';
import { noOptions } from '../options-taken.js';
import type { RoutingTable } from '../routing-table.js';
import type { KnownTransaction } from './request.js';

/** Under which an outcome is remembered: the same again for whoever asks again. */
export type Identity = { readonly clientId: Buffer; readonly sequence: number };

/** Sends an operation until it is answered; rejects as operations of callers do. */
export type Submit = (operation: Operation, timeoutMs: number) => Promise<OperationResult>;

/** For the shard of that key. Without an identity it is remembered with the client's other writes, for as long as it may be repeated. */
export function stepOperation(
  { bucketId, key }: KeyName,
  step: Partial<TransactionStep>,
  identity?: Identity,
): Operation {
  const tellsAnswer = step.kind !== StepKind.Finish && step.kind !== StepKind.Forget;
  const operation = writeOperation(OperationKind.Transaction, bucketId, key, encodeStep(step), noOptions, tellsAnswer);
  return identity === undefined ? operation : { ...operation, ...identity };
}

/** Whether the answer may be long: such ones are remembered on disk, and not in memory. */
export const tellsValues = ({ thenDo, elseDo }: ShardPart): boolean =>
  [...thenDo, ...elseDo].some(({ kind }) => kind === OperationKind.Get);

export const answerIn = ({ value }: OperationResult): TransactionAnswer => decodeTransactionAnswer(value);

export type ShardPart = Pick<KnownTransaction, 'comparisons' | 'thenDo' | 'elseDo'>;

const shardOf = (routes: RoutingTable, { key }: KeyName): ShardId => routes.routeAt(ringHash(key)).id;

/** Each once, though it may be compared and written: every replica is told of them, and keeps them for a while. */
export const keysIn = (part: ShardPart): readonly KeyName[] => [...keysByName(part).values()];

/** One of them. */
export const keyIn = ({ comparisons, thenDo, elseDo }: ShardPart): KeyName =>
  (comparisons[0] ?? thenDo[0] ?? elseDo[0]) as KeyName;

/** That of home first. */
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

/** Keys by the shards that have them now. */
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
