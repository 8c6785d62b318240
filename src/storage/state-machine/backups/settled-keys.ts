/**
 * Resolves keys that were locked by transactions when a backup was taken, using the decisions that other shards had
 * made by then.
 */

import { emptyBytes } from '../../../base/index.js';
import {
  Branch,
  type CheckpointFacts,
  decodeKeyLock,
  KeyChange,
  type KeyLock,
  type KeyName,
  type KeyPlan,
} from '../../../protocol/wire/index.js';
import type { EnginePair } from '../../engine/index.js';
import { versionsAfterWrite } from '../records/ordered-versions.js';
import { decodeValue, encodedValueBytes, isLive, type StoredValue, writeValue } from '../records/stored-values.js';
import { readTransactionKey } from '../records/transaction-records.js';
import { isRemoved, removedAtMs, versionsAfter, versionsBehind } from '../records/versions.js';

export const planOf = ({ thenPlan, elsePlan }: KeyLock, branch: number): KeyPlan | null =>
  branch === Branch.Then ? thenPlan : elsePlan;

/**
 * For the lock record of a decided transaction, returns the key and its planned change. Undefined if the key stays
 * unchanged.
 */
export function settledIn(
  [key, record]: EnginePair,
  branches: ReadonlyMap<string, number>,
): { readonly name: KeyName; readonly plan: KeyPlan } | undefined {
  const about = readTransactionKey(key);
  if (!('lock' in about)) return undefined;
  const lock = decodeKeyLock(record);
  const branch = branches.get(lock.attempt.toString('base64'));
  const plan = branch === undefined ? null : planOf(lock, branch);
  return plan === null ? undefined : { name: about.lock, plan };
}

/**
 * The value that the key would have after the plan is applied, or undefined if it would be gone. Mirrors `KeyWriter`.
 */
export function settledValue(
  { isRemoved: isGone, value, expiresAtMs, maxVersions }: KeyPlan,
  held: StoredValue | undefined,
  { revision, timeMs }: Pick<CheckpointFacts, 'revision' | 'timeMs'>,
): StoredValue | undefined {
  const keepsVersions = maxVersions > 1;
  const wasRemoved = held !== undefined && isRemoved(held);
  // The key was already removed, so nothing changes.
  if (isGone && (held === undefined || wasRemoved)) return keepsVersions ? held : undefined;
  const isOver = held !== undefined && !wasRemoved && !isLive(held, timeMs);
  const ended = isOver && !isGone && keepsVersions ? revision + 1 : 0;
  const kind = isGone ? (isOver ? KeyChange.Expire : KeyChange.Delete) : KeyChange.Put;
  const versions = keepsVersions
    ? versionsAfter({ writtenAtMs: timeMs, kind }, value.length, held, maxVersions, ended)
    : emptyBytes;
  if (isGone && versions.length === 0) return undefined;
  return storedValueOf(Math.max(revision, ended) + 1, isGone ? removedAtMs : expiresAtMs, value, versions);
}

/** Like `settledValue`, in an ordered bucket, where no two versions may share a `revision`. Mirrors `OrderedWriter`. */
export function settledOrderedValue(
  { isRemoved: isGone, value, expiresAtMs, maxVersions }: KeyPlan,
  held: StoredValue | undefined,
  revision: number,
  timeMs: number,
): StoredValue | undefined {
  if (isGone && (held === undefined || isRemoved(held))) return held;
  const newest = { revision, writtenAtMs: timeMs, kind: isGone ? KeyChange.Delete : KeyChange.Put, value };
  const versions = versionsBehind(versionsAfterWrite(newest, held, maxVersions, timeMs));
  return storedValueOf(revision, isGone ? removedAtMs : expiresAtMs, value, versions);
}

function storedValueOf(revision: number, endMs: number, value: Buffer, versions: Buffer): StoredValue {
  const encoded = Buffer.alloc(encodedValueBytes(endMs, value, false, versions));
  writeValue(encoded, 0, revision, endMs, value, false, versions);
  return decodeValue(encoded);
}
