/**
 * Mutants that show only where features interact, so that only the whole-store simulation finds them; see
 * `../mutants/mutants.ts`.
 */

import { KeptLease } from '../../../src/client/locks/index.js';
import { ClaimedDirectory } from '../../../src/kvd/daemon/data-directory/identity.js';
import { FencedBus } from '../../../src/node/cluster/fenced-bus.js';
import { CommandBuilder } from '../../../src/node/multiraft/groups/command-builder.js';
import { LocalMap } from '../../../src/node/multiraft/index.js';
import { MapHistoryCheck } from '../../../src/node/multiraft/map/history-check.js';
import { ShardQuotaEnforcer } from '../../../src/node/multiraft/quotas/shard-quota-enforcer.js';
import { LogRetention } from '../../../src/node/multiraft/snapshots/log-retention.js';
import { ClusterHealth } from '../../../src/protocol/health/index.js';
import type { ClusterMapAnswer } from '../../../src/protocol/wire/index.js';
import { WildcardFilter } from '../../../src/protocol/wire/index.js';
import { RoutingTable } from '../../../src/router/cluster-map/routing-table.js';
import { Coordinator } from '../../../src/router/transactions/coordinator.js';
import { setReadonly } from '../../support/patching.js';
import { leaderlessSplitMutants } from '../mutants/leaderless-split-mutants.js';
import { leaseMeetingMutants } from '../mutants/lease-mutants.js';
import { lineageMutants } from '../mutants/lineage-mutants.js';
import { mirrorMutants } from '../mutants/mirror-mutants.js';
import { orderedMutants } from '../mutants/ordered-mutants.js';
import { pathMutants } from '../mutants/path-mutants.js';
import { recoveryMutants } from '../mutants/recovery-mutants.js';
import { snapshotMutants } from '../mutants/snapshot-mutants.js';
import { apiMutants } from './api-mutants.js';

/** A lock holder renews its lease but never checks its key. */
function holderIgnoresItsKey(): void {
  KeptLease.prototype['checkRequiredKeys'] = async () => {};
  KeptLease.prototype.checkOnChange = () => {};
}

/** A full bucket never drops the versions of removed keys. */
function historyFillsQuota(): void {
  ShardQuotaEnforcer.prototype.tryDropDeletedHistory = () => false;
}

/** The leader leaves `keepTtl` out of the log entry. */
function keptTtlRestarts(): void {
  const { add } = CommandBuilder.prototype;
  CommandBuilder.prototype.add = function (pending, ...otherArgs) {
    pending.operation.keepsTtl = false;
    return add.call(this, pending, ...otherArgs);
  };
}

/** A filter selects every key that begins like its patterns. */
function filterIsPrefix(): void {
  WildcardFilter.prototype.matches = () => true;
}

/** The outcome of a transaction over several buckets is stored without its scope, and without the digests that also guard it. */
function scopeNotStored(): void {
  const { attempt } = Coordinator.prototype;
  Coordinator.prototype.attempt = function (
    this: Coordinator,
    { scope: _scope, digests: _digests, ...transaction },
    ...otherArgs
  ) {
    return attempt.call(this, transaction, ...otherArgs);
  };
}

/** A node requests maps from any cluster of its name, and ignores the cluster id in them. */
function foreignMapAdopted(): void {
  const { outgoingSubjectOf } = FencedBus.prototype;
  FencedBus.prototype.outgoingSubjectOf = function (this: FencedBus, subject) {
    return /\.(map|manager)$/.test(subject) ? subject : outgoingSubjectOf.call(this, subject);
  };
  LocalMap.prototype.isFromOtherCluster = () => false;
  ClaimedDirectory.prototype.recordClusterId = async () => {};
}

/** The health model counts every running voter as caught up. */
function readyWhileLagging(): void {
  ClusterHealth.prototype.lagReasonOf = () => undefined;
}

/** A leader keeps only as much of the log behind a snapshot as fits in its memory. */
function logTrimmedBehindSnapshot(): void {
  const { begin } = LogRetention.prototype;
  LogRetention.prototype.begin = function (this: LogRetention, ...args) {
    const retention = begin.apply(this, args);
    retention?.reader?.close();
    if (retention !== undefined) setReadonly(retention, 'reader', undefined);
    return retention;
  };
}

/** Clients and nodes compare maps by their epochs alone. */
function mapOfAnotherHistory(): void {
  MapHistoryCheck.prototype.sharesHistory = () => true;
  const { update } = RoutingTable.prototype;
  RoutingTable.prototype.update = function (this: RoutingTable, { map, leaders }: ClusterMapAnswer, nowMs: number) {
    if (map.epoch >= this.map.epoch)
      update.call(this, { map: { ...map, branches: this.map.branches ?? [] }, leaders }, nowMs);
  };
}

export const storeMutants = {
  ...leaseMeetingMutants,
  ...mirrorMutants,
  'log-trimmed-behind-snapshot': logTrimmedBehindSnapshot,
  'map-of-another-history': mapOfAnotherHistory,
  ...apiMutants,
  ...pathMutants,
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
  'foreign-map-adopted': foreignMapAdopted,
  'ready-while-lagging': readyWhileLagging,
} as const;
