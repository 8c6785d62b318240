/**
 * The fences and the stamps of one tenure.
 *
 * Invariants:
 * 1. A write is stamped only for an arc that the tenure has fenced, and only if the tenure admits it behind that fence.
 * 2. An operation is submitted as soon as it is stamped, so stamps reach a shard in order unless something is retried.
 */
import {
  emptyBytes,
  isRingraftError,
  RingraftError,
  randomId,
  type ShardId,
  systemBucketId,
} from '../../../base/index.js';
import { writeOperation } from '../../../protocol/calls/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  decodeFenceReport,
  encodeStamp,
  type Operation,
  OperationKind,
  type OperationResult,
  okCode,
  StampRefusal,
  type WriteStamp,
} from '../../../protocol/wire/index.js';
import type { StampedCalls } from '../../../router/index.js';
import type { Fence, Tenure } from '../receiver/tenure.js';

export type FencedArc = {
  readonly start: number;
  readonly end: number;
  readonly fence: Fence;
  /** The last stamp that was sent to the arc. */
  lastStamp: WriteStamp | undefined;
};

/** The key only routes the operation. */
export const fenceOperation = (key: Buffer): Operation =>
  writeOperation(OperationKind.Fence, systemBucketId, key, emptyBytes, {});

const receiverChangedError = (): RingraftError =>
  new RingraftError(
    'BUSY',
    'nothing was written: another node may have received later writes during a failover; read the key before you retry',
  );

export const queueTimeoutError = (): RingraftError =>
  new RingraftError(
    'BUSY',
    'nothing was written: the write timed out while it waited for earlier writes; retry, or send fewer at once',
  );

export class TenureFences {
  private arcs: FencedArc[] = [];
  private readonly pendingFences = new Map<ShardId, { readonly done: Promise<void>; readonly deadlineMs: number }>();
  /** The shards that have refused a fence. They would refuse every other. */
  private readonly fencedOutShards = new Set<ShardId>();
  private readonly owner: number;
  private sequence = 0;

  constructor(
    private readonly calls: StampedCalls,
    private readonly tenure: Tenure,
  ) {
    this.owner = randomId(calls.random).readUIntBE(0, 6);
  }

  arcAt(position: number): FencedArc | undefined {
    return this.arcs.find(({ start, end }) => position >= start && position < end);
  }

  /** Fences the key's shard if necessary. Concurrent calls share one fence. Its errors say that nothing has happened. */
  async ensureFenced(key: Buffer, deadlineMs: number): Promise<FencedArc> {
    const { clock, routes } = this.calls;
    const position = ringHash(key);
    for (;;) {
      const remainingMs = deadlineMs - clock.nowMs();
      if (remainingMs <= 0) throw queueTimeoutError();
      const arc = this.arcAt(position);
      if (arc !== undefined) return arc;
      const { id } = routes.routeAt(position);
      if (this.fencedOutShards.has(id)) throw receiverChangedError();
      const pendingFence = this.pendingFences.get(id) ?? {
        done: this.sendFence(id, key, remainingMs).finally(() => this.pendingFences.delete(id)),
        deadlineMs,
      };
      this.pendingFences.set(id, pendingFence);
      try {
        await pendingFence.done;
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        // If the fence has only used up the time of an earlier write, this write goes on with its own.
        const nowMs = clock.nowMs();
        if (nowMs < pendingFence.deadlineMs || nowMs >= deadlineMs) throw new RingraftError(error.code, error.message);
      }
    }
  }

  private async sendFence(shardId: ShardId, key: Buffer, timeoutMs: number): Promise<void> {
    const operation = { ...fenceOperation(key), stamp: encodeStamp(this.nextStamp(0)) };
    const { code, value, number, ageMs } = await this.calls.submit(operation, timeoutMs);
    if (code !== okCode) {
      this.fencedOutShards.add(shardId);
      this.tenure.onFenced(number);
      return;
    }
    const { start, end, formerEpoch, idleMs } = decodeFenceReport(value);
    const fence = { formerEpoch, idleMs, confirmedMs: this.calls.clock.nowMs() - ageMs };
    this.arcs.push({ start, end, fence, lastStamp: undefined });
  }

  /** Returns the error for a write that a former receiver may have overtaken. */
  errorIfOvertaken({ fence }: FencedArc, arrivedMs: number): RingraftError | undefined {
    return this.tenure.admits(arrivedMs, fence) ? undefined : receiverChangedError();
  }

  /**
   * Sends the operation under a new stamp, which becomes `arc.lastStamp` at once. Resolves with undefined if the operation has
   * had no effect and may be sent again.
   */
  async send(
    arc: FencedArc,
    operation: Operation,
    afterSequence: number,
    timeoutMs: number,
  ): Promise<OperationResult | undefined> {
    arc.lastStamp = this.nextStamp(afterSequence);
    const result = await this.calls.submit({ ...operation, stamp: encodeStamp(arc.lastStamp) }, timeoutMs);
    if (result.code === okCode) return result;
    if (result.code === StampRefusal.OutOfOrder) return undefined;
    if (result.number >= this.tenure.epoch) {
      this.tenure.onFenced(result.number);
      throw receiverChangedError();
    }
    // A forced recovery has taken the shard back to before the fence.
    this.arcs = this.arcs.filter((otherArc) => otherArc !== arc);
    return undefined;
  }

  private nextStamp(afterSequence: number): WriteStamp {
    return { epoch: this.tenure.epoch, owner: this.owner, sequence: ++this.sequence, after: afterSequence };
  }
}
