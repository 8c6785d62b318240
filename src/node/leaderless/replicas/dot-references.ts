/**
 * A summary of the dots that a replica's objects refer to, in entries or contexts, beyond the base of its clock. While
 * there are none, a write that replaces a whole key need not read the old object, so most writes need no disk read.
 *
 * Invariant: the summary may cover more dots than the objects refer to, never fewer. An incomplete summary counts as
 * covering every dot.
 */
import type { ByteReader, ByteWriter } from '../../../base/index.js';
import type { CrdtObject } from '../crdt/crdt-object.js';
import {
  covers,
  emptyVector,
  joinVectors,
  readVersionVector,
  uncoveredBy,
  type VersionVector,
  withDot,
  writeVersionVector,
} from '../crdt/version-vector.js';

export class DotReferences {
  private dots: VersionVector = emptyVector;
  /** An upper bound on the timestamps of all registers. After a restart it also reveals a wall clock that is behind. */
  private newestUs = 0;
  private isComplete = true;

  /** Marks the summary as incomplete, because the replica may hold objects that were not passed to `record`. */
  markIncomplete(): void {
    this.isComplete = false;
  }

  /** Starts rebuilding an incomplete summary. The caller passes every object to `record`, then calls `endRebuild`. */
  beginRebuild(): void {
    if (this.isComplete) return;
    this.dots = emptyVector;
    this.newestUs = 0;
  }

  endRebuild(): void {
    this.isComplete = true;
  }

  record({ entries, context }: CrdtObject, base: VersionVector): void {
    if (context.size > 0) this.dots = joinVectors(this.dots, context);
    for (const { actor, number: counter, timeUs } of entries) {
      if (!covers(base, actor, counter)) this.dots = withDot(this.dots, actor, counter);
      if (timeUs > this.newestUs) this.newestUs = timeUs;
    }
  }

  get newestMs(): number {
    return Math.floor(this.newestUs / 1000);
  }

  raiseNewestTimestamp(wallMs: number): void {
    this.newestUs = Math.max(this.newestUs, wallMs * 1000);
  }

  areCoveredBy(base: VersionVector): boolean {
    if (!this.isComplete) return false;
    if (this.dots.size > 0) this.dots = uncoveredBy(this.dots, base);
    return this.dots.size === 0;
  }

  areOlderThan(timeUs: number): boolean {
    return this.isComplete && timeUs > this.newestUs;
  }

  write(writer: ByteWriter): void {
    writer.u8(this.isComplete ? 1 : 0);
    writer.uint53(this.newestUs);
    writeVersionVector(writer, this.dots);
  }

  /** Throws CORRUPT. */
  static read(reader: ByteReader): DotReferences {
    const dotReferences = new DotReferences();
    dotReferences.isComplete = reader.u8() === 1;
    dotReferences.newestUs = reader.uint53();
    dotReferences.dots = readVersionVector(reader);
    return dotReferences;
  }

  copy(): DotReferences {
    return Object.assign(new DotReferences(), this);
  }
}
