/** Encodes two-phase commit steps as operations, and splits a transaction by shard. */
import { concatLists, distinctItems, emptyBytes, pushOrCreate, type ShardId, toStoredKey } from '../../base/index.js';
import type { ResolvedTransaction } from '../../protocol/calls/index.js';
import { noOptions, writeOperation } from '../../protocol/calls/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import {
  ComparedPart,
  ComparisonOperator,
  decodeTransactionResponse,
  encodeTransactionStep,
  isSameKey,
  type KeyName,
  keyIdOf,
  type Operation,
  OperationKind,
  type OperationResult,
  type OrderedCall,
  type StepComparison,
  StepKind,
  type TransactionStep,
  type TransactionStepResponse,
} from '../../protocol/wire/index.js';
import type { CallScope } from '../call-scope.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';

/** The id under which a shard records an outcome. A repeated request with the same identity gets the same outcome. */
export type RequestIdentity = {
  readonly clientId: Buffer;
  readonly sequence: number;
  /** Set if the client id is that of an application's session. */
  readonly ackedBelow?: number;
} & Pick<TransactionStep, 'anchorClient' | 'anchorBuckets'>;

export type DecideStep = { -readonly [Name in keyof TransactionStep]?: TransactionStep[Name] };

/** Says under which identity the step's outcome is looked up and recorded. */
export function addIdentity(step: DecideStep, identity: RequestIdentity | undefined): void {
  if (identity === undefined) return;
  step.requestClient = identity.clientId;
  step.requestSequence = identity.sequence;
  if (identity.ackedBelow !== undefined) step.requestAckedBelow = identity.ackedBelow;
  if (identity.anchorClient === undefined) return;
  step.anchorClient = identity.anchorClient;
  if (identity.anchorBuckets?.length) step.anchorBuckets = identity.anchorBuckets;
}

/** Timeout of the steps after the decision. If they fail, the shards resolve the locks themselves. */
export const finishTimeoutMs = 5000;

/** Sends an operation with retries. It rejects as a caller's operation does. */
export type SubmitOperation = (operation: Operation, timeoutMs: number, scope?: CallScope) => Promise<OperationResult>;

/** What a transaction needs of the `KeyCalls` to keep its place among the calls on its keys. */
export type CallOrdering = {
  addCallOrder(operation: Operation, call: OrderedCall): void;
  fenceKeys(keys: readonly KeyName[], call: OrderedCall, timeoutMs: number, scope?: CallScope): Promise<void>;
};

/**
 * Builds a step for the shard of the given key. Without an identity, it is deduplicated in the client's session like
 * other writes.
 */
export function stepOperation(
  { bucketId, key }: KeyName,
  step: Partial<TransactionStep>,
  identity?: RequestIdentity,
): Operation {
  const returnsResponse = step.kind !== StepKind.Finish && step.kind !== StepKind.Forget;
  const operation = writeOperation(
    OperationKind.Transaction,
    bucketId,
    key,
    encodeTransactionStep(step),
    noOptions,
    returnsResponse,
  );
  return identity === undefined ? operation : Object.assign(operation, identity);
}

/** Whether the response contains values and may be large. Such responses are recorded on disk, not in memory. */
export const returnsValues = ({ thenDo, elseDo }: ShardPart): boolean =>
  concatLists(thenDo, elseDo).some(({ kind }) => kind === OperationKind.Get);

export const decodeStepResponse = ({ value }: OperationResult): TransactionStepResponse =>
  decodeTransactionResponse(value);

/** A comparison for a step that must name a key and change nothing: no revision is negative. */
export const alwaysFalseComparison = ({ bucketId, key }: KeyName): StepComparison => ({
  bucketId,
  key,
  part: ComparedPart.Revision,
  operator: ComparisonOperator.Less,
  revision: 0,
  value: emptyBytes,
});

export type ShardPart = Pick<ResolvedTransaction, 'comparisons' | 'thenDo' | 'elseDo'>;

export const shardOf = (routes: RoutingTable, { key }: KeyName): ShardId => routes.routeAt(ringHash(key)).id;

/** The shard of a caller's key, if the cached map shows that a chain of transactions can run there. */
export function chainShardOf(routes: RoutingTable, bucketName: string, key: Buffer): ShardId | undefined {
  const bucket = routes.bucket(bucketName);
  if (bucket === undefined || bucket.merging !== undefined) return undefined;
  return shardOf(routes, { bucketId: bucket.id, key: toStoredKey(bucket, key) });
}

/**
 * The distinct keys of a part. They are deduplicated because every replica receives them and keeps them for a while.
 */
export const distinctKeysOf = ({ comparisons, thenDo, elseDo }: ShardPart): readonly KeyName[] =>
  distinctItems(concatLists(comparisons, concatLists(thenDo, elseDo)), isSameKey, keyIdOf);

/** Any one key of a part. */
export const anyKeyOf = ({ comparisons, thenDo, elseDo }: ShardPart): KeyName =>
  (comparisons[0] ?? thenDo[0] ?? elseDo[0]) as KeyName;

/** A part, and the shard that has its keys by the cached map. */
export type RoutedPart = ShardPart & { readonly shard: ShardId };

/** Splits a transaction by shard. The primary shard's part comes first. */
export function partsByShard(transaction: ResolvedTransaction, routes: RoutingTable): readonly RoutedPart[] {
  const parts: ({ -readonly [Name in keyof ShardPart]: ShardPart[Name][number][] } & { shard: ShardId })[] = [];
  const partOf = (keyName: KeyName) => {
    const shard = shardOf(routes, keyName);
    for (const existingPart of parts) if (existingPart.shard === shard) return existingPart;
    const part = { shard, comparisons: [], thenDo: [], elseDo: [] };
    parts.push(part);
    return part;
  };
  partOf(transaction.primaryKey);
  for (const comparison of transaction.comparisons) {
    const part = partOf(comparison);
    part.comparisons = pushOrCreate(part.comparisons, comparison);
  }
  for (const operation of transaction.thenDo) {
    const part = partOf(operation);
    part.thenDo = pushOrCreate(part.thenDo, operation);
  }
  for (const operation of transaction.elseDo) {
    const part = partOf(operation);
    part.elseDo = pushOrCreate(part.elseDo, operation);
  }
  return parts;
}

/** Groups keys by their current shard. */
export function keysByShard(keys: readonly KeyName[], routes: RoutingTable): readonly (readonly KeyName[])[] {
  if (keys.length === 1) return [keys];
  const byShard = new Map<ShardId, KeyName[]>();
  for (const keyName of keys) {
    const shard = shardOf(routes, keyName);
    const shardKeys = byShard.get(shard);
    if (shardKeys === undefined) byShard.set(shard, [keyName]);
    else shardKeys.push(keyName);
  }
  return [...byShard.values()];
}
