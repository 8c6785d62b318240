/**
 * Mutants of leases, some modelled on bugs of other systems; see `mutants.ts`. Each returns a function that undoes it.
 */
import type { ShardId } from '../../src/base/index.js';
import type { ClusterTime } from '../../src/node/leaderless/index.js';
import { LeaseKeeper } from '../../src/node/multiraft/leases/lease-keeper.js';
import { LedLeases } from '../../src/node/multiraft/leases/led-leases.js';
import { LeaseRules } from '../../src/node/multiraft/operations/lease-rules.js';
import type { AttachedKey } from '../../src/storage/state-machine/leases/lease-records.js';
import { LeaseTable } from '../../src/storage/state-machine/leases/lease-table.js';
import { SystemKind, systemKey } from '../../src/storage/state-machine/records/keys.js';

/** A lease's remaining time follows the wall clock of the current leader. */
function leaseByLocalClock(): () => void {
  const { now } = LeaseKeeper.prototype as unknown as { now: () => number };
  Reflect.set(LeaseKeeper.prototype, 'now', function (this: LeaseKeeper) {
    return (Reflect.get(this, 'parts') as { readonly clock: ClusterTime }).clock.local.wallMs();
  });
  return () => void Reflect.set(LeaseKeeper.prototype, 'now', now);
}

/** A renewal is acknowledged, but the TTL still runs from the grant. */
function renewalForgotten(): () => void {
  const { renew } = LedLeases.prototype;
  LedLeases.prototype.renew = () => {};
  return () => {
    LedLeases.prototype.renew = renew;
  };
}

export const leaseMutants = {
  'lease-by-local-clock': leaseByLocalClock,
  'renewal-forgotten': renewalForgotten,
} as const;

function replaced(prototype: object, method: string, mistake: unknown): () => void {
  const right: unknown = Reflect.get(prototype, method);
  if (typeof right !== 'function') throw new Error(`there is no method ${method} to replace`);
  Reflect.set(prototype, method, mistake);
  return () => void Reflect.set(prototype, method, right);
}

/** A leased put gets the TTL of its bucket, as any other put does. */
function ttlEndsLeasedKey(): () => void {
  const defaultTtlMs: LeaseRules['defaultTtlMs'] = (_, bucket) => bucket?.ttlMs ?? 0;
  return replaced(LeaseRules.prototype, 'defaultTtlMs', defaultTtlMs);
}

/**
 * A leased key's record is keyed by its revision alone, so a restored key overwrites the record of a live one. A reload
 * exposes it.
 */
function restoreDropsLeases(): () => void {
  function keyRecordKey(this: LeaseTable, { revision }: AttachedKey): Buffer {
    return systemKey(Reflect.get(this, 'shardId') as ShardId, SystemKind.LeasedKeys, revision);
  }
  const undo = [
    replaced(LeaseTable.prototype, 'keyRecordKey', keyRecordKey),
    replaced(LeaseKeeper.prototype, 'migrate', () => {}),
  ];
  return () => {
    for (const one of undo) one();
  };
}

/** A bucket that replaced another one grants locks that clients still hold in the old bucket. */
const restoreGivesHeldLock = (): (() => void) => replaced(LeaseRules.prototype, 'whyWaits', () => undefined);

/** These show only where leases meet a bucket's TTL or a restore. */
export const leaseMeetingMutants = {
  'ttl-ends-leased-key': ttlEndsLeasedKey,
  'restore-drops-leases': restoreDropsLeases,
  'restore-gives-held-lock': restoreGivesHeldLock,
} as const;
