/**
 * Resolves keys that were locked by transactions when a backup was taken, using the decisions that other shards had
 * made by then.
 */

import { decodeKeyLock, type KeyName, type KeyPlan } from '../../../protocol/wire/index.js';
import type { EnginePair } from '../../engine/index.js';
import { decodeTransactionKey, planOf } from '../records/transaction-records.js';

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
