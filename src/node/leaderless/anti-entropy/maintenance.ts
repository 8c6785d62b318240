/**
 * Periodic maintenance of the local replicas: removes expired values, the leftover causal contexts of deleted keys, and
 * the data of removed buckets.
 */

import type { ShardId, Timer } from '../../../base/index.js';
import { removedBucketsOf } from '../../../protocol/wire/index.js';
import type { ExpiredKey } from '../../../storage/state-machine/index.js';
import type { LeaderlessContext } from '../context.js';
import { clockToleranceMs } from '../nodes/cluster-time.js';
import type { HandoffBacklog } from './handoff-backlog.js';

const intervalMs = 1000;
const maxKeysPerRound = 512;

export type ReplicaMaintenanceDeps = LeaderlessContext & {
  readonly handoffBacklog: HandoffBacklog;
};

export class ReplicaMaintenance {
  private timer: Timer | undefined;
  private resumeAfter: Buffer | undefined;
  /** The epoch of the cluster map in the previous round. */
  private epoch = 0;
  readonly counters = { leaderlessExpired: 0 };

  constructor(private readonly deps: ReplicaMaintenanceDeps) {}

  start(): void {
    this.timer = this.deps.clock.after(intervalMs, () => {
      this.runRound();
      this.start();
    });
  }

  stop(): void {
    this.timer?.cancel();
  }

  private runRound(): void {
    const { localReplicas, handoffBacklog, clock, clusterTime, store, layout, onFatal } = this.deps;
    handoffBacklog.sample();
    const { epoch } = layout.current;
    if (epoch !== this.epoch) localReplicas.createMissing(layout.current);
    this.epoch = epoch;
    if (localReplicas.size === 0) return;
    const wallMs = clock.wallMs();
    const removedBuckets = removedBucketsOf(layout.current);
    for (const replica of localReplicas) {
      replica.dropBuckets(removedBuckets);
      replica.compactContextOnlyKeys(maxKeysPerRound);
      if (clusterTime.isConfirmed) replica.state.dotReferences.raiseNewestTimestamp(wallMs - clockToleranceMs);
    }
    store.expiryHints.dueHints(wallMs, this.resumeAfter, maxKeysPerRound).then((keys) => {
      this.resumeAfter = keys.length === maxKeysPerRound ? keys.at(-1)?.hintKey : undefined;
      this.expireKeys(keys);
    }, onFatal);
  }

  /**
   * Removes expired values. A value stays for a later round until the wall clocks of a majority of its replicas are
   * known to have passed its expiry.
   */
  private expireKeys(keys: readonly ExpiredKey[]): void {
    const { preferenceList, clusterTime, clockPoll } = this.deps;
    const upToMsByShard = new Map<ShardId, number>();
    for (const expiredKey of keys) {
      const shardId = preferenceList.shardOf(expiredKey);
      const upToMs =
        upToMsByShard.get(shardId) ??
        clusterTime.expiredUpToMs(preferenceList.replicasOf(shardId), preferenceList.nodeId);
      upToMsByShard.set(shardId, upToMs);
      if (expiredKey.expiresAtMs <= upToMs) this.expireKey(expiredKey, shardId, upToMs);
    }
    for (const shardId of upToMsByShard.keys()) clockPoll.poll(preferenceList.replicasOf(shardId));
  }

  private expireKey(expiredKey: ExpiredKey, shardId: ShardId, upToMs: number): void {
    const { localReplicas, store } = this.deps;
    const replica = localReplicas.get(shardId);
    if (replica === undefined) {
      store.expiryHints.drop([expiredKey]);
      return;
    }
    replica.compact({ bucketId: expiredKey.bucketId, key: expiredKey.key }, upToMs, (isChanged) => {
      if (isChanged) this.counters.leaderlessExpired++;
      // The key has been rewritten, so this entry of the expiry index is stale.
      else store.expiryHints.drop([expiredKey]);
    });
  }
}
