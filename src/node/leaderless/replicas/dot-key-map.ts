/**
 * The dot-key map of a shard: the key that each dot wrote, in arrival order. Anti-entropy uses it to find the objects
 * that a peer lacks, at a cost proportional to the difference. A dot is kept until every replica has it.
 *
 * Dots accumulate in an open chunk in memory. Each engine batch closes that chunk and stores it as a numbered record
 * (docs/internals/data-format.md). The oldest stored chunks are evicted from memory.
 */
import { type BucketId, ByteWriter } from '../../../base/index.js';
import { recordReaderOf } from '../crdt/record-reader.js';
import type { ObjectKey } from './object-key.js';

type VisitDot = (actor: number, counter: number, key: ObjectKey) => void;

/**
 * A sequence of dots with their keys. Hot path: they are kept encoded, as on disk, so that the garbage collector has
 * nothing to trace.
 */
export class DotChunk {
  size = 0;
  /** The last number that was added for each actor. */
  private readonly lastCounterByActor = new Map<number, number>();
  private readonly writer = new ByteWriter(initialBytes);

  add(actor: number, counter: number, { bucketId, key }: ObjectKey): void {
    const { writer } = this;
    writer.uint53(actor);
    writer.varint(counter);
    writer.varint(bucketId);
    writer.lengthPrefixed(key);
    this.lastCounterByActor.set(actor, counter);
    this.size++;
  }

  /** The keys are views of the chunk's buffer. */
  forEach(visit: VisitDot): void {
    const reader = recordReaderOf(this.writer.view());
    while (reader.hasMore) {
      const [actor, counter] = [reader.uint53(), reader.varint()];
      visit(actor, counter, { bucketId: reader.varint() as BucketId, key: reader.lengthPrefixed() });
    }
  }

  areAllKnown(isKnown: IsKnownToAll): boolean {
    // Fast path: if any dot is unknown to a replica, it is nearly always one of the latest.
    for (const [actor, counter] of this.lastCounterByActor) if (!isKnown(actor, counter)) return false;
    const reader = recordReaderOf(this.writer.view());
    while (reader.hasMore) {
      if (!isKnown(reader.uint53(), reader.varint())) return false;
      reader.varint();
      reader.skipLengthPrefixed();
    }
    return true;
  }

  encode(): Buffer {
    scratch.reset().varint(this.size);
    scratch.raw(this.writer.view());
    return scratch.finish();
  }

  static decode(bytes: Buffer): DotChunk {
    const reader = recordReaderOf(bytes);
    const chunk = new DotChunk();
    for (let remaining = reader.itemCount(minDotBytes); remaining > 0; remaining--) {
      const [actor, counter] = [reader.uint53(), reader.varint()];
      chunk.add(actor, counter, { bucketId: reader.varint() as BucketId, key: reader.lengthPrefixed() });
    }
    return chunk;
  }
}

const scratch = new ByteWriter();
/** Every encoded dot has an actor, a number, a bucket and a key length. */
const minDotBytes = 10;
const initialBytes = 1024;
/** The limit on the dots of closed chunks that stay in memory. Those chunks are also on disk. */
const maxDotsInMemory = 65_536;
/** Small recent chunks are joined up to this many dots, because each chunk has an overhead. */
const maxJoinedDots = 256;

export type IsKnownToAll = (actor: number, counter: number) => boolean;

type ClosedChunk = { readonly index: number; readonly size: number; chunk: DotChunk | undefined };

/** The changes for the next engine batch: the record to add, and the indexes of the records to delete. */
export type DotRecords = {
  readonly added?: { readonly index: number; readonly bytes: Buffer };
  readonly removedIndexes: readonly number[];
};

export class DotKeyMap {
  private openChunk = new DotChunk();
  /** The latest dots that every replica already has. They are kept for watchers, which may not have seen them yet. */
  private retainedChunks: DotChunk[] = [];
  private recentDotCount = 0;
  /** The limit on `retainedChunks`. It determines how far a disconnected watcher can fall behind and still resume. */
  maxRecentDots = 2048;
  /** Called for every new dot, before the key's object is updated. */
  onDot: ((key: ObjectKey) => void) | undefined;
  private closedChunks: ClosedChunk[] = [];
  private dotsInMemory = 0;
  private nextIndex = 1;
  private removedIndexes: number[] = [];

  record(actor: number, counter: number, key: ObjectKey): void {
    this.openChunk.add(actor, counter, key);
    this.onDot?.(key);
  }

  /** Registers a chunk that was stored before a restart. */
  registerStoredChunk(index: number, size: number): void {
    this.closedChunks.push({ index, size, chunk: undefined });
    this.nextIndex = index + 1;
  }

  get size(): number {
    return this.closedChunks.reduce((sum, { size }) => sum + size, this.openChunk.size);
  }

  /** Drops the chunks that every replica has, oldest first. */
  trim(isKnownToAll: IsKnownToAll): void {
    let droppedCount = 0;
    for (const { index, size, chunk } of this.closedChunks) {
      if (chunk === undefined || !chunk.areAllKnown(isKnownToAll)) break;
      this.removedIndexes.push(index);
      this.dotsInMemory -= size;
      this.retainForWatchers(chunk);
      droppedCount++;
    }
    if (droppedCount > 0) this.closedChunks = this.closedChunks.slice(droppedCount);
    if (this.closedChunks.length > 0 || this.openChunk.size === 0 || !this.openChunk.areAllKnown(isKnownToAll)) return;
    this.retainForWatchers(this.openChunk);
    this.openChunk = new DotChunk();
  }

  /** Drops all chunks. Called when every replica has every dot. */
  dropAllAsReplicated(): void {
    for (const { index, chunk } of this.closedChunks) {
      this.removedIndexes.push(index);
      if (chunk !== undefined) this.retainForWatchers(chunk);
    }
    this.closedChunks = [];
    this.dotsInMemory = 0;
    if (this.openChunk.size === 0) return;
    this.retainForWatchers(this.openChunk);
    this.openChunk = new DotChunk();
  }

  /** The chunks that some replica may lack. Those that are only on disk are given by their indexes. */
  get chunks(): { readonly inMemory: readonly DotChunk[]; readonly onDisk: readonly number[] } {
    return {
      inMemory: [...this.closedChunks.flatMap(({ chunk }) => chunk ?? []), this.openChunk],
      onDisk: this.closedChunks.flatMap(({ index, chunk }) => (chunk === undefined ? index : [])),
    };
  }

  get recentChunks(): readonly DotChunk[] {
    return this.retainedChunks;
  }

  retainForWatchers(chunk: DotChunk): void {
    const lastChunk = this.retainedChunks.at(-1);
    if (lastChunk !== undefined && lastChunk.size + chunk.size <= maxJoinedDots) {
      chunk.forEach((actor, counter, key) => {
        lastChunk.add(actor, counter, key);
      });
    } else this.retainedChunks.push(chunk);
    this.recentDotCount += chunk.size;
    while (this.recentDotCount > this.maxRecentDots && this.retainedChunks.length > 1) {
      this.recentDotCount -= this.retainedChunks.shift()?.size ?? 0;
    }
  }

  /** Visits every dot that is in memory. */
  forEachInMemory(visit: VisitDot): void {
    for (const chunk of this.retainedChunks) chunk.forEach(visit);
    for (const { chunk } of this.closedChunks) chunk?.forEach(visit);
    this.openChunk.forEach(visit);
  }

  /** The index of the oldest chunk if it is only on disk. The caller loads it with `reloadChunk` for the next `trim`. */
  get oldestEvictedChunkIndex(): number | undefined {
    const [closedChunk] = this.closedChunks;
    return closedChunk !== undefined && closedChunk.chunk === undefined ? closedChunk.index : undefined;
  }

  reloadChunk(index: number, chunk: DotChunk): void {
    const closedChunk = this.closedChunks.find((closedChunk) => closedChunk.index === index);
    if (closedChunk === undefined || closedChunk.chunk !== undefined) return;
    closedChunk.chunk = chunk;
    this.dotsInMemory += chunk.size;
  }

  /** The index that the open chunk will get. All closed chunks have lower ones. */
  get openChunkIndex(): number {
    return this.nextIndex;
  }

  /** Drops everything, when the stored objects may no longer reflect the dots. */
  clear(): void {
    for (const { index } of this.closedChunks) this.removedIndexes.push(index);
    this.closedChunks = [];
    this.retainedChunks = [];
    this.recentDotCount = 0;
    this.dotsInMemory = 0;
    this.openChunk = new DotChunk();
  }

  /** Closes the open chunk, and returns the changes to write. */
  closeChunkAndTakeWrites(): DotRecords {
    const { removedIndexes } = this;
    this.removedIndexes = [];
    if (this.openChunk.size === 0) return { removedIndexes };
    const chunk = this.openChunk;
    const index = this.nextIndex++;
    this.openChunk = new DotChunk();
    this.closedChunks.push({ index, size: chunk.size, chunk });
    this.dotsInMemory += chunk.size;
    for (const oldChunk of this.closedChunks) {
      if (this.dotsInMemory <= maxDotsInMemory) break;
      if (oldChunk.chunk === undefined) continue;
      oldChunk.chunk = undefined;
      this.dotsInMemory -= oldChunk.size;
    }
    return { added: { index, bytes: chunk.encode() }, removedIndexes };
  }

  /**
   * The first chunk with this index or a higher one, if any. Its `chunk` is undefined if it must be read from the
   * engine. The open chunk has the index that it will get.
   */
  firstChunkFrom(index: number): { readonly index: number; readonly chunk: DotChunk | undefined } | undefined {
    const closedChunk = this.closedChunks.find((chunk) => chunk.index >= index);
    if (closedChunk !== undefined) return closedChunk;
    return this.openChunk.size > 0 && this.nextIndex >= index
      ? { index: this.nextIndex, chunk: this.openChunk }
      : undefined;
  }
}
