/**
 * Mutants that show only where features interact, so that only the whole-store simulation finds them; see
 * `../mutants.ts`.
 */

import { Coordinator } from '../../../src/client/direct/transactions/coordinator.js';
import { KeptLease } from '../../../src/client/locks/index.js';
import { CommandBuilder } from '../../../src/node/multiraft/groups/command-builder.js';
import { LedBucket } from '../../../src/node/multiraft/quotas/led-bucket.js';
import { WildcardFilter } from '../../../src/protocol/wire/index.js';
import { catchUpMutants } from '../catch-up-mutants.js';
import { clientMutants } from '../client-mutants.js';
import { leaderlessSplitMutants } from '../leaderless-split-mutants.js';
import { leaseMeetingMutants } from '../lease-mutants.js';
import { lineageMutants } from '../lineage-mutants.js';
import { mirrorMutants } from '../mirror-mutants.js';
import { orderedMutants } from '../ordered-mutants.js';
import { recoveryMutants } from '../recovery-mutants.js';
import { snapshotMutants } from '../snapshot-mutants.js';
import { apiMutants } from './api-mutants.js';

/** A lock holder renews its lease but never checks its key. */
function holderIgnoresItsKey(): void {
  KeptLease.prototype['confirmKeys'] = async () => {};
  KeptLease.prototype.checkOnChange = () => {};
}

/** A full bucket never drops the versions of removed keys. */
function historyFillsQuota(): void {
  LedBucket.prototype.dropsVersionsFor = () => false;
}

/** The leader leaves `keepTtl` out of the log entry. */
function keptTtlRestarts(): void {
  const { add } = CommandBuilder.prototype;
  CommandBuilder.prototype.add = function (pending, ...rest) {
    pending.operation.keepsTtl = false;
    add.call(this, pending, ...rest);
  };
}

/** A filter selects every key that begins like its patterns. */
function filterIsPrefix(): void {
  WildcardFilter.prototype.matches = () => true;
}

/** The outcome of a transaction over several buckets is stored without its scope. */
function scopeNotStored(): void {
  const { run } = Coordinator.prototype;
  Coordinator.prototype.run = function (this: Coordinator, { scope: _scope, ...transaction }, ...rest) {
    return run.call(this, transaction, ...rest);
  };
}

export const storeMutants = {
  ...leaseMeetingMutants,
  ...mirrorMutants,
  ...catchUpMutants,
  ...clientMutants,
  ...apiMutants,
  ...recoveryMutants,
  ...orderedMutants,
  ...snapshotMutants,
  ...leaderlessSplitMutants,
  'token-of-another-history': lineageMutants['token-of-another-history'],
  'holder-ignores-its-key': holderIgnoresItsKey,
  'history-fills-quota': historyFillsQuota,
  'kept-ttl-restarts': keptTtlRestarts,
  'filter-is-prefix': filterIsPrefix,
  'scope-not-stored': scopeNotStored,
} as const;
