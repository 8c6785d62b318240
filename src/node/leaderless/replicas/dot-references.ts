/**
 * A summary of the dots that a replica's objects refer to, in entries or contexts, beyond the base of its clock. While
 * there are none, a write that replaces a whole key need not read the old object, so most writes need no disk read.
 *
 * Invariant: the summary may cover more dots than the objects refer to, never fewer. An incomplete summary counts as
 * covering every dot.
 */
import type { ByteReader, ByteWriter } from '../crdt/bytes.js';
import type { CrdtObject } from '../crdt/crdt-object.js';
import {
  beyond,
  covers,
  joined,
  noContext,
  readContext,
  type VersionVector,
  withDot,
  writeContext,
} from '../crdt/version-vector.js';

export class DotReferences {
  private events: VersionVector = noContext;
  /** An upper bound on the timestamps of all registers. After a restart it also reveals a wall clock that is behind. */
  private newestUs = 0;
  private isComplete = true;

  /** Marks the summary as incomplete, because the replica may hold objects that were not passed to `note`. */
  forget(): void {
    this.isComplete = false;
  }

  /** Starts rebuilding an incomplete summary. The caller passes every object to `note`, then calls `endPass`. */
  beginPass(): void {
    if (this.isComplete) return;
    this.events = noContext;
    this.newestUs = 0;
  }

  endPass(): void {
    this.isComplete = true;
  }

  note({ entries, context }: CrdtObject, base: VersionVector): void {
    if (context.size > 0) this.events = joined(this.events, context);
    for (const { actor, number, timeUs } of entries) {
      if (!covers(base, actor, number)) this.events = withDot(this.events, actor, number);
      if (timeUs > this.newestUs) this.newestUs = timeUs;
    }
  }

  get newestMs(): number {
    return Math.floor(this.newestUs / 1000);
  }

  notePassed(wallMs: number): void {
    this.newestUs = Math.max(this.newestUs, wallMs * 1000);
  }

  areCoveredBy(base: VersionVector): boolean {
    if (!this.isComplete) return false;
    if (this.events.size > 0) this.events = beyond(this.events, base);
    return this.events.size === 0;
  }

  areOlderThan(timeUs: number): boolean {
    return this.isComplete && timeUs > this.newestUs;
  }

  write(writer: ByteWriter): void {
    writer.u8(this.isComplete ? 1 : 0);
    writer.long(this.newestUs);
    writeContext(writer, this.events);
  }

  /** Throws CORRUPT. */
  static read(reader: ByteReader): DotReferences {
    const mentions = new DotReferences();
    mentions.isComplete = reader.u8() === 1;
    mentions.newestUs = reader.long();
    mentions.events = readContext(reader);
    return mentions;
  }

  copy(): DotReferences {
    return Object.assign(new DotReferences(), this);
  }
}
