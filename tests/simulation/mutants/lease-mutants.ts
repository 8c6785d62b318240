/**
 * Mutants of leases, some modelled on bugs of other systems; see `mutants.ts`. Each returns a function that undoes it.
 */

import { ClusterTime } from '../../../src/node/leaderless/nodes/cluster-time.js';
import { LeaseKeeper } from '../../../src/node/multiraft/leases/lease-keeper.js';
import { LeaseTtlTracker } from '../../../src/node/multiraft/leases/led-leases.js';
import { LeaseRules } from '../../../src/node/multiraft/operations/validation/lease-rules.js';
import { LeaseTable } from '../../../src/storage/state-machine/leases/lease-table.js';
import { SystemKind, systemKey } from '../../../src/storage/state-machine/records/keys.js';
import { type Undo, undoable } from '../../support/patching.js';

/** A lease's remaining time follows the wall clock of the current leader. */
const leaseByLocalClock = (): Undo =>
  undoable([LeaseKeeper], () => {
    LeaseKeeper.prototype['advanceAwakeClock'] = function () {
      const { clock } = this['deps'];
      if (!(clock instanceof ClusterTime)) throw new TypeError('the lease keeper does not run on cluster time');
      return clock.localClock.wallMs();
    };
  });

/** A renewal is acknowledged, but the TTL still runs from the grant. */
const renewalForgotten = (): Undo =>
  undoable([LeaseTtlTracker], () => {
    LeaseTtlTracker.prototype.renew = () => {};
  });

export const leaseMutants = {
  'lease-by-local-clock': leaseByLocalClock,
  'renewal-forgotten': renewalForgotten,
} as const;

/** A leased put gets the TTL of its bucket, as any other put does. */
const ttlEndsLeasedKey = (): Undo =>
  undoable([LeaseRules], () => {
    LeaseRules.prototype.defaultTtlMs = (_, bucket) => bucket?.ttlMs ?? 0;
  });

/**
 * A leased key's record is keyed by its revision alone, so a restored key overwrites the record of a live one. A reload
 * exposes it.
 */
const restoreDropsLeases = (): Undo =>
  undoable([LeaseTable, LeaseKeeper], () => {
    LeaseTable.prototype['attachmentRecordKey'] = function ({ revision }) {
      return systemKey(this['shardId'], SystemKind.LeasedKeys, revision);
    };
    LeaseKeeper.prototype['migrateFormat14Leases'] = () => {};
  });

/** A bucket that replaced another one grants locks that clients still hold in the old bucket. */
const restoreGivesHeldLock = (): Undo =>
  undoable([LeaseRules], () => {
    LeaseRules.prototype.checkReplacedBucketLeases = () => undefined;
  });

/** These show only where leases meet a bucket's TTL or a restore. */
export const leaseMeetingMutants = {
  'ttl-ends-leased-key': ttlEndsLeasedKey,
  'restore-drops-leases': restoreDropsLeases,
  'restore-gives-held-lock': restoreGivesHeldLock,
} as const;
