/**
 * Plans one branch of a transaction without changing anything. It runs the code that executes single writes, but
 * records the changes instead of making them.
 */
import { emptyBytes } from '../../../base/index.js';
import {
  type Command,
  CommandKind,
  codeNumber,
  isFullFor,
  type KeyName,
  type KeyPlan,
  OperationKind,
  type OperationOutcome,
  okCode,
  ownCommand,
  type TransactionOperation,
} from '../../../protocol/wire/index.js';
import { append } from '../commands/append.js';
import { deleteKey } from '../commands/delete.js';
import { type ChangeTaker, type KeyEffect, type KeyWrite, refused } from '../commands/effect.js';
import { addsBytes } from '../commands/full-bucket.js';
import { increment } from '../commands/increment.js';
import { plannedChange } from '../commands/planned-change.js';
import { dependsOnOld } from '../commands/prefetch.js';
import { plainPut } from '../commands/put.js';
import { touch } from '../commands/touch.js';
import { isUncheckedUnique } from '../commands/unique-guard.js';
import { isLive, type StoredValue, valueIn } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';

/** Returns a key's stored value, even if it has expired. */
export type Before = (name: KeyName) => StoredValue | undefined;

export type PlannedChange = KeyName & {
  readonly plan: KeyPlan;
  /** The key's old value, if the operation needs it. */
  readonly held: StoredValue | undefined;
  /** The outcome's revision is filled in when the change is made. */
  readonly outcome: PlannedOutcome;
};

export type PlannedOutcome = Omit<OperationOutcome, 'revision'> & { revision: number };

export type BranchPlan = {
  /** In the order of the operations. */
  readonly outcomes: readonly OperationOutcome[];
  readonly changes: readonly PlannedChange[];
  /** The earliest expiry time of the values that the plan depends on. */
  readonly endMs: number;
};

const notUnique = codeNumber('NOT_UNIQUE');
const bucketFull = codeNumber('BUCKET_FULL');

const effects: Readonly<Partial<Record<OperationKind, KeyEffect>>> = {
  [OperationKind.Put]: plainPut,
  [OperationKind.Delete]: deleteKey,
  [OperationKind.Increment]: increment,
  [OperationKind.Append]: append,
  [OperationKind.Touch]: touch,
};

/** Whether an operation of a transaction writes. Undefined if transactions do not support the operation. */
export function isWriteInTransaction(kind: OperationKind): boolean | undefined {
  if (kind === OperationKind.Get) return false;
  return effects[kind] === undefined ? undefined : true;
}

export const liveIn = (shard: ShardState, before: StoredValue | undefined): StoredValue | undefined =>
  before !== undefined && isLive(before, shard.timeMs) ? before : undefined;

const readOutcome = (place: number, current: StoredValue | undefined): OperationOutcome => ({
  place,
  code: okCode,
  found: current !== undefined,
  value: current === undefined ? emptyBytes : valueIn(current),
  revision: current?.revision ?? 0,
  expiresAtMs: current?.expiresAtMs ?? 0,
});

/** Converts an operation to the fields of the equivalent single write. */
function writeOf(shard: ShardState, operation: TransactionOperation): KeyWrite {
  const { bucketId, key, value, ttlMs, maxVersions, maxValueBytes, keepsTtl = false } = operation;
  const expiresAtMs = ttlMs > 0 ? shard.timeMs - shard.aheadMs + ttlMs : 0;
  return { bucketId, key, value, expiresAtMs, maxVersions, maxValueBytes, versionsTtlMs: 0, keepsTtl };
}

/** The expiry time of a value in log time, or infinity if it has none. */
export const endOf = (current: StoredValue | undefined): number => current?.expiresAtMs || Number.POSITIVE_INFINITY;

const noPlan: BranchPlan = { outcomes: [], changes: [], endMs: Number.POSITIVE_INFINITY };

/** `command` is the command that carries the step. */
export function planBranch(
  shard: ShardState,
  operations: readonly TransactionOperation[],
  before: Before,
  command: Pick<Command, 'fullBuckets'>,
): BranchPlan {
  if (operations.length === 0) return noPlan;
  const changes: PlannedChange[] = [];
  let endMs = Number.POSITIVE_INFINITY;
  const outcomes = operations.map((operation) => {
    const { kind, place, bucketId, key } = operation;
    const held = dependsOnOld(shard, operation) ? before(operation) : undefined;
    const current = liveIn(shard, held);
    endMs = Math.min(endMs, endOf(current));
    const effect = effects[kind];
    if (effect === undefined) return readOutcome(place, current);
    const { outcome, plan } = plannedChange(effect, shard, writeOf(shard, operation), held, current);
    const isDuplicate = plan?.isRemoved === false && isUncheckedUnique(shard, operation, held, plan.value);
    const isFull =
      plan?.isRemoved === false && isFullFor(command, bucketId) && addsBytes(shard, key, plan, before(operation));
    const isRefused = isFull || isDuplicate;
    const { code, found, revision, number } = isRefused ? refused(isFull ? bucketFull : notUnique, current) : outcome;
    const told: PlannedOutcome = { place, code, found, value: emptyBytes, revision, expiresAtMs: 0 };
    if (number !== undefined) Object.assign(told, { number });
    if (plan !== undefined && !isRefused) changes.push({ bucketId, key, plan, held, outcome: told });
    return told;
  });
  return { outcomes, changes, endMs };
}

/** Applies a planned change to a key. Returns its revision, or 0 if nothing was left to do. */
export function carryOut(
  writer: ChangeTaker,
  shard: ShardState,
  { bucketId, key }: KeyName,
  { isRemoved, value, expiresAtMs, maxVersions }: KeyPlan,
  before: StoredValue | undefined,
): number {
  if (!isRemoved) return writer.put(shard, { bucketId, key, maxVersions }, expiresAtMs, value, before);
  const command = ownCommand(CommandKind.Delete, bucketId, key, { maxVersions });
  return deleteKey(writer, shard, command, before, liveIn(shard, before)).revision;
}
