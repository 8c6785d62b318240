/**
 * The failover log of a shard, as in Couchbase's DCP. It records the leadership under which each revision was assigned.
 * A span is the revisions of one leadership, and has a random number that the leader chose. Raft terms cannot serve as
 * these numbers, because they recur after a rollback.
 *
 *   log = (first revision:u48 number:u32)*      the oldest span first
 *
 * Invariants:
 * 1. First revisions increase. Only the newest span may be empty, so leaderships that write nothing push no span out.
 * 2. Two histories that assigned a revision under the same number are equal up to that revision.
 */
import { RingraftError } from '../../base/index.js';

/** The maximum number of spans that a shard keeps. */
export const maxFailoverSpans = 256;
const revisionBytes = 6;
const spanBytes = revisionBytes + 4;

/** Instances are immutable. */
export class FailoverLog {
  /** Revisions from before the first span have the number 0. */
  static readonly initial = new FailoverLog(Buffer.alloc(spanBytes));

  private constructor(readonly bytes: Buffer) {}

  /** Copies the bytes. Throws CORRUPT. */
  static decode(bytes: Uint8Array): FailoverLog {
    if (bytes.length === 0 || bytes.length % spanBytes !== 0) {
      throw new RingraftError(
        'CORRUPT',
        `the leadership history of a shard is corrupt: invalid length of ${bytes.length} bytes`,
      );
    }
    const copy = Buffer.alloc(bytes.length);
    copy.set(bytes);
    return new FailoverLog(copy);
  }

  /** The number of the span that contains the revision, or will contain it. undefined: that span is no longer kept. */
  failoverNumberAt(revision: number): number | undefined {
    // Every history begins with revision 0.
    if (revision === 0) return 0;
    for (let offset = this.bytes.length - spanBytes; offset >= 0; offset -= spanBytes) {
      if (this.bytes.readUIntBE(offset, revisionBytes) <= revision)
        return this.bytes.readUInt32BE(offset + revisionBytes);
    }
    return undefined;
  }

  /**
   * Returns the log with a new span, for a leader that begins to write. `revision` is the newest revision before that
   * span.
   */
  withNewSpan(failoverNumber: number, revision: number): FailoverLog {
    const { bytes } = this;
    const isNewestEmpty = bytes.readUIntBE(bytes.length - spanBytes, revisionBytes) > revision;
    const end = isNewestEmpty ? bytes.length - spanBytes : bytes.length;
    const start = Math.max(0, end - (maxFailoverSpans - 1) * spanBytes);
    const newBytes = Buffer.alloc(end - start + spanBytes);
    const offset = bytes.copy(newBytes, 0, start, end);
    newBytes.writeUInt32BE(failoverNumber, newBytes.writeUIntBE(revision + 1, offset, revisionBytes));
    return new FailoverLog(newBytes);
  }
}
