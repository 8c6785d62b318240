/**
 * Which events the objects of a copy speak of, as far as the base of its clock does not cover them: of entries, and of what was replaced. Where
 * there are none, whatever replaces all of a key need not know what that held, and most writes do without a look at the disk.
 *
 * Invariant: it speaks of more than the objects do, never of less. What is not known counts as everything.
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
  withEvent,
  writeContext,
} from '../crdt/version-vector.js';

export class DotReferences {
  private events: VersionVector = noContext;
  /** No register is newer. After a restart it also shows a wall clock that is behind. */
  private newestUs = 0;
  private isComplete = true;

  /** Objects came, or stayed, that nobody has told of. */
  forget(): void {
    this.isComplete = false;
  }

  /** All objects are going to be told of: see `endPass`. */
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
      if (!covers(base, actor, number)) this.events = withEvent(this.events, actor, number);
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
