/**
 * Write quorum tracking: counts the acknowledgements of writes that are replicated together, and responds to each write
 * once it has its quorum or cannot reach it.
 */
import { OperationKind, type OperationResult } from '../../../protocol/wire/index.js';
import { type CoordinatedRequest, okAnswer, refusal } from './coordinated-request.js';

/** A write that has been applied locally and waits for its quorum. */
export type Waiting = {
  readonly asked: CoordinatedRequest;
  /** `wasThere` and `total` are the write's result. The decoded object, which can take megabytes, is not kept. */
  readonly wasThere: boolean;
  readonly total: number;
  /** The causal context for the response. */
  readonly context: Buffer;
  readonly wanted: number;
  /** The write may have missed entries that its context names, because the read before it missed its quorum. */
  readonly isPartial: boolean;
  isAnswered: boolean;
};

/** The writes to one shard that are replicated together. */
export class Round {
  /** The number of replicas (`replicas`) and of fallback replicas (`fallbacks`) that have the writes on disk. */
  private replicas = 0;
  private fallbacks = 0;
  /** The number of acknowledgements that are still awaited. */
  open = 0;

  constructor(
    private readonly writes: readonly Waiting[],
    private readonly isFromReplica: boolean,
  ) {}

  get isDone(): boolean {
    return this.writes.every(({ isAnswered }) => isAnswered);
  }

  /** Whether a fallback replica would help. It does not count for a strict write. */
  get wantsFallbacks(): boolean {
    return this.writes.some(({ isAnswered, asked }) => !isAnswered && !asked.isStrict);
  }

  noteOwn(): void {
    this.open--;
    this.noteCopy(this.isFromReplica);
  }

  noteCopy(isReplica: boolean): void {
    if (isReplica) this.replicas++;
    else this.fallbacks++;
    this.settle(false);
  }

  /** Responds to the remaining writes when no further node can take them. */
  giveUp(): void {
    this.settle(true);
  }

  private settle(isLast: boolean): void {
    const copies = this.replicas + this.fallbacks;
    // Fallback replicas count only when no acknowledgement is awaited any more.
    const counted = this.open > 0 ? this.replicas : copies;
    for (const write of this.writes) {
      if (write.isAnswered) continue;
      const { asked, wanted } = write;
      const isEnough = (asked.isStrict ? this.replicas : counted) >= wanted;
      if (!isEnough && !(isLast && copies > 0)) continue;
      write.isAnswered = true;
      asked.answer(isEnough || !asked.isStrict ? this.ok(write, copies) : this.missed(write));
    }
  }

  private ok({ asked, wasThere, total, context, wanted, isPartial }: Waiting, copies: number): OperationResult {
    const { requestId, kind } = asked.operation;
    const result = okAnswer(requestId, {
      context,
      values: [],
      copies,
      isQuorumMissed: isPartial || this.replicas < wanted,
      isOverlapping: false,
    });
    result.found = kind === OperationKind.Put || wasThere;
    result.number = total;
    return result;
  }

  private missed({ asked, wanted }: Waiting): OperationResult {
    const message = `write quorum missed in bucket ${asked.bucket.name}: ${this.replicas} of ${wanted} required replicas confirmed the write, which may still reach the others`;
    return refusal(asked.operation.requestId, 'NO_QUORUM', message, true);
  }
}
