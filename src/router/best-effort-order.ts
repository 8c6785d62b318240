/**
 * The rounds of a key's batch whose order no log enforces: the bucket is leaderless, or the calls carry no order.
 * Order then comes from waiting for responses, and yields to the calls' timeouts.
 */
import { type Clock, takeWhile } from '../base/index.js';
import type { KeyCall } from '../protocol/calls/index.js';
import { type MapBucket, OperationKind } from '../protocol/wire/index.js';

/**
 * Without linked chains, each change between reading and writing costs a round trip. Once this share of a call's
 * timeout has passed, the remaining writes go first and the reads after them, so that a burst does not time out.
 */
const exactOrderTimeoutFraction = 1 / 20;

const additiveKinds: ReadonlySet<OperationKind> = new Set([
  OperationKind.Put,
  OperationKind.Increment,
  OperationKind.Add,
  OperationKind.Enable,
]);

/** Whether a leaderless write's coordinator may read other replicas before it writes, while later writes do not wait. */
const mayReadFirst = ({ method, options }: KeyCall, { merging }: MapBucket): boolean =>
  options.context != null || ((options.strict ?? merging?.isStrict) === true && !additiveKinds.has(method.kind));

type BatchMember = { readonly call: KeyCall };

type RoundSender<Member> = {
  startAlone(member: Member): void;
  /** Returns false if the first candidate cannot be part of a chain. */
  startChain(candidates: readonly Member[], bucket: MapBucket, isLinked: boolean): boolean;
};

export const isWrite = ({ call }: BatchMember): boolean => call.isWrite;

export class BestEffortOrder<Member extends BatchMember> {
  private readonly startMs: number;

  constructor(
    private readonly clock: Clock,
    private readonly sender: RoundSender<Member>,
  ) {
    this.startMs = clock.nowMs();
  }

  /** `members` are the calls that have not ended, of which there must be at least one. */
  startRound(members: readonly Member[], bucket: MapBucket): void {
    const { timeoutMs } = (members[0] as Member).call;
    const isLate = this.clock.nowMs() - this.startMs > exactOrderTimeoutFraction * timeoutMs;
    const writes = isLate ? members.filter(isWrite) : takeWhile(members, isWrite);
    const [write] = writes;
    if (write === undefined)
      for (const read of takeWhile(members, (member) => !isWrite(member))) this.sender.startAlone(read);
    else if (bucket.merging !== undefined)
      for (const member of this.leaderlessRound(writes, bucket, isLate)) this.sender.startAlone(member);
    else {
      // A write that turns into a transaction would be overtaken by the rest of its message.
      const mayBeOvertaken = !isLate && bucket.indexes?.some(({ unique }) => unique !== undefined) === true;
      if (mayBeOvertaken || !this.sender.startChain(writes, bucket, false)) this.sender.startAlone(write);
    }
  }

  /** The round ends with a write that later ones could overtake: the first such write, or the last if time is short. */
  private leaderlessRound(writes: readonly Member[], bucket: MapBucket, isLate: boolean): readonly Member[] {
    const isSlow = ({ call }: Member): boolean => mayReadFirst(call, bucket);
    const index = isLate ? writes.slice(0, -1).findLastIndex(isSlow) : writes.findIndex(isSlow);
    return index < 0 ? writes : writes.slice(0, index + 1);
  }
}
