/** Counts the copies of writes that leave together, and answers each write once it has its quorum or cannot get it. */
import { OperationKind, type OperationResult } from '../../../protocol/wire/index.js';
import { type Asked, okAnswer, refusal } from './asked.js';

/** A write that is done here and not answered yet. */
export type Waiting = {
  readonly asked: Asked;
  /** Of its outcome. The decoded object, which can take megabytes, is not kept. */
  readonly wasThere: boolean;
  readonly total: number;
  /** Of the answer. */
  readonly context: Buffer;
  readonly wanted: number;
  /** It may have missed what its context names, because the read before it missed its quorum. */
  readonly isPartial: boolean;
  isAnswered: boolean;
};

/** Writes of one shard that leave together. */
export class Round {
  /** On disk: of replicas, and of guests. */
  private real = 0;
  private guests = 0;
  /** Asked, and neither there nor given up. */
  open = 0;

  constructor(
    private readonly writes: readonly Waiting[],
    private readonly isFromReplica: boolean,
  ) {}

  get isDone(): boolean {
    return this.writes.every(({ isAnswered }) => isAnswered);
  }

  /** Whether a guest would help: to a strict write it does not count. */
  get wantsGuests(): boolean {
    return this.writes.some(({ isAnswered, asked }) => !isAnswered && !asked.isStrict);
  }

  noteOwn(): void {
    this.open--;
    this.noteCopy(this.isFromReplica);
  }

  noteCopy(isReplica: boolean): void {
    if (isReplica) this.real++;
    else this.guests++;
    this.settle(false);
  }

  /** Nobody is left who could take another copy. */
  giveUp(): void {
    this.settle(true);
  }

  private settle(isLast: boolean): void {
    const copies = this.real + this.guests;
    // Guests count where no replica is waited for any more.
    const counted = this.open > 0 ? this.real : copies;
    for (const write of this.writes) {
      if (write.isAnswered) continue;
      const { asked, wanted } = write;
      const isEnough = (asked.isStrict ? this.real : counted) >= wanted;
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
      isQuorumMissed: isPartial || this.real < wanted,
      isOverlapping: false,
    });
    result.found = kind === OperationKind.Put || wasThere;
    result.number = total;
    return result;
  }

  private missed({ asked, wanted }: Waiting): OperationResult {
    const message = `${this.real} of the ${wanted} replicas that bucket ${asked.bucket.name} asks for have the write`;
    return refusal(asked.operation.requestId, 'NO_QUORUM', message, true);
  }
}
