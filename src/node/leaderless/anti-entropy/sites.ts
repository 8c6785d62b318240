/**
 * Tombstone collection in shared buckets, which two sites write. One node waits until every node of its site has a set
 * of dots (`settled`), and learns when the other site has those writes too. It then tells all nodes of its site to drop
 * the tombstones (`forget`).
 *
 * Invariants:
 * 1. A tombstone stays until every node of both sites has received it. Otherwise an older value on such a node would
 *    reappear. An unreachable site delays collection.
 * 2. A tombstone that was written or changed since then stays.
 */
import { type BucketId, type Clock, emptyBytes, pause, pauseUnlessAborted, type ShardId } from '../../../base/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import { decodeObject } from '../crdt/crdt-object.js';
import { NodeClock } from '../crdt/node-clock.js';
import type { ClusterTime } from '../nodes/cluster-time.js';
import { maxSkewMs } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import type { CausalStability } from './causal-stability.js';
import { scanKeyRange } from './key-ranges.js';

const everyMs = 20_000;
const timeoutMs = 2000;
const pageKeys = 2000;
const pageBytes = 512 * 1024;
/** A pause between pages, so that the scan does not delay client requests. */
const pagePauseMs = 100;

export type SitesParts = {
  readonly clock: Clock;
  readonly copies: ReplicaSet;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly stability: CausalStability;
  readonly time: ClusterTime;
  readonly store: StateMachine;
  readonly shards: () => readonly ShardId[];
  readonly onFatal: (error: unknown) => void;
};

/** The dots of each shard at one moment. */
export type SiteDots = ReadonlyMap<ShardId, NodeClock>;

export class Sites {
  /** The buckets that this process has scanned, so that their tombstones from before the restart are known. */
  private readonly known = new Set<BucketId>();
  private isStopped = false;
  readonly counters = { leaderlessDeletionsForgotten: 0 };

  constructor(private readonly parts: SitesParts) {
    parts.peers.answer(PeerRequest.Forget, (_, request, answer) => {
      this.forgetHere(request.count() as BucketId, request.long());
      answer(() => {});
    });
  }

  stop(): void {
    this.isStopped = true;
  }

  /**
   * Resolves once every node has all dots that any node had at the call, and no node accepts an update batch from
   * before the call. Returns those dots, or undefined if the wait was aborted.
   */
  async settled(signal: AbortSignal): Promise<SiteDots | undefined> {
    const { clock, stability, shards } = this.parts;
    let events: Map<ShardId, NodeClock> | undefined;
    let sinceUs = 0;
    for (; !signal.aborted && !this.isStopped; await pauseUnlessAborted(clock, everyMs, signal)) {
      const told = await stability.ask(shards());
      if (told === undefined) continue;
      // After a split the wait starts again, with the dots of the halves.
      if (events?.size !== told.size) {
        sinceUs = (clock.wallMs() + maxSkewMs) * 1000;
        events = new Map([...told].map(([shardId, all]) => [shardId, union(all.flatMap((one) => one.clock ?? []))]));
        continue;
      }
      const had = events;
      const isSettled = [...told].every(([shardId, all]) =>
        all.every(
          (one) =>
            one.untilUs > sinceUs &&
            one.sinceUs <= one.untilUs &&
            (one.clock === undefined || one.clock.includes(had.get(shardId) ?? new NodeClock())),
        ),
      );
      if (isSettled) return events;
    }
    return undefined;
  }

  /**
   * Tells every node of this site to drop the bucket's tombstones from before `untilMs`, a time of the monotonic clock.
   */
  forget(bucketId: BucketId, untilMs: number): void {
    const { places, peers, clock, time } = this.parts;
    if (!time.isConfirmed) return;
    const beforeMs = Math.floor(clock.wallMs() - (clock.nowMs() - untilMs));
    this.forgetHere(bucketId, beforeMs);
    for (const node of places.others) {
      const write = (writer: Parameters<Parameters<LeaderlessPeers['ask']>[2]>[0]): void => {
        writer.count(bucketId);
        writer.long(beforeMs);
      };
      peers.ask(node, PeerRequest.Forget, write, () => {}, timeoutMs);
    }
  }

  private forgetHere(bucketId: BucketId, beforeMs: number): void {
    const { copies, places, clock, time, onFatal } = this.parts;
    if (!places.shared.has(bucketId) || !time.isConfirmed) return;
    // Tombstones are dated by the monotonic clock, which stays right even while the wall clock is wrong.
    const timeMs = clock.nowMs() - (clock.wallMs() - beforeMs) - maxSkewMs;
    for (const held of copies) {
      for (const key of [...held.kept.before(bucketId, timeMs)]) {
        held.do([key], () => {
          if (!held.kept.isBefore(key, timeMs) || !held.copy.forget(key)) return;
          held.noteChange();
          this.counters.leaderlessDeletionsForgotten++;
        });
      }
      if (held.kept.isFull) this.known.delete(bucketId);
      held.kept.isFull = false;
    }
    if (this.known.has(bucketId)) return;
    this.known.add(bucketId);
    this.lookThrough(bucketId).catch(onFatal);
  }

  /**
   * Scans the bucket for tombstones that the replicas do not track in memory: those from before a restart, and those
   * beyond the limit on tracked keys.
   */
  private async lookThrough(bucketId: BucketId): Promise<void> {
    const { store, clock, copies, places } = this.parts;
    const limits = { keys: pageKeys, bytes: pageBytes, keysOnly: false };
    for (let after = emptyBytes; !this.isStopped; ) {
      const page = await scanKeyRange(store, bucketId, after, () => true, limits);
      for (const { key, value } of page.pairs) {
        const found = { bucketId, key: Buffer.from(key) };
        const held: StoredReplica | undefined = copies.get(places.shardOf(found));
        held?.kept.noteFound(found, decodeObject(value), clock.nowMs());
      }
      if (!page.more) return;
      after = Buffer.from(page.resumeAfter);
      await pause(clock, pagePauseMs);
    }
  }
}

function union(clocks: readonly NodeClock[]): NodeClock {
  const all = new NodeClock();
  for (const clock of clocks) all.addAll(clock);
  return all;
}
