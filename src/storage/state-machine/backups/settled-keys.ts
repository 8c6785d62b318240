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
import { decodeTransactionKey } from '../records/transaction-records.js';
import { encodeHistoryAfter, encodeVersionList, isRemoved, removedAtMs } from '../records/versions.js';

export const planOf = ({ thenPlan, elsePlan }: KeyLock, branch: number): KeyPlan | null =>
  branch === Branch.Then ? thenPlan : elsePlan;

/**
 * For the lock record of a decided transaction, returns the key and its planned change. Undefined if the key stays
 * unchanged.
 */
export function settledKeyOf(
  [key, record]: EnginePair,
  branches: ReadonlyMap<string, number>,
): { readonly name: KeyName; readonly plan: KeyPlan } | undefined {
  const parsedKey = decodeTransactionKey(key);
  if (!('lock' in parsedKey)) return undefined;
  const lock = decodeKeyLock(record);
  const branch = branches.get(lock.attempt.toString('base64'));
  const plan = branch === undefined ? null : planOf(lock, branch);
  return plan === null ? undefined : { name: parsedKey.lock, plan };
}

/**
 * The value that the key would have after the plan is applied, or undefined if it would be gone. Mirrors `KeyWriter`.
 */
export function settledValue(
  { isRemoved: isDelete, value, expiresAtMs, maxVersions }: KeyPlan,
  previous: StoredValue | undefined,
  { revision, timeMs }: Pick<CheckpointFacts, 'revision' | 'timeMs'>,
): StoredValue | undefined {
  const keepsVersions = maxVersions > 1;
  const wasRemoved = previous !== undefined && isRemoved(previous);
  // The key was already removed, so nothing changes.
  if (isDelete && (previous === undefined || wasRemoved)) return keepsVersions ? previous : undefined;
  const isExpired = previous !== undefined && !wasRemoved && !isLive(previous, timeMs);
  const expiryRevision = isExpired && !isDelete && keepsVersions ? revision + 1 : 0;
  const kind = isDelete ? (isExpired ? KeyChange.Expire : KeyChange.Delete) : KeyChange.Put;
  const versions = keepsVersions
    ? encodeHistoryAfter({ writtenAtMs: timeMs, kind }, value.length, previous, maxVersions, expiryRevision)
    : emptyBytes;
  if (isDelete && versions.length === 0) return undefined;
  return storedValueOf(Math.max(revision, expiryRevision) + 1, isDelete ? removedAtMs : expiresAtMs, value, versions);
}

/** Like `settledValue`, in an ordered bucket, where no two versions may share a `revision`. Mirrors `OrderedWriter`. */
export function settledOrderedValue(
  { isRemoved: isDelete, value, expiresAtMs, maxVersions }: KeyPlan,
  previous: StoredValue | undefined,
  revision: number,
  timeMs: number,
): StoredValue | undefined {
  if (isDelete && (previous === undefined || isRemoved(previous))) return previous;
  const newestVersion = { revision, writtenAtMs: timeMs, kind: isDelete ? KeyChange.Delete : KeyChange.Put, value };
  const versions = encodeVersionList(versionsAfterWrite(newestVersion, previous, maxVersions, timeMs));
  return storedValueOf(revision, isDelete ? removedAtMs : expiresAtMs, value, versions);
}

function storedValueOf(revision: number, expiresAtMs: number, value: Buffer, versions: Buffer): StoredValue {
  const encoded = Buffer.alloc(encodedValueBytes(expiresAtMs, value, false, versions));
  writeValue(encoded, 0, revision, expiresAtMs, value, false, versions);
  return decodeValue(encoded);
}
