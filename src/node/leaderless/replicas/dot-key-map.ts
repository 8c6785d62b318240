/**
 * The dot-key map of a shard: the key that each dot wrote, in arrival order. Anti-entropy uses it to find the objects
 * that a peer lacks, at a cost proportional to the difference. A dot is kept until every replica has it.
 *
 * Dots accumulate in an open chunk in memory. Each engine batch closes that chunk and stores it as a numbered record
 * (docs/internals/data-format.md). The oldest stored chunks are evicted from memory.
 */
import type { BucketId } from '../../../base/index.js';
import { ByteReader, ByteWriter } from '../crdt/bytes.js';
import type { ObjectKey } from './object-key.js';

type VisitDot = (actor: number, number: number, key: ObjectKey) => void;

/**
 * A sequence of dots with their keys. Hot path: they are kept encoded, as on disk, so that the garbage collector has
 * nothing to trace.
 */
export class DotChunk {
  size = 0;
  /** The last number that was added for each actor. */
  private readonly last = new Map<number, number>();
  private readonly written = new ByteWriter(firstBytes);

  add(actor: number, number: number, { bucketId, key }: ObjectKey): void {
    const { written } = this;
    written.long(actor);
    written.count(number);
    written.count(bucketId);
    written.piece(key);
    this.last.set(actor, number);
    this.size++;
  }

  /** The keys are views of the chunk's buffer. */
  each(visit: VisitDot): void {
    const reader = new ByteReader(this.written.view());
    while (reader.hasMore) {
      const [actor, number] = [reader.long(), reader.count()];
      visit(actor, number, { bucketId: reader.count() as BucketId, key: reader.piece() });
    }
  }

  areAll(isKnown: IsKnownToAll): boolean {
    // Fast path: if any dot is unknown to a replica, it is nearly always one of the latest.
    for (const [actor, number] of this.last) if (!isKnown(actor, number)) return false;
    const reader = new ByteReader(this.written.view());
    while (reader.hasMore) {
      if (!isKnown(reader.long(), reader.count())) return false;
      reader.count();
      reader.skipPiece();
    }
    return true;
  }

  encode(): Buffer {
    scratch.begin().count(this.size);
    scratch.raw(this.written.view());
    return scratch.finish();
  }

  static decode(bytes: Buffer): DotChunk {
    const reader = new ByteReader(bytes);
    const chunk = new DotChunk();
    for (let left = reader.countOf(minDotBytes); left > 0; left--) {
      const [actor, number] = [reader.long(), reader.count()];
      chunk.add(actor, number, { bucketId: reader.count() as BucketId, key: reader.piece() });
    }
    return chunk;
  }
}

const scratch = new ByteWriter();
/** Every encoded dot has an actor, a number, a bucket and a key length. */
const minDotBytes = 10;
const firstBytes = 1024;
/** The limit on the dots of closed chunks that stay in memory. Those chunks are also on disk. */
const maxDotsInMemory = 65_536;
/** Small recent chunks are joined up to this many dots, because each chunk has an overhead. */
const maxJoinedDots = 256;

export type IsKnownToAll = (actor: number, number: number) => boolean;

type Closed = { readonly index: number; readonly size: number; chunk: DotChunk | undefined };

/** The changes for the next engine batch: the record to add, and the indexes of the records to delete. */
export type DotRecords = {
  readonly added?: { readonly index: number; readonly bytes: Buffer };
  readonly removed: readonly number[];
};

export class DotKeyMap {
  private open = new DotChunk();
  /** The latest dots that every replica already has. They are kept for watchers, which may not have seen them yet. */
  private recent: DotChunk[] = [];
  private recentEvents = 0;
  /** The limit on `recent`. It determines how far a disconnected watcher can fall behind and still resume. */
  maxRecentEvents = 2048;
  /** Called for every new dot, before the key's object is updated. */
  onEvent: ((key: ObjectKey) => void) | undefined;
  private closed: Closed[] = [];
  private inMemory = 0;
  private nextIndex = 1;
  private removed: number[] = [];

  note(actor: number, number: number, key: ObjectKey): void {
    this.open.add(actor, number, key);
    this.onEvent?.(key);
  }

  /** Registers a chunk that was stored before a restart. */
  restore(index: number, size: number): void {
    this.closed.push({ index, size, chunk: undefined });
    this.nextIndex = index + 1;
  }

  get size(): number {
    return this.closed.reduce((sum, { size }) => sum + size, this.open.size);
  }

  /** Drops the chunks that every replica has, oldest first. */
  trim(isKnownToAll: IsKnownToAll): void {
    let gone = 0;
    for (const { index, size, chunk } of this.closed) {
      if (chunk === undefined || !chunk.areAll(isKnownToAll)) break;
      this.removed.push(index);
      this.inMemory -= size;
      this.keepRecent(chunk);
      gone++;
    }
    if (gone > 0) this.closed = this.closed.slice(gone);
    if (this.closed.length > 0 || this.open.size === 0 || !this.open.areAll(isKnownToAll)) return;
    this.keepRecent(this.open);
    this.open = new DotChunk();
  }

  /** Drops all chunks. Called when every replica has every dot. */
  release(): void {
    for (const { index, chunk } of this.closed) {
      this.removed.push(index);
      if (chunk !== undefined) this.keepRecent(chunk);
    }
    this.closed = [];
    this.inMemory = 0;
    if (this.open.size === 0) return;
    this.keepRecent(this.open);
    this.open = new DotChunk();
  }

  /** The chunks that some replica may lack. Those that are only on disk are given by their indexes. */
  get chunks(): { readonly inMemory: readonly DotChunk[]; readonly onDisk: readonly number[] } {
    return {
      inMemory: [...this.closed.flatMap(({ chunk }) => chunk ?? []), this.open],
      onDisk: this.closed.flatMap(({ index, chunk }) => (chunk === undefined ? index : [])),
    };
  }

  get recentChunks(): readonly DotChunk[] {
    return this.recent;
  }

  keepRecent(chunk: DotChunk): void {
    const last = this.recent.at(-1);
    if (last !== undefined && last.size + chunk.size <= maxJoinedDots) {
      chunk.each((actor, number, key) => last.add(actor, number, key));
    } else this.recent.push(chunk);
    this.recentEvents += chunk.size;
    while (this.recentEvents > this.maxRecentEvents && this.recent.length > 1) {
      this.recentEvents -= this.recent.shift()?.size ?? 0;
    }
  }

  /** Visits every dot that is in memory. */
  eachKnown(visit: VisitDot): void {
    for (const chunk of this.recent) chunk.each(visit);
    for (const { chunk } of this.closed) chunk?.each(visit);
    this.open.each(visit);
  }

  /** The index of the oldest chunk if it is only on disk. The caller loads it with `bringBack` for the next `trim`. */
  get oldestOnDisk(): number | undefined {
    const [first] = this.closed;
    return first !== undefined && first.chunk === undefined ? first.index : undefined;
  }

  bringBack(index: number, chunk: DotChunk): void {
    const first = this.closed.find((closed) => closed.index === index);
    if (first === undefined || first.chunk !== undefined) return;
    first.chunk = chunk;
    this.inMemory += chunk.size;
  }

  /** The index that the open chunk will get. All closed chunks have lower ones. */
  get openIndex(): number {
    return this.nextIndex;
  }

  /** Drops everything, when the stored objects may no longer reflect the dots. */
  clear(): void {
    for (const { index } of this.closed) this.removed.push(index);
    this.closed = [];
    this.recent = [];
    this.recentEvents = 0;
    this.inMemory = 0;
    this.open = new DotChunk();
  }

  /** Closes the open chunk, and returns the changes to write. */
  takeRecords(): DotRecords {
    const { removed } = this;
    this.removed = [];
    if (this.open.size === 0) return { removed };
    const chunk = this.open;
    const index = this.nextIndex++;
    this.open = new DotChunk();
    this.closed.push({ index, size: chunk.size, chunk });
    this.inMemory += chunk.size;
    for (const old of this.closed) {
      if (this.inMemory <= maxDotsInMemory) break;
      if (old.chunk === undefined) continue;
      old.chunk = undefined;
      this.inMemory -= old.size;
    }
    return { added: { index, bytes: chunk.encode() }, removed };
  }

  /**
   * The first chunk with this index or a higher one, if any. Its `chunk` is undefined if it must be read from the
   * engine. The open chunk has the index that it will get.
   */
  from(index: number): { readonly index: number; readonly chunk: DotChunk | undefined } | undefined {
    const found = this.closed.find((chunk) => chunk.index >= index);
    if (found !== undefined) return found;
    return this.open.size > 0 && this.nextIndex >= index ? { index: this.nextIndex, chunk: this.open } : undefined;
  }
}
