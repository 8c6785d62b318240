/**
 * Splits the local leaderless replicas when the cluster map splits their shards. Each node does so on its own, without
 * agreement. No data moves, because objects are stored under their ring position.
 *
 * Both halves inherit the node clock and the dot-key map, and each takes a new actor. The clock of a half therefore has
 * dots of keys outside its arc. It gets further ones without their objects, so that its base has no gaps.
 *
 * Invariants:
 * 1. A clock says nothing about keys outside its arc. Clocks are exchanged only between nodes of one layout
 *    (`../nodes/peers.ts`), or a replica that has not split yet would take the other half's keys for deleted.
 * 2. A replica changes no object from the moment when its clock is copied until the split is durable.
 * 3. One engine batch holds the new layout and the records of all new child shards. A crash before it leaves the old
 *    layout.
 * 4. The map is on disk before the layout. Otherwise a forced recovery could continue from a map without the split.
 */
import type { Logger, ShardId } from '../../../base/index.js';
import { isUnreadable, type LeaderlessStore } from '../../../storage/state-machine/index.js';
import type { NodeClock } from '../crdt/node-clock.js';
import { DotChunk } from './dot-key-map.js';
import type { Journal } from './journal.js';
import type { ReplicaSet } from './replica-set.js';
import { encodeChildShards, type LayoutArcs, type LeaderlessLayout } from './shard-layout.js';
import type { StoredReplica } from './stored-replica.js';

/**
 * A half inherits about this much of the dot-key map that is only on disk, which limits the pause. A peer that lacks
 * other dots gets a full sync.
 */
const maxBytesRead = 4 * 1024 * 1024;
const chunksPerRead = 64;
const dotsPerChunk = 1024;

export type ReplicaSplitterDeps = {
  readonly logger: Logger;
  readonly store: LeaderlessStore;
  readonly journal: Journal;
  readonly localReplicas: ReplicaSet;
  readonly layout: LeaderlessLayout;
  readonly persistMap: () => Promise<void>;
  /** Called in the turn in which the layout has changed. */
  readonly onSplit: () => void;
  readonly onFatal: (error: unknown) => void;
};

/** A replica that is being split, and what its new child shards inherit. */
type ParentReplica = {
  readonly replica: StoredReplica;
  readonly childShards: readonly ShardId[];
  /** The replica gets another clock object when it turns out to be damaged. */
  readonly clock: NodeClock;
  /** The encoded chunks of the dot-key map. */
  readonly chunks: readonly Buffer[];
  readonly recentChunks: readonly Buffer[];
};

/** Encodes the dots in chunks of an even size. A replica with few writes has many tiny ones. */
function joinChunks(chunks: readonly DotChunk[]): readonly Buffer[] {
  const joinedChunks: DotChunk[] = [];
  for (const chunk of chunks) {
    chunk.forEach((actor, counter, key) => {
      if ((joinedChunks.at(-1)?.size ?? dotsPerChunk) >= dotsPerChunk) joinedChunks.push(new DotChunk());
      joinedChunks.at(-1)?.add(actor, counter, key);
    });
  }
  return joinedChunks.map((chunk) => chunk.encode());
}

export class ReplicaSplitter {
  private isRunning = false;
  private isStopped = false;

  constructor(private readonly deps: ReplicaSplitterDeps) {}

  stop(): void {
    this.isStopped = true;
  }

  /** Starts the splits that the cluster map has and the layout lacks. */
  splitIfNeeded(): void {
    const { layout, localReplicas, onSplit, onFatal } = this.deps;
    const nextLayout = this.isRunning || this.isStopped ? undefined : layout.nextLayout;
    if (nextLayout === undefined) return;
    if (localReplicas.isUnused) {
      localReplicas.adoptLayoutWhileUnused(nextLayout.childShards);
      onSplit();
      return;
    }
    this.isRunning = true;
    this.split(nextLayout).catch(onFatal);
  }

  private async split(nextLayout: LayoutArcs): Promise<void> {
    const { layout, localReplicas, store, journal, logger, persistMap, onSplit } = this.deps;
    await persistMap();
    const { shardCount, arcs } = layout;
    const childShardsOf = (shardId: ShardId): readonly ShardId[] =>
      nextLayout.descendantsOf(shardId, shardCount).slice(1);
    const parents: ParentReplica[] = [];
    for (const replica of await localReplicas.pauseForSplit(
      arcs.shards.filter((shardId) => childShardsOf(shardId).length > 0),
    )) {
      parents.push(await this.captureParent(replica, childShardsOf(replica.shardId)));
    }
    const records = parents.flatMap(({ replica, childShards, clock, chunks }) =>
      childShards.map((shardId) => ({
        ...replica.recordsOfChild(nextLayout.shard(shardId)?.arcEnd as number, journal.hasUnopenedLog(shardId)),
        shardId,
        events: replica.state.clock === clock ? chunks : [],
      })),
    );
    await new Promise<void>((resolve, reject) => store.syncMarker((error) => (error ? reject(error) : resolve())));
    if (this.isStopped) return;
    await store.replicaRecords.saveLayout(encodeChildShards(nextLayout.childShards), records);
    const openedChildren: (readonly [ParentReplica, StoredReplica])[] = [];
    for (const parent of parents) {
      for (const shardId of parent.childShards)
        openedChildren.push([parent, await localReplicas.openChildReplica(shardId, nextLayout)]);
    }
    if (this.isStopped) return;
    localReplicas.adoptLayout(
      nextLayout.childShards,
      openedChildren.map(([, childReplica]) => childReplica),
    );
    for (const [parent, childReplica] of openedChildren) this.inherit(childReplica, parent);
    for (const { replica } of parents) replica.continueAfterSplit();
    logger.info({ shards: parents.map(({ replica }) => replica.shardId) }, 'leaderless replicas were split');
    this.isRunning = false;
    localReplicas.resume(parents.map(({ replica }) => replica));
    onSplit();
  }

  private async captureParent(replica: StoredReplica, childShards: readonly ShardId[]): Promise<ParentReplica> {
    const { clock } = replica.state;
    const recentChunks = replica.dotKeyMap.recentChunks.map((chunk) => chunk.encode());
    const { inMemory, onDisk } = replica.dotKeyMap.chunks;
    const newerChunks = joinChunks(inMemory);
    const olderChunks = joinChunks(await this.readChunks(replica, onDisk));
    return { replica, childShards, clock, chunks: [...olderChunks, ...newerChunks], recentChunks };
  }

  private async readChunks(replica: StoredReplica, indexes: readonly number[]): Promise<readonly DotChunk[]> {
    const requestedIndexes = new Set(indexes);
    const chunks: DotChunk[] = [];
    try {
      for (
        let [from = 0] = indexes, bytesRead = 0;
        chunks.length < requestedIndexes.size && bytesRead < maxBytesRead;
      ) {
        const records = await this.deps.store.replicaRecords.readEvents(replica.shardId, from, chunksPerRead);
        if (records.length === 0) break;
        for (const { index, bytes } of records) {
          if (requestedIndexes.has(index) && bytesRead < maxBytesRead) chunks.push(DotChunk.decode(bytes));
          bytesRead += bytes.length;
          from = index + 1;
        }
      }
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      replica.markDamaged();
    }
    return chunks;
  }

  /** Passes on the state that is kept in memory only, and what was learned about the replica during the split. */
  private inherit(childReplica: StoredReplica, { replica, clock, chunks, recentChunks }: ParentReplica): void {
    replica.transferTombstonesTo(childReplica);
    if (replica.state.clock !== clock) {
      childReplica.markDamaged();
      return;
    }
    if (childReplica.isComplete && !replica.isComplete) childReplica.setComplete(false);
    // Watchers find changes only in the chunks that are in memory.
    for (const bytes of recentChunks) childReplica.dotKeyMap.retainForWatchers(DotChunk.decode(bytes));
    for (const [index, bytes] of chunks.entries())
      childReplica.dotKeyMap.reloadChunk(index + 1, DotChunk.decode(bytes));
  }
}
