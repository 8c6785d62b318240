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

import {
  type ByteReader,
  type ByteWriter,
  type NodeId,
  randomBetween,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import type { LeaderlessContext } from '../context.js';
import { NodeClock } from '../crdt/node-clock.js';
import { PeerRequest, type RequestOrigin } from '../nodes/peers.js';
import type { StoredReplica } from '../replicas/stored-replica.js';

const intervalMs = 500;
const sendSoonDelayMs = 5;
/** An unchanged clock is sent again at this interval, in case a response was lost. */
const resendMs = 20_000;
const timeoutMs = 400;

export type ClockExchangeDeps = LeaderlessContext & {
  /** Called when the local replica lacks dots that `node` has, or is damaged and needs a full sync. */
  readonly onBehind: (replica: StoredReplica, node: NodeId) => void;
};

/** The change count of the clock that was last sent to a peer, and when the peer confirmed it. */
type SentClock = { changeCount: number; atMs: number };

export class ClockExchange {
  private timer: Timer | undefined;
  /** The last node clocks received from peers, by node and shard. */
  private readonly peerClocks = new Map<NodeId, Map<ShardId, NodeClock>>();
  private readonly sentClocks = new Map<NodeId, Map<ShardId, SentClock>>();
  /** The former holders of a shard (`formerHoldersOf`) that have reported that they hold nothing of it. */
  private readonly emptyFormerHolders = new Map<ShardId, Set<NodeId>>();

  constructor(private readonly deps: ClockExchangeDeps) {
    deps.localReplicas.onReplicaCreated = () => this.sendSoon();
    deps.peers.registerHandler(PeerRequest.Clocks, (...args) => this.onRequest(...args));
  }

  start(): void {
    this.schedule(randomBetween(this.deps.random, intervalMs / 2, intervalMs));
  }

  private schedule(afterMs: number): void {
    this.timer?.cancel();
    this.timer = this.deps.clock.after(afterMs, () => {
      this.sendDueClocks();
      this.start();
    });
  }

  sendSoon(): void {
    if (this.timer !== undefined) this.schedule(sendSoonDelayMs);
  }

  stop(): void {
    this.timer?.cancel();
  }

  onSplit(): void {
    this.peerClocks.clear();
    this.sentClocks.clear();
    this.emptyFormerHolders.clear();
    if (this.deps.localReplicas.size > 0) this.sendSoon();
  }

  /** The last node clock that `node` reported for the shard. */
  peerClockOf(node: NodeId, shardId: ShardId): NodeClock | undefined {
    return this.peerClocks.get(node)?.get(shardId);
  }

  /**
   * Forgets the clock of a node that ignored a sync and is not a replica of the shard. It has probably removed its data,
   * and would otherwise be chosen as the source for ever. If it still has data, it reports its clock again.
   */
  onSyncIgnored(node: NodeId, shardId: ShardId): void {
    if (!this.deps.preferenceList.isReplica(shardId, node)) this.peerClocks.get(node)?.delete(shardId);
  }

  private sendDueClocks(): void {
    const { localReplicas, preferenceList, clock } = this.deps;
    const nowMs = clock.nowMs();
    const replicasByNode = new Map<NodeId, StoredReplica[]>();
    for (const replica of localReplicas) {
      this.actOnPeerClocks(replica);
      const replicas = preferenceList
        .replicasOf(replica.shardId)
        .filter((node) => node !== preferenceList.nodeId && this.shouldSendClock(node, replica, nowMs));
      for (const node of [...replicas, ...this.awaitedFormerHolders(replica)]) {
        const nodeReplicas = replicasByNode.get(node);
        if (nodeReplicas === undefined) replicasByNode.set(node, [replica]);
        else nodeReplicas.push(replica);
      }
    }
    for (const [node, replicasToSend] of replicasByNode) this.sendClocks(node, replicasToSend);
  }

  /** The former holders whose data an incomplete replica may still lack. */
  private awaitedFormerHolders({ shardId, isComplete, state }: StoredReplica): readonly NodeId[] {
    const { preferenceList } = this.deps;
    if (isComplete || !preferenceList.isHolder(shardId)) return [];
    const dispensableNodes = this.dispensableFormerReplicas(shardId);
    return preferenceList.formerHoldersOf(shardId).filter((node) => {
      const peerClock = this.peerClockOf(node, shardId);
      return (
        !dispensableNodes.includes(node) &&
        this.emptyFormerHolders.get(shardId)?.has(node) !== true &&
        (peerClock === undefined || !state.clock.includes(peerClock))
      );
    });
  }

  /**
   * The lost former replicas without which the local replica may become complete. A former replica that has lost data
   * needs a majority of the others, because it may have shared a write only with the lost ones.
   */
  private dispensableFormerReplicas(shardId: ShardId): readonly NodeId[] {
    const { preferenceList } = this.deps;
    const placement = preferenceList.placementOf(shardId);
    const { formerReplicas, formerMajority } = placement;
    const lostNodes = formerReplicas.filter((node) => placement.isLost(node));
    const hasMajorityOfOthers = formerReplicas.length - lostNodes.length - 1 >= formerMajority;
    return hasMajorityOfOthers || !formerReplicas.includes(preferenceList.nodeId) ? lostNodes : [];
  }

  private shouldSendClock(node: NodeId, { shardId, state }: StoredReplica, nowMs: number): boolean {
    const { peers, preferenceList } = this.deps;
    // Only a request reveals that an unreachable node is back. A fallback replica must also poll, because the replicas
    // do not send it their clocks unprompted.
    if (peers.isUnreachable(node) || !preferenceList.isReplica(shardId)) return true;
    const sentClock = this.sentClocks.get(node)?.get(shardId);
    return (
      sentClock === undefined || sentClock.changeCount !== state.clock.changeCount || nowMs - sentClock.atMs >= resendMs
    );
  }

  private sendClocks(node: NodeId, replicas: readonly StoredReplica[]): void {
    const { journal, peers, clock, preferenceList } = this.deps;
    const { shardCount } = preferenceList;
    const changeCounts = replicas.map(({ state }) => state.clock.changeCount);
    const clocks = replicas.map(({ shardId, state }) => ({ shardId, clock: state.clock.copy() }));
    journal.afterDurable(() =>
      peers.sendRequest(
        node,
        PeerRequest.Clocks,
        (writer) => this.writeClocks(writer, clocks),
        (response) => {
          if (typeof response === 'string' || shardCount !== preferenceList.shardCount) return;
          const sentClocks = this.sentClocksOf(node);
          const atMs = clock.nowMs();
          for (const [index, { shardId }] of replicas.entries())
            sentClocks.set(shardId, { changeCount: changeCounts[index] as number, atMs });
          const peerShards = new Set(this.receiveClocks(node, response));
          for (const { shardId } of replicas) {
            if (peerShards.has(shardId) || !preferenceList.formerHoldersOf(shardId).includes(node)) continue;
            this.emptyFormerHolders.getOrInsert(shardId, new Set()).add(node);
          }
        },
        timeoutMs,
      ),
    );
  }

  private sentClocksOf(node: NodeId): Map<ShardId, SentClock> {
    return this.sentClocks.getOrInsertComputed(node, () => new Map());
  }

  private writeClocks(writer: ByteWriter, clocks: readonly { shardId: ShardId; clock: NodeClock }[]): void {
    writer.uint53(this.deps.clusterTime.localClock.wallMs());
    writer.varint(clocks.length);
    for (const { shardId, clock } of clocks) {
      writer.varint(shardId);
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
    respond: (write: (writer: ByteWriter) => void) => void,
    origin: RequestOrigin,
  ): void {
    const { localReplicas, preferenceList, journal } = this.deps;
    const shards = this.receiveClocks(from, request, origin.shardCount);
    // A request without shards only polls the wall clock, and need not wait for the disk.
    if (shards.length === 0) {
      respond((writer) => this.writeClocks(writer, []));
      return;
    }
    let pendingCount = 1;
    const finish = (): void => {
      if (--pendingCount > 0) return;
      if (!this.isSameLayout(origin.shardCount)) {
        origin.refuse();
        return;
      }
      const localClocks = shards.flatMap((shardId) => {
        const replica = localReplicas.get(shardId);
        return replica === undefined ? [] : [{ shardId, clock: replica.state.clock.copy() }];
      });
      journal.afterDurable(() => respond((writer) => this.writeClocks(writer, localClocks)));
    };
    for (const shardId of this.isSameLayout(origin.shardCount) ? shards : []) {
      if (!preferenceList.isReplica(shardId) || localReplicas.get(shardId) !== undefined) continue;
      pendingCount++;
      localReplicas.withReplica(shardId, finish);
    }
    finish();
  }

  private isSameLayout(shardCount: number): boolean {
    return shardCount === this.deps.preferenceList.shardCount;
  }

  /** Returns the shards that the message names. `shardCount` identifies the layout of their clocks. */
  private receiveClocks(
    node: NodeId,
    reader: ByteReader,
    shardCount = this.deps.preferenceList.shardCount,
  ): readonly ShardId[] {
    const { localReplicas, hybridClock, clockPoll } = this.deps;
    const wallMs = reader.uint53();
    hybridClock.recordPeerTime(node, wallMs);
    clockPoll.onPeerTime(node, wallMs);
    const clocksByShard = this.peerClocks.getOrInsertComputed(node, () => new Map());
    const shards: ShardId[] = [];
    for (let remaining = reader.itemCount(2); remaining > 0; remaining--) {
      const shardId = reader.varint() as ShardId;
      const clock = NodeClock.read(reader);
      shards.push(shardId);
      if (!this.isSameLayout(shardCount)) continue;
      clocksByShard.set(shardId, clock);
      this.emptyFormerHolders.get(shardId)?.delete(node);
      const replica = localReplicas.get(shardId);
      if (replica !== undefined) this.actOnPeerClocks(replica);
    }
    return shards;
  }

  /**
   * Acts on the peers' known clocks: ends a hinted handoff, trims the dot-key map, starts a sync, or marks the replica
   * as complete.
   */
  private actOnPeerClocks(replica: StoredReplica): void {
    const { preferenceList, localReplicas, peers, onBehind } = this.deps;
    const { shardId } = replica;
    const { clock } = replica.state;
    const peerNodes = preferenceList.replicasOf(shardId).filter((node) => node !== preferenceList.nodeId);
    const clocks = peerNodes.map((node) => this.peerClockOf(node, shardId));
    const source = peerNodes.find((node) => !peers.isUnreachable(node));
    if (replica.isDamaged && source !== undefined) onBehind(replica, source);
    if (!preferenceList.isHolder(shardId)) {
      if (replica.isDamaged) return;
      const peersHaveAll = peerNodes.length > 0 && clocks.every((peerClock) => peerClock?.includes(clock) === true);
      if (peersHaveAll) localReplicas.remove(shardId);
      // This node is no longer a replica of the shard and misses new writes, so its data is no longer complete.
      else if (replica.isComplete) replica.adoptClock(new NodeClock(), false);
      return;
    }
    if (clocks.every((peerClock) => peerClock?.includes(clock) === true)) replica.dotKeyMap.dropAllAsReplicated();
    else if (!clocks.includes(undefined)) {
      replica.trimDots((actor, counter) => clocks.every((peerClock) => (peerClock as NodeClock).has(actor, counter)));
    }
    for (const node of preferenceList.otherNodes) {
      const peerClock = this.peerClockOf(node, shardId);
      if (peerClock !== undefined && !peers.isUnreachable(node) && !clock.includes(peerClock)) onBehind(replica, node);
    }
    if (
      !replica.isComplete &&
      !replica.isDamaged &&
      clocks.every((peerClock) => peerClock !== undefined && clock.includes(peerClock))
    ) {
      if (this.awaitedFormerHolders(replica).length === 0) replica.adoptClock(new NodeClock(), true);
    }
  }
}
