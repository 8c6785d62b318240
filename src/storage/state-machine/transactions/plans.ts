/**
 * Plans one branch of a transaction without changing anything. It runs the code that executes single writes, but
 * records the changes instead of making them.
 */
import { emptyBytes, pushOrCreate } from '../../../base/index.js';
import {
  CommandKind,
  codeNumber,
  copyWriteFlags,
  internalCommand,
  isBucketFullForCommand,
  type KeyName,
  type KeyPlan,
  type LogCommand,
  OperationKind,
  type OperationOutcome,
  okCode,
  type TransactionOperation,
} from '../../../protocol/wire/index.js';
import { type KeyChangeSink, type KeyEffect, type KeyWrite, refusedOutcome } from '../commands/effect.js';
import { append } from '../commands/effects/append.js';
import { deleteKey } from '../commands/effects/delete.js';
import { increment } from '../commands/effects/increment.js';
import { plainPut } from '../commands/effects/put.js';
import { touch } from '../commands/effects/touch.js';
import { dependsOnOldValue } from '../commands/prefetch.js';
import { addsBytes } from '../commands/quota-guard.js';
import { isUncheckedUnique } from '../commands/unique-guard.js';
import { plannedChange } from '../commands/writers/planned-change.js';
import { isLive, type StoredValue, valueIn } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';

/** Returns a key's stored value, even if it has expired. */
export type PreviousValueReader = (name: KeyName) => StoredValue | undefined;

type PlannedChange = KeyName & {
  readonly plan: KeyPlan;
  /** The key's old value, if the operation needs it. */
  readonly previous: StoredValue | undefined;
  /** The outcome's revision is filled in when the change is made. */
  readonly outcome: PlannedOutcome;
};

type PlannedOutcome = Omit<OperationOutcome, 'revision'> & { revision: number };

export type BranchPlan = {
  /** In the order of the operations. */
  readonly outcomes: readonly OperationOutcome[];
  readonly changes: readonly PlannedChange[];
  /** The earliest expiry time of the values that the plan depends on. */
  readonly earliestExpiryMs: number;
};

const notUniqueCode = codeNumber('NOT_UNIQUE');
const bucketFullCode = codeNumber('BUCKET_FULL');

const effectsByKind: Readonly<Partial<Record<OperationKind, KeyEffect>>> = {
  [OperationKind.Put]: plainPut,
  [OperationKind.Delete]: deleteKey,
  [OperationKind.Increment]: increment,
  [OperationKind.Append]: append,
  [OperationKind.Touch]: touch,
};

/** Whether an operation of a transaction writes. Undefined if transactions do not support the operation. */
export function isWriteInTransaction(kind: OperationKind): boolean | undefined {
  if (kind === OperationKind.Get) return false;
  return effectsByKind[kind] === undefined ? undefined : true;
}

export const liveValueOf = (shard: ShardState, previous: StoredValue | undefined): StoredValue | undefined =>
  previous !== undefined && isLive(previous, shard.timeMs) ? previous : undefined;

const outcomeOfRead = (operationIndex: number, current: StoredValue | undefined): OperationOutcome => ({
  place: operationIndex,
  code: okCode,
  found: current !== undefined,
  value: current === undefined ? emptyBytes : valueIn(current),
  revision: current?.revision ?? 0,
  expiresAtMs: current?.expiresAtMs ?? 0,
});

/** Converts an operation to the fields of the equivalent single write. */
function toKeyWrite(shard: ShardState, operation: TransactionOperation): KeyWrite {
  const { bucketId, key, value, ttlMs, maxVersions, maxValueBytes } = operation;
  const expiresAtMs = ttlMs > 0 ? shard.timeMs - shard.logTimeAheadMs + ttlMs : 0;
  const write: KeyWrite = { bucketId, key, value, expiresAtMs, maxVersions, maxValueBytes, versionsTtlMs: 0 };
  return copyWriteFlags(operation, write);
}

/** The expiry time of a value in log time, or infinity if it has none. */
export const expiryOrInfinity = (current: StoredValue | undefined): number =>
  current?.expiresAtMs || Number.POSITIVE_INFINITY;

const emptyPlan: BranchPlan = { outcomes: [], changes: [], earliestExpiryMs: Number.POSITIVE_INFINITY };

/** `command` is the command that carries the step. */
export function planBranch(
  shard: ShardState,
  operations: readonly TransactionOperation[],
  readPrevious: PreviousValueReader,
  command: Pick<LogCommand, 'fullBuckets'>,
): BranchPlan {
  if (operations.length === 0) return emptyPlan;
  let changes: PlannedChange[] = [];
  let earliestExpiryMs = Number.POSITIVE_INFINITY;
  const outcomes = operations.map((operation) => {
    const { kind, place, bucketId, key } = operation;
    const previous = dependsOnOldValue(shard, operation) ? readPrevious(operation) : undefined;
    const current = liveValueOf(shard, previous);
    earliestExpiryMs = Math.min(earliestExpiryMs, expiryOrInfinity(current));
    const effect = effectsByKind[kind];
    if (effect === undefined) return outcomeOfRead(place, current);
    const { outcome, plan } = plannedChange(effect, shard, toKeyWrite(shard, operation), previous, current);
    const isUniqueUnchecked = plan?.isRemoved === false && isUncheckedUnique(shard, operation, previous, plan.value);
    const isFull =
      plan?.isRemoved === false &&
      isBucketFullForCommand(command, bucketId) &&
      addsBytes(shard, key, plan, readPrevious(operation));
    const isRefused = isFull || isUniqueUnchecked;
    const { code, found, revision, number } = isRefused
      ? refusedOutcome(isFull ? bucketFullCode : notUniqueCode, current)
      : outcome;
    const plannedOutcome: PlannedOutcome = { place, code, found, value: emptyBytes, revision, expiresAtMs: 0 };
    if (number !== undefined) Object.assign(plannedOutcome, { number });
    if (plan !== undefined && !isRefused)
      changes = pushOrCreate(changes, { bucketId, key, plan, previous, outcome: plannedOutcome });
    return plannedOutcome;
  });
  return { outcomes, changes, earliestExpiryMs };
}

/** Applies a planned change to a key. Returns its revision, or 0 if nothing was left to do. */
export function applyPlan(
  writer: KeyChangeSink,
  shard: ShardState,
  { bucketId, key }: KeyName,
  { isRemoved, value, expiresAtMs, maxVersions, hasOwnTtl = false, keepsLease = false }: KeyPlan,
  previous: StoredValue | undefined,
): number {
  const target = { bucketId, key, maxVersions, hasOwnTtl, keepsLease };
  if (!isRemoved) return writer.writerOf(key).put(shard, target, expiresAtMs, value, previous);
  const command = internalCommand(CommandKind.Delete, bucketId, key, { maxVersions });
  return deleteKey(writer, shard, command, previous, liveValueOf(shard, previous)).revision;
}
