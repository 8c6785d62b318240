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
 * 3. One engine batch holds the new layout and the records of all new halves. A crash before it leaves the old layout.
 * 4. The map is on disk before the layout. Otherwise a forced recovery could continue from a map without the split.
 */
import type { Logger, ShardId } from '../../../base/index.js';
import { isUnreadable, type StateMachine } from '../../../storage/state-machine/index.js';
import type { NodeClock } from '../crdt/node-clock.js';
import { DotChunk } from './dot-key-map.js';
import type { Journal } from './journal.js';
import type { ReplicaSet } from './replica-set.js';
import { type Arcs, encodeHalves, type ShardLayout } from './shard-layout.js';
import type { StoredReplica } from './stored-replica.js';

/**
 * A half inherits about this much of the dot-key map that is only on disk, which limits the pause. A peer that lacks
 * other dots gets a full sync.
 */
const maxBytesRead = 4 * 1024 * 1024;
const chunksPerRead = 64;
const dotsPerChunk = 1024;

export type ReplicaSplitterParts = {
  readonly logger: Logger;
  readonly store: StateMachine;
  readonly journal: Journal;
  readonly copies: ReplicaSet;
  readonly layout: ShardLayout;
  readonly keepMap: () => Promise<void>;
  /** Called in the turn in which the layout has changed. */
  readonly onSplit: () => void;
  readonly onFatal: (error: unknown) => void;
};

/** A replica that is being split, and what its new halves inherit. */
type Whole = {
  readonly copy: StoredReplica;
  readonly halves: readonly ShardId[];
  /** The replica gets another clock object when it turns out to be damaged. */
  readonly clock: NodeClock;
  /** The encoded chunks of the dot-key map. */
  readonly chunks: readonly Buffer[];
  readonly recent: readonly Buffer[];
};

/** Encodes the dots in chunks of an even size. A replica with few writes has many tiny ones. */
function joinChunks(chunks: readonly DotChunk[]): readonly Buffer[] {
  const joined: DotChunk[] = [];
  for (const chunk of chunks) {
    chunk.each((actor, number, key) => {
      if ((joined.at(-1)?.size ?? dotsPerChunk) >= dotsPerChunk) joined.push(new DotChunk());
      joined.at(-1)?.add(actor, number, key);
    });
  }
  return joined.map((chunk) => chunk.encode());
}

export class ReplicaSplitter {
  private isRunning = false;
  private isStopped = false;

  constructor(private readonly parts: ReplicaSplitterParts) {}

  stop(): void {
    this.isStopped = true;
  }

  /** Starts the splits that the cluster map has and the layout lacks. */
  follow(): void {
    const { layout, copies, onSplit, onFatal } = this.parts;
    const next = this.isRunning || this.isStopped ? undefined : layout.next;
    if (next === undefined) return;
    if (copies.isUnused) {
      copies.adoptWhileUnused(next.halves);
      onSplit();
      return;
    }
    this.isRunning = true;
    this.split(next).catch(onFatal);
  }

  private async split(next: Arcs): Promise<void> {
    const { layout, copies, store, journal, logger, keepMap, onSplit } = this.parts;
    await keepMap();
    const { shardCount, arcs } = layout;
    const halvesOf = (shardId: ShardId): readonly ShardId[] => next.partsOf(shardId, shardCount).slice(1);
    const wholes: Whole[] = [];
    for (const copy of await copies.pause(arcs.shards.filter((shardId) => halvesOf(shardId).length > 0))) {
      wholes.push(await this.wholeOf(copy, halvesOf(copy.shardId)));
    }
    const records = wholes.flatMap(({ copy, halves, clock, chunks }) =>
      halves.map((shardId) => ({
        ...copy.recordsOfHalf(next.shard(shardId)?.arcEnd as number, journal.has(shardId)),
        shardId,
        events: copy.copy.clock === clock ? chunks : [],
      })),
    );
    await new Promise<void>((resolve, reject) => store.syncMarker((error) => (error ? reject(error) : resolve())));
    if (this.isStopped) return;
    await store.copyRecords.noteLayout(encodeHalves(next.halves), records);
    const opened: (readonly [Whole, StoredReplica])[] = [];
    for (const whole of wholes) {
      for (const shardId of whole.halves) opened.push([whole, await copies.openHalf(shardId, next)]);
    }
    if (this.isStopped) return;
    copies.adopt(
      next.halves,
      opened.map(([, half]) => half),
    );
    for (const [whole, half] of opened) this.inherit(half, whole);
    for (const { copy } of wholes) copy.continueAsHalf();
    logger.info({ shards: wholes.map(({ copy }) => copy.shardId) }, 'leaderless replicas were split');
    this.isRunning = false;
    copies.resume(wholes.map(({ copy }) => copy));
    onSplit();
  }

  private async wholeOf(copy: StoredReplica, halves: readonly ShardId[]): Promise<Whole> {
    const { clock } = copy.copy;
    const recent = copy.events.recentChunks.map((chunk) => chunk.encode());
    const { inMemory, onDisk } = copy.events.chunks;
    const newer = joinChunks(inMemory);
    const older = joinChunks(await this.readChunks(copy, onDisk));
    return { copy, halves, clock, chunks: [...older, ...newer], recent };
  }

  private async readChunks(copy: StoredReplica, indexes: readonly number[]): Promise<readonly DotChunk[]> {
    const wanted = new Set(indexes);
    const chunks: DotChunk[] = [];
    try {
      for (let [from = 0] = indexes, bytesRead = 0; chunks.length < wanted.size && bytesRead < maxBytesRead; ) {
        const records = await this.parts.store.copyRecords.events(copy.shardId, from, chunksPerRead);
        if (records.length === 0) break;
        for (const { index, bytes } of records) {
          if (wanted.has(index) && bytesRead < maxBytesRead) chunks.push(DotChunk.decode(bytes));
          bytesRead += bytes.length;
          from = index + 1;
        }
      }
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      copy.doubt();
    }
    return chunks;
  }

  /** Passes on the state that is kept in memory only, and what was learned about the replica during the split. */
  private inherit(half: StoredReplica, { copy, clock, chunks, recent }: Whole): void {
    copy.passTombstonesTo(half);
    if (copy.copy.clock !== clock) {
      half.doubt();
      return;
    }
    if (half.isWhole && !copy.isWhole) half.noteWhole(false);
    // Watchers find changes only in the chunks that are in memory.
    for (const bytes of recent) half.events.keepRecent(DotChunk.decode(bytes));
    for (const [at, bytes] of chunks.entries()) half.events.bringBack(at + 1, DotChunk.decode(bytes));
  }
}
