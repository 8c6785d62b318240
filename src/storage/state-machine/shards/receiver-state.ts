/**
 * What a shard knows of the JetStream receiver: the tenure that has fenced it, and that tenure's highest stamp.
 *
 * Invariants:
 * 1. The epoch never decreases, and within a tenure neither does the sequence.
 * 2. A refused stamp raises the sequence like an executed one. So a refusal is final, and the receiver may send the write
 *    again under a new stamp.
 */
import type { ShardId } from '../../../base/index.js';
import { encodeFenceReport, okCode, StampRefusal, type WriteStamp } from '../../../protocol/wire/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { type Arc, SystemKind, systemKey } from '../records/keys.js';
import type { Outcome } from '../sessions/outcome.js';

const outOfOrderOutcome: Outcome = { code: StampRefusal.OutOfOrder, revision: 0, found: false };

/** The fields of the stored record, each an f64. Never reorder them. */
const storedFields = ['epoch', 'owner', 'sequence', 'executed', 'writerEpoch', 'writtenAtMs'] as const;

export class ReceiverState {
  /** 0 until the first fence. */
  epoch = 0;
  private owner = 0;
  private sequence = 0;
  /** The sequence of the tenure's last executed write. */
  private executed = 0;
  /** The epoch and the log time of the last executed write of any tenure. */
  private writerEpoch = 0;
  private writtenAtMs = 0;
  private isDirty = false;

  static decode(bytes: Buffer): ReceiverState {
    const state = new ReceiverState();
    for (const [i, field] of storedFields.entries()) state[field] = bytes.readDoubleBE(8 * i);
    return state;
  }

  encode(): Buffer {
    const bytes = Buffer.allocUnsafe(8 * storedFields.length);
    for (const [i, field] of storedFields.entries()) bytes.writeDoubleBE(this[field], 8 * i);
    return bytes;
  }

  writeTo(batch: EngineBatch, shardId: ShardId): void {
    if (this.isDirty) batch.put(systemKey(shardId, SystemKind.Receiver), this.encode());
    this.isDirty = false;
  }

  /** Gives the shard to the stamp's tenure if its epoch is higher. A tenure may repeat its own fence. */
  fence(stamp: WriteStamp, { start, end }: Arc, timeMs: number): Outcome {
    if (stamp.epoch > this.epoch) {
      this.epoch = stamp.epoch;
      this.owner = stamp.owner;
      this.sequence = 0;
      this.executed = 0;
      this.isDirty = true;
    }
    if (!this.isCurrentTenure(stamp)) return this.otherTenureOutcome();
    this.recordStamp(stamp, false, timeMs);
    const formerEpoch = this.writerEpoch;
    const idleMs = formerEpoch === 0 ? Number.POSITIVE_INFINITY : Math.max(0, timeMs - this.writtenAtMs);
    return { code: okCode, revision: 0, found: true, oldValue: encodeFenceReport({ start, end, formerEpoch, idleMs }) };
  }

  /** Returns undefined if a write with this stamp may be executed now. */
  checkStamp(stamp: WriteStamp): Outcome | undefined {
    if (!this.isCurrentTenure(stamp)) return this.otherTenureOutcome();
    const isNext = stamp.sequence > this.sequence && (stamp.after === 0 || stamp.after === this.executed);
    return isNext ? undefined : outOfOrderOutcome;
  }

  /** Records that the log has passed this stamp. */
  recordStamp(stamp: WriteStamp, isExecuted: boolean, timeMs: number): void {
    if (!this.isCurrentTenure(stamp) || stamp.sequence <= this.sequence) return;
    this.sequence = stamp.sequence;
    this.isDirty = true;
    if (!isExecuted) return;
    this.executed = stamp.sequence;
    this.writerEpoch = stamp.epoch;
    this.writtenAtMs = timeMs;
  }

  private isCurrentTenure({ epoch, owner }: WriteStamp): boolean {
    return epoch === this.epoch && owner === this.owner;
  }

  private otherTenureOutcome(): Outcome {
    return { code: StampRefusal.OtherTenure, revision: 0, found: false, number: this.epoch };
  }
}
