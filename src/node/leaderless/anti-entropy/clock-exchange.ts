/**
 * Anti-entropy and hinted handoff. The replicas of a shard exchange their node clocks periodically. The clocks show
 * which replica is behind (`sync-client.ts` then fetches the difference), which dots can leave the dot-key map, and
 * when a replica is complete.
 *
 * Hinted handoff uses the same exchange, with no separate store of hints. A fallback replica sends its clock to the
 * shard's replicas, they fetch the writes that they lack, and the fallback replica is then removed.
 *
 * Invariants:
 * 1. A replica reports only dots that are on its disk, because other nodes discard data on the strength of that report.
 * 2. A fallback replica is removed only after every replica of the shard has reported all of its dots.
 * 3. Clocks are exchanged only between nodes with the same layout, and are forgotten when the layout changes.
 */
import { type Clock, type NodeId, type Random, randomBetween, type ShardId, type Timer } from '../../../base/index.js';
import type { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { NodeClock } from '../crdt/node-clock.js';
import type { ClockPoll } from '../nodes/clock-poll.js';
import type { ClusterTime } from '../nodes/cluster-time.js';
import type { HybridClock } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, type Origin, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { Journal } from '../replicas/journal.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { StoredReplica } from '../replicas/stored-replica.js';

const everyMs = 500;
const soonMs = 5;
/** An unchanged clock is sent again at this interval, in case a response was lost. */
const resendMs = 20_000;
const timeoutMs = 400;

export type ClockExchangeParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly copies: ReplicaSet;
  readonly journal: Journal;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly time: ClusterTime;
  readonly times: HybridClock;
  readonly poll: ClockPoll;
  /** Called when the local replica lacks dots that `node` has, or is damaged and needs a full sync. */
  readonly onBehind: (copy: StoredReplica, node: NodeId) => void;
};

/** The change count of the clock that was last sent to a peer, and when the peer confirmed it. */
type SentClock = { changes: number; atMs: number };

export class ClockExchange {
  private timer: Timer | undefined;
  /** The last node clocks received from peers, by node and shard. */
  private readonly known = new Map<NodeId, Map<ShardId, NodeClock>>();
  private readonly told = new Map<NodeId, Map<ShardId, SentClock>>();
  /** The former holders of a shard (`formerHoldersOf`) that have reported that they hold nothing of it. */
  private readonly emptyHolders = new Map<ShardId, Set<NodeId>>();

  constructor(private readonly parts: ClockExchangeParts) {
    parts.copies.onBegun = () => this.tellSoon();
    parts.peers.answer(PeerRequest.Clocks, (...asked) => this.onRequest(...asked));
  }

  start(): void {
    this.next(randomBetween(this.parts.random, everyMs / 2, everyMs));
  }

  private next(afterMs: number): void {
    this.timer?.cancel();
    this.timer = this.parts.clock.after(afterMs, () => {
      this.sendAll();
      this.start();
    });
  }

  tellSoon(): void {
    if (this.timer !== undefined) this.next(soonMs);
  }

  stop(): void {
    this.timer?.cancel();
  }

  onSplit(): void {
    this.known.clear();
    this.told.clear();
    this.emptyHolders.clear();
    if (this.parts.copies.size > 0) this.tellSoon();
  }

  /** The last node clock that `node` reported for the shard. */
  clockOf(node: NodeId, shardId: ShardId): NodeClock | undefined {
    return this.known.get(node)?.get(shardId);
  }

  private sendAll(): void {
    const { copies, places, clock } = this.parts;
    const nowMs = clock.nowMs();
    const news = new Map<NodeId, StoredReplica[]>();
    for (const copy of copies) {
      this.settle(copy);
      const replicas = places
        .replicasOf(copy.shardId)
        .filter((node) => node !== places.nodeId && this.isNews(node, copy, nowMs));
      for (const node of [...replicas, ...this.awaitedHolders(copy)]) {
        const known = news.get(node);
        if (known === undefined) news.set(node, [copy]);
        else known.push(copy);
      }
    }
    for (const [node, some] of news) this.tell(node, some);
  }

  /** The former holders whose data an incomplete replica may still lack. */
  private awaitedHolders({ shardId, isWhole, copy }: StoredReplica): readonly NodeId[] {
    const { places } = this.parts;
    if (isWhole || !places.isReplica(shardId)) return [];
    return places.formerHoldersOf(shardId).filter((node) => {
      const theirs = this.clockOf(node, shardId);
      return (
        this.emptyHolders.get(shardId)?.has(node) !== true && (theirs === undefined || !copy.clock.includes(theirs))
      );
    });
  }

  private isNews(node: NodeId, { shardId, copy }: StoredReplica, nowMs: number): boolean {
    const { peers, places } = this.parts;
    // Only a request reveals that an unreachable node is back. A fallback replica must also poll, because the replicas
    // do not send it their clocks unprompted.
    if (peers.isAway(node) || !places.isReplica(shardId)) return true;
    const told = this.told.get(node)?.get(shardId);
    return told === undefined || told.changes !== copy.clock.changes || nowMs - told.atMs >= resendMs;
  }

  private tell(node: NodeId, copies: readonly StoredReplica[]): void {
    const { journal, peers, clock, places } = this.parts;
    const { shardCount } = places;
    const changes = copies.map(({ copy }) => copy.clock.changes);
    const clocks = copies.map(({ shardId, copy }) => ({ shardId, clock: copy.clock.copy() }));
    journal.afterDurable(() =>
      peers.ask(
        node,
        PeerRequest.Clocks,
        (writer) => this.write(writer, clocks),
        (answer) => {
          if (typeof answer === 'string' || shardCount !== places.shardCount) return;
          const told = this.sentTo(node);
          const atMs = clock.nowMs();
          for (const [at, { shardId }] of copies.entries()) told.set(shardId, { changes: changes[at] as number, atMs });
          const held = new Set(this.hear(node, answer));
          for (const { shardId } of copies) {
            if (held.has(shardId) || !places.formerHoldersOf(shardId).includes(node)) continue;
            this.emptyHolders.set(shardId, (this.emptyHolders.get(shardId) ?? new Set<NodeId>()).add(node));
          }
        },
        timeoutMs,
      ),
    );
  }

  private sentTo(node: NodeId): Map<ShardId, SentClock> {
    let told = this.told.get(node);
    if (told === undefined) {
      told = new Map();
      this.told.set(node, told);
    }
    return told;
  }

  private write(writer: ByteWriter, clocks: readonly { shardId: ShardId; clock: NodeClock }[]): void {
    writer.long(this.parts.time.local.wallMs());
    writer.count(clocks.length);
    for (const { shardId, clock } of clocks) {
      writer.count(shardId);
      clock.write(writer);
    }
  }

  /**
   * Responds with the local clocks of the same shards. A replica that belongs on this node is created first if it does
   * not exist yet.
   */
  private onRequest(
    from: NodeId,
    request: ByteReader,
    answer: (write: (writer: ByteWriter) => void) => void,
    origin: Origin,
  ): void {
    const { copies, places, journal } = this.parts;
    const shards = this.hear(from, request, origin.shardCount);
    // A request without shards only polls the wall clock, and need not wait for the disk.
    if (shards.length === 0) {
      answer((writer) => this.write(writer, []));
      return;
    }
    let open = 1;
    const finish = (): void => {
      if (--open > 0) return;
      if (!this.accepts(origin.shardCount)) {
        origin.refuse();
        return;
      }
      const own = shards.flatMap((shardId) => {
        const copy = copies.get(shardId);
        return copy === undefined ? [] : [{ shardId, clock: copy.copy.clock.copy() }];
      });
      journal.afterDurable(() => answer((writer) => this.write(writer, own)));
    };
    for (const shardId of this.accepts(origin.shardCount) ? shards : []) {
      if (!places.isReplica(shardId) || copies.get(shardId) !== undefined) continue;
      open++;
      copies.with(shardId, finish);
    }
    finish();
  }

  private accepts(shardCount: number): boolean {
    return shardCount === this.parts.places.shardCount;
  }

  /** Returns the shards that the message names. `shardCount` identifies the layout of their clocks. */
  private hear(node: NodeId, reader: ByteReader, shardCount = this.parts.places.shardCount): readonly ShardId[] {
    const { copies, times, poll } = this.parts;
    const wallMs = reader.long();
    times.noteWallOf(node, wallMs);
    poll.hear(node, wallMs);
    let known = this.known.get(node);
    if (known === undefined) {
      known = new Map();
      this.known.set(node, known);
    }
    const shards: ShardId[] = [];
    for (let left = reader.countOf(2); left > 0; left--) {
      const shardId = reader.count() as ShardId;
      const clock = NodeClock.read(reader);
      shards.push(shardId);
      if (!this.accepts(shardCount)) continue;
      known.set(shardId, clock);
      const copy = copies.get(shardId);
      if (copy !== undefined) this.settle(copy);
    }
    return shards;
  }

  /**
   * Acts on the peers' known clocks: ends a hinted handoff, trims the dot-key map, starts a sync, or marks the replica
   * as complete.
   */
  private settle(copy: StoredReplica): void {
    const { places, copies, peers, onBehind } = this.parts;
    const { shardId } = copy;
    const { clock } = copy.copy;
    const others = places.replicasOf(shardId).filter((node) => node !== places.nodeId);
    const clocks = others.map((node) => this.clockOf(node, shardId));
    const source = others.find((node) => !peers.isAway(node));
    if (copy.isDoubted && source !== undefined) onBehind(copy, source);
    if (!places.isReplica(shardId)) {
      if (copy.isDoubted) return;
      const haveAll = others.length > 0 && clocks.every((known) => known?.includes(clock) === true);
      if (haveAll) copies.remove(shardId);
      // This node is no longer a replica of the shard and misses new writes, so its data is no longer complete.
      else if (copy.isWhole) copy.adopt(new NodeClock(), false);
      return;
    }
    if (clocks.every((known) => known?.includes(clock) === true)) copy.events.release();
    else if (!clocks.includes(undefined)) {
      copy.trimEvents((actor, number) => clocks.every((known) => (known as NodeClock).has(actor, number)));
    }
    for (const node of places.others) {
      const theirs = this.clockOf(node, shardId);
      if (theirs !== undefined && !peers.isAway(node) && !clock.includes(theirs)) onBehind(copy, node);
    }
    if (!copy.isWhole && !copy.isDoubted && clocks.every((known) => known !== undefined && clock.includes(known))) {
      if (this.awaitedHolders(copy).length === 0) copy.adopt(new NodeClock(), true);
    }
  }
}
