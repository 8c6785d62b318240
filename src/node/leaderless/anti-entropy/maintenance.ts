/**
 * Periodic maintenance of the local replicas: removes expired values, the leftover causal contexts of deleted keys, and
 * the data of removed buckets.
 */
import type { Clock, ShardId, Timer } from '../../../base/index.js';
import type { ClusterMap } from '../../../protocol/wire/index.js';
import { removedBucketsOf } from '../../../protocol/wire/index.js';
import type { ExpiredKey, StateMachine } from '../../../storage/state-machine/index.js';
import type { ClockPoll } from '../nodes/clock-poll.js';
import { type ClusterTime, toleranceMs } from '../nodes/cluster-time.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { HandoffBacklog } from './handoff-backlog.js';

const everyMs = 1000;
const maxPerRound = 512;

export type ReplicaMaintenanceParts = {
  readonly clock: Clock;
  readonly copies: ReplicaSet;
  readonly places: PreferenceList;
  readonly time: ClusterTime;
  readonly poll: ClockPoll;
  readonly waiting: HandoffBacklog;
  readonly store: StateMachine;
  readonly map: () => ClusterMap;
  readonly onFatal: (error: unknown) => void;
};

export class ReplicaMaintenance {
  private timer: Timer | undefined;
  private after: Buffer | undefined;
  /** The epoch of the cluster map in the previous round. */
  private epoch = 0;
  readonly counters = { leaderlessExpired: 0 };

  constructor(private readonly parts: ReplicaMaintenanceParts) {}

  start(): void {
    this.timer = this.parts.clock.after(everyMs, () => {
      this.round();
      this.start();
    });
  }

  stop(): void {
    this.timer?.cancel();
  }

  private round(): void {
    const { copies, waiting, clock, time, store, map, onFatal } = this.parts;
    waiting.look();
    const { epoch } = map();
    if (epoch !== this.epoch) copies.beginLacking(map());
    this.epoch = epoch;
    if (copies.size === 0) return;
    const wallMs = clock.wallMs();
    const removed = removedBucketsOf(map());
    for (const copy of copies) {
      copy.drop(removed);
      copy.tidyLoose(maxPerRound);
      if (time.isConfirmed) copy.copy.mentions.notePassed(wallMs - toleranceMs);
    }
    store.hints.due(wallMs, this.after, maxPerRound).then((keys) => {
      this.after = keys.length === maxPerRound ? keys.at(-1)?.hint : undefined;
      this.endAll(keys);
    }, onFatal);
  }

  /**
   * Removes expired values. A value stays for a later round until the wall clocks of a majority of its replicas are
   * known to have passed its expiry.
   */
  private endAll(keys: readonly ExpiredKey[]): void {
    const { places, time, poll } = this.parts;
    const upTo = new Map<ShardId, number>();
    for (const expired of keys) {
      const shardId = places.shardOf(expired);
      const upToMs = upTo.get(shardId) ?? time.expiredUpToMs(places.replicasOf(shardId), places.nodeId);
      upTo.set(shardId, upToMs);
      if (expired.expiresAtMs <= upToMs) this.end(expired, shardId, upToMs);
    }
    for (const shardId of upTo.keys()) poll.poll(places.replicasOf(shardId));
  }

  private end(expired: ExpiredKey, shardId: ShardId, upToMs: number): void {
    const { copies, store } = this.parts;
    const copy = copies.get(shardId);
    if (copy === undefined) {
      store.hints.drop([expired]);
      return;
    }
    copy.tidy({ bucketId: expired.bucketId, key: expired.key }, upToMs, (isChanged) => {
      if (isChanged) this.counters.leaderlessExpired++;
      // The key has been rewritten, so this entry of the expiry index is stale.
      else store.hints.drop([expired]);
    });
  }
}
