/**
 * Limits the client operations that one turn of the event loop starts. A node that starts all that has arrived makes each
 * turn longer than the last under overload. It then seems silent: clients resend, and peers elect another leader.
 *
 * Invariants:
 * 1. Every operation is passed on once, in arrival order. For the rest of the node, a wait here is a delay in the network.
 * 2. Operations that a client has sent behind each other to keep their order are passed on together.
 * 3. As an exception to the order, a lease renewal outside such a chain never waits, because its lease could expire.
 */
import { type Clock, compactTimestampOf, msBetween, sustainableLoad } from '../../../base/index.js';
import { type Bus, type ReplyTo, trafficOf } from '../../../protocol/transport/index.js';
import { type Operation, type OperationBatch, OperationKind } from '../../../protocol/wire/index.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { PendingNodeOperation } from '../groups/pending.js';

const targetTurnMs = 50;
const minTurnOperations = 32;
const initialTurnOperations = 128;
const maxTurnOperations = 4096;
/** Much of the work for an operation falls into later turns, so a short turn proves little. */
const maxGrowthFactor = 1.25;
/** One long turn proves little either: a garbage collection may have caused it. */
const minShrinkFactor = 0.5;
/**
 * Reading a client's message counts as this much of an operation. A flood of requests would otherwise pass for slow
 * operations, and starve those that have been admitted.
 */
const messageWeight = 0.25;
/** An operation is refused after this wait. A client that still wants it sends it again, and the others cost no more work. */
const maxWaitMs = 1500;
/** Beyond this size operations do not wait, so that the node's limits on memory apply to them. */
const maxWaitingBytes = 8 * 1024 * 1024;

type ReceivedBatch = Pick<PendingNodeOperation, 'receivedAt'> & {
  batch: OperationBatch;
  readonly replyTo: ReplyTo;
  /** The number of its operations that have been passed on. */
  takenCount: number;
};

export type OperationIntakeDeps = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly groups: Pick<RaftGroups, 'turnCount' | 'isShuttingDown' | 'hasNodeEnded'>;
  readonly options: Pick<HostOptions, 'limits'>;
};

const bytesOf = (operations: readonly Operation[]): number =>
  operations.reduce((sum, { key, value, expectedValue }) => sum + key.length + value.length + expectedValue.length, 0);

function followsPrevious(operations: readonly Operation[], index: number): boolean {
  const { predecessor, stamp, key } = operations[index] as Operation;
  return Boolean(predecessor || stamp?.length) || key.equals((operations[index - 1] as Operation).key);
}

const isUrgent = ({ kind }: Operation, index: number, operations: readonly Operation[]): boolean =>
  kind === OperationKind.RenewLease &&
  (index === 0 || !followsPrevious(operations, index)) &&
  (index === operations.length - 1 || !followsPrevious(operations, index + 1));

export class OperationIntake {
  private readonly waitingBatches: ReceivedBatch[] = [];
  private waitingCount = 0;
  private waitingBytes = 0;
  private turnLimit = initialTurnOperations;
  private turn = 0;
  private takenInTurn = 0;
  /** Undefined unless `resume` is scheduled. */
  private pausedAtMs: number | undefined;
  private messagesAtPause = 0;

  constructor(
    private readonly deps: OperationIntakeDeps,
    /** `isShed`: the operations must be refused. */
    private readonly passOn: (
      batch: OperationBatch,
      operations: readonly Operation[],
      isShed: boolean,
      replyTo: ReplyTo,
      receivedAt: ReceivedBatch['receivedAt'],
    ) => void,
  ) {}

  add(batch: OperationBatch, replyTo: ReplyTo): void {
    const { clock, groups } = this.deps;
    const { operations } = batch;
    const nowMs = clock.nowMs();
    const receivedAt = compactTimestampOf(nowMs);
    const isPaused = this.pausedAtMs !== undefined;
    if (!isPaused && this.turn !== groups.turnCount) this.beginTurn();
    const fitsTurn = !isPaused && this.takenInTurn + operations.length <= this.turnLimit;
    if (fitsTurn || groups.isShuttingDown || operations.every(isUrgent)) {
      this.takenInTurn += operations.length;
      this.passOn(batch, operations, false, replyTo, receivedAt);
    } else this.enqueue({ batch, replyTo, receivedAt, takenCount: 0 }, nowMs);
  }

  private enqueue(received: ReceivedBatch, nowMs: number): void {
    const { batch } = received;
    const { operations } = batch;
    const urgent = operations.filter(isUrgent);
    const waiting =
      urgent.length === 0
        ? operations
        : operations.filter((operation, index) => !isUrgent(operation, index, operations));
    if (urgent.length > 0) {
      received.batch = { ...batch, operations: urgent.concat(waiting) };
      this.passOn(received.batch, urgent, false, received.replyTo, received.receivedAt);
      received.takenCount = urgent.length;
    }
    this.waitingBatches.push(received);
    this.waitingCount += waiting.length;
    this.waitingBytes += bytesOf(waiting);
    if (this.pausedAtMs === undefined) this.fillTurn(nowMs);
    while (this.waitingBytes > maxWaitingBytes) this.take(Number.POSITIVE_INFINITY, false);
    // The oldest operations are shed, because their clients are the most likely to have given them up.
    const { maxInflightOperations } = this.deps.options.limits;
    while (this.waitingCount > maxInflightOperations) this.take(this.waitingCount - maxInflightOperations, true);
  }

  /** Passes on all that waits. Called when the shutdown begins, which may end before the next turn. */
  drain(): void {
    while (this.waitingCount > 0) this.take(Number.POSITIVE_INFINITY, false);
  }

  private get receivedMessages(): number {
    return trafficOf(this.deps.bus, 'client').receivedMessages;
  }

  private beginTurn(): void {
    this.turn = this.deps.groups.turnCount;
    this.takenInTurn = 0;
  }

  private fillTurn(nowMs: number): void {
    const { clock } = this.deps;
    const limit = this.turnLimit;
    this.pausedAtMs = nowMs;
    this.messagesAtPause = this.receivedMessages;
    const now = compactTimestampOf(nowMs);
    while (this.waitingCount > 0 && this.takenInTurn < limit) {
      const isShed = msBetween((this.waitingBatches[0] as ReceivedBatch).receivedAt, now) > maxWaitMs;
      this.take(isShed ? Number.POSITIVE_INFINITY : limit - this.takenInTurn, isShed);
    }
    if (this.waitingCount > 0) clock.defer(this.resume);
    else this.pausedAtMs = undefined;
  }

  private readonly resume = (): void => {
    const { clock, groups } = this.deps;
    if (groups.hasNodeEnded) return;
    const nowMs = clock.nowMs();
    const turnMs = nowMs - (this.pausedAtMs as number);
    const { turnLimit } = this;
    const load = turnLimit + messageWeight * (this.receivedMessages - this.messagesAtPause);
    const minLimit = Math.max(minTurnOperations, Math.round(minShrinkFactor * turnLimit));
    const maxLimit = Math.min(maxTurnOperations, Math.round(maxGrowthFactor * turnLimit));
    this.turnLimit = Math.max(minLimit, Math.min(maxLimit, sustainableLoad(load, turnMs, targetTurnMs)));
    this.beginTurn();
    this.fillTurn(nowMs);
  };

  /** Passes on about `count` operations of the oldest batch. */
  private take(count: number, isShed: boolean): void {
    const received = this.waitingBatches[0] as ReceivedBatch;
    const { operations } = received.batch;
    let end = Math.min(operations.length, received.takenCount + count);
    while (end < operations.length && followsPrevious(operations, end)) end++;
    if (end === operations.length) this.waitingBatches.shift();
    const taken = operations.slice(received.takenCount, end);
    this.waitingCount -= taken.length;
    this.waitingBytes -= bytesOf(taken);
    if (!isShed) this.takenInTurn += taken.length;
    this.passOn(received.batch, taken, isShed, received.replyTo, received.receivedAt);
    received.takenCount = end;
  }
}
