/**
 * Which key each event of a shard was about, in the order in which they came here: by it another copy is given what it lacks, at a cost that
 * follows the difference. Kept until every replica has the event.
 *
 * Events gather in memory. With every batch of the engine those that somebody still lacks become a numbered record beside the objects
 * (docs/data-format.md), and the oldest leave memory.
 */
import type { BucketId } from '../../../base/index.js';
import { ByteReader, ByteWriter } from '../crdt/bytes.js';
import type { ObjectKey } from './object-key.js';

type VisitEvent = (actor: number, number: number, key: ObjectKey) => void;

/** Some events, one after another. Hot: they are bytes, as on the disk, and nothing for the garbage collector to look at. */
export class EventChunk {
  size = 0;
  /** The last one that was added of each actor. */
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

  /** Keys are views. */
  each(visit: VisitEvent): void {
    const reader = new ByteReader(this.written.view());
    while (reader.hasMore) {
      const [actor, number] = [reader.long(), reader.count()];
      visit(actor, number, { bucketId: reader.count() as BucketId, key: reader.piece() });
    }
  }

  areAll(isKnown: IsKnownToAll): boolean {
    // Nearly always one of these is not.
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

  static decode(bytes: Buffer): EventChunk {
    const reader = new ByteReader(bytes);
    const chunk = new EventChunk();
    for (let left = reader.countOf(leastEventBytes); left > 0; left--) {
      const [actor, number] = [reader.long(), reader.count()];
      chunk.add(actor, number, { bucketId: reader.count() as BucketId, key: reader.piece() });
    }
    return chunk;
  }
}

const scratch = new ByteWriter();
/** Actor, number, bucket, length of the key. */
const leastEventBytes = 10;
const firstBytes = 1024;
/** Of closed chunks that are on the disk as well. */
const maxEventsInMemory = 65_536;
/** A chunk takes more than its events: small ones become one. */
const maxJoinedEvents = 256;

export type IsKnownToAll = (actor: number, number: number) => boolean;

type Closed = { readonly index: number; readonly size: number; chunk: EventChunk | undefined };

/** Records that go with the next batch: new ones, and the numbers of those that nobody needs. */
export type EventRecords = {
  readonly added?: { readonly index: number; readonly bytes: Buffer };
  readonly removed: readonly number[];
};

export class DotKeyMap {
  private open = new EventChunk();
  /** What every replica has, and whoever watches may not: the last ones of them, for as long as there is room. */
  private recent: EventChunk[] = [];
  private recentEvents = 0;
  /** For whoever watches, and was cut off for a while. */
  maxRecentEvents = 2048;
  /** Told of every event, before the key holds what came of it. */
  onEvent: ((key: ObjectKey) => void) | undefined;
  private closed: Closed[] = [];
  private inMemory = 0;
  private nextIndex = 1;
  private removed: number[] = [];

  note(actor: number, number: number, key: ObjectKey): void {
    this.open.add(actor, number, key);
    this.onEvent?.(key);
  }

  /** What an earlier life left. */
  restore(index: number, size: number): void {
    this.closed.push({ index, size, chunk: undefined });
    this.nextIndex = index + 1;
  }

  get size(): number {
    return this.closed.reduce((sum, { size }) => sum + size, this.open.size);
  }

  /** Lets go of what every replica has, from the oldest on. */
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
    this.open = new EventChunk();
  }

  /** Every replica has everything. */
  release(): void {
    for (const { index, chunk } of this.closed) {
      this.removed.push(index);
      if (chunk !== undefined) this.keepRecent(chunk);
    }
    this.closed = [];
    this.inMemory = 0;
    if (this.open.size === 0) return;
    this.keepRecent(this.open);
    this.open = new EventChunk();
  }

  private keepRecent(chunk: EventChunk): void {
    const last = this.recent.at(-1);
    if (last !== undefined && last.size + chunk.size <= maxJoinedEvents) {
      chunk.each((actor, number, key) => last.add(actor, number, key));
    } else this.recent.push(chunk);
    this.recentEvents += chunk.size;
    while (this.recentEvents > this.maxRecentEvents && this.recent.length > 1) {
      this.recentEvents -= this.recent.shift()?.size ?? 0;
    }
  }

  /** Every event that memory has. */
  eachKnown(visit: VisitEvent): void {
    for (const chunk of this.recent) chunk.each(visit);
    for (const { chunk } of this.closed) chunk?.each(visit);
    this.open.each(visit);
  }

  /** The oldest chunk, where it is on the disk alone: `bringBack` it for the next `trim`. */
  get oldestOnDisk(): number | undefined {
    const [first] = this.closed;
    return first !== undefined && first.chunk === undefined ? first.index : undefined;
  }

  bringBack(index: number, chunk: EventChunk): void {
    const first = this.closed.find((closed) => closed.index === index);
    if (first === undefined || first.chunk !== undefined) return;
    first.chunk = chunk;
    this.inMemory += chunk.size;
  }

  /** That of the open chunk: what was noted before has a lesser one. */
  get openIndex(): number {
    return this.nextIndex;
  }

  /** What was noted is not certain any more. */
  clear(): void {
    for (const { index } of this.closed) this.removed.push(index);
    this.closed = [];
    this.recent = [];
    this.recentEvents = 0;
    this.inMemory = 0;
    this.open = new EventChunk();
  }

  /** What is to be written now: the open chunk is closed by it. */
  takeRecords(): EventRecords {
    const { removed } = this;
    this.removed = [];
    if (this.open.size === 0) return { removed };
    const chunk = this.open;
    const index = this.nextIndex++;
    this.open = new EventChunk();
    this.closed.push({ index, size: chunk.size, chunk });
    this.inMemory += chunk.size;
    for (const old of this.closed) {
      if (this.inMemory <= maxEventsInMemory) break;
      if (old.chunk === undefined) continue;
      old.chunk = undefined;
      this.inMemory -= old.size;
    }
    return { added: { index, bytes: chunk.encode() }, removed };
  }

  /**
   * The first chunk from this one on; a number: it has to be read from the engine; undefined: there are no more. The open one has the
   * number it is going to have.
   */
  from(index: number): { readonly index: number; readonly chunk: EventChunk | undefined } | undefined {
    const found = this.closed.find((chunk) => chunk.index >= index);
    if (found !== undefined) return found;
    return this.open.size > 0 && this.nextIndex >= index ? { index: this.nextIndex, chunk: this.open } : undefined;
  }
}
