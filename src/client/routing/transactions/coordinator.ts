/**
 * The transaction coordinator. It runs a single-shard transaction in one step, and a multi-shard transaction by
 * two-phase commit (docs/internals/protocol.md, "Transactions"). `home` is a key of the primary shard, which makes and
 * records the decision.
 *
 * Invariants:
 * 1. Nothing takes effect before the primary shard has decided, so an earlier failure has not happened.
 * 2. The primary shard's decision is final, even if the coordinator never learns it. A shard that is not told asks the
 *    primary.
 * 3. On a lock conflict, an attempt aborts at once and releases its locks. No transaction waits for another while it
 *    holds a lock. One that loses repeatedly waits for its turn (turns.ts).
 */
import {
  type Clock,
  emptyBytes,
  isRingraftError,
  type Random,
  RingraftError,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  Branch,
  type KeyName,
  StepKind,
  type TransactionAnswer,
  TransactionStatus,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import { CallDeadline, contentionBackoff } from '../../core/index.js';
import type { RoutingTable } from '../routing-table.js';
import { ContentionQueues, lockedNames } from './contention.js';
import { notStarted } from './execution.js';
import { GateReleases } from './gate-releases.js';
import { hasValues, notHappened, onlyImpossible, prepareAll, withOthers } from './prepare-phase.js';
import { type RefusableTransaction, recordedRefusal, unlessRefused } from './recorded-refusals.js';
import { checkRecordedScope, withScope } from './recorded-scope.js';
import { StepWindow } from './step-window.js';
import {
  answerIn,
  finishTimeoutMs,
  type Identity,
  keyIn,
  keysByShard,
  keysIn,
  neverHolds,
  partsByShard,
  type ShardPart,
  type Submit,
  shardOf,
  stepOperation,
  tellsValues,
} from './steps.js';
import { Turns } from './turns.js';

/**
 * Forget steps, which let the primary shard discard its decisions, are batched because each takes an entry in that
 * shard's log.
 */
const forgetAfterMs = 1000;
const forgottenTogether = 32;

export type CoordinatorParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly routes: RoutingTable;
  readonly submit: Submit;
  /** Returns a new unique id: 8 bytes as a latin1 string. */
  readonly newIdentity: () => string;
};

type Finished = {
  /** The `home` key of one of the attempts, which routes the Forget step. */
  readonly home: KeyName;
  readonly attempts: Buffer[];
  readonly timer: Timer;
};

/**
 * Without a response nothing was changed, and another round may follow: at once if the transaction was ahead of an
 * earlier one of its batch, and after a pause if it lost to another (undefined).
 */
type RoundResult = TransactionAnswer | 'outOfOrder' | undefined;

const locked = (): RingraftError =>
  new RingraftError(
    'BUSY',
    'the keys are locked by other transactions; nothing was changed. Retry, or raise the timeout',
    { happened: 'no' },
  );

export class Coordinator {
  /** The attempts and turns that may still hold locks. */
  readonly endings = new Set<Promise<unknown>>();
  /** The attempts that all shards have finished, by primary shard. They wait for a Forget step. */
  private readonly finished = new Map<ShardId, Finished>();
  private readonly releases: GateReleases;
  private readonly contention: ContentionQueues;
  private readonly window: StepWindow;
  private readonly parts: CoordinatorParts;

  constructor(parts: CoordinatorParts) {
    this.contention = new ContentionQueues(parts.clock);
    this.window = new StepWindow(parts.clock, parts.routes);
    this.parts = { ...parts, submit: this.window.counting(parts.submit) };
    this.releases = new GateReleases(parts.clock);
  }

  /** `request` is the identity from the caller's request id, under which any client may repeat the transaction. */
  async run(
    transaction: RefusableTransaction,
    request: Identity | undefined,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const { clock } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    let answer: TransactionAnswer;
    try {
      answer = await this.untilDecided(transaction, request, timeoutMs);
    } catch (error) {
      if (request === undefined || !isRingraftError(error, 'TOO_LARGE')) throw error;
      answer = await this.recordRefusal(transaction, request, error, Math.max(1, deadlineMs - clock.nowMs()));
    }
    transaction.execution.noteResponse(answer);
    checkRecordedScope(answer, transaction);
    return unlessRefused(answer);
  }

  /**
   * Handles a TOO_LARGE error of a transaction with a request id. Limits change and values grow, so the same request
   * may have succeeded before. The primary shard returns the request's first outcome if it has one, and otherwise
   * records this refusal as the outcome.
   */
  private async recordRefusal(
    { home, execution }: RefusableTransaction,
    request: Identity,
    refusal: RingraftError,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const step = {
      ...this.decisionOf(request),
      notAfterMs: Number.MAX_SAFE_INTEGER,
      othersHold: true,
      othersThen: [recordedRefusal(0, refusal)],
    };
    return answerIn(
      await this.parts.submit(stepOperation(home, step, this.newRequest()), timeoutMs, execution.preparation),
    );
  }

  private async untilDecided(
    transaction: RefusableTransaction,
    request: Identity | undefined,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const { clock, random, routes } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const leftMs = (): number => deadlineMs - clock.nowMs();
    const { home, execution, member } = transaction;
    const turns = new Turns(this.parts);
    let leaveQueue: (() => void) | undefined;
    try {
      for (let retries = 0; ; retries++) {
        let parts = partsByShard(transaction, routes);
        const isContended = leaveQueue !== undefined || turns.isNeeded || this.contention.isContended(parts);
        if (member !== undefined)
          await member.beginAttempt({ primary: shardOf(routes, home), locked: lockedNames(parts), isContended });
        if (leaveQueue === undefined && isContended) {
          leaveQueue = await this.contention.enter(parts, execution, leftMs());
          if (leaveQueue === undefined) throw locked();
          parts = partsByShard(transaction, routes);
        }
        const roundMs = leftMs();
        const shards = parts.map((part, at) => shardOf(routes, at === 0 ? home : keyIn(part)));
        const round = (ms: number) => this.round(transaction, parts, request, turns, ms);
        const answer = roundMs > 0 ? await this.window.run(shards, execution, roundMs, round) : 'late';
        member?.endAttempt();
        if (answer === 'late') throw retries === 0 && !isContended ? notStarted() : locked();
        if (answer === 'outOfOrder') retries--;
        else if (answer !== undefined) return answer;
        else await execution.wait(Math.min(leftMs(), contentionBackoff.fullJitterMs(random, retries)));
      }
    } finally {
      leaveQueue?.();
    }
  }

  private async round(
    transaction: RefusableTransaction,
    parts: readonly ShardPart[],
    request: Identity | undefined,
    turns: Turns,
    timeoutMs: number,
  ): Promise<RoundResult> {
    const { home, maxJsonBytes = 0, commit = this.parts.submit, execution, member } = transaction;
    const [own, ...others] = parts as [ShardPart, ...ShardPart[]];
    const deadline = new CallDeadline(this.parts.clock, timeoutMs);
    if (others.length > 0 || needsDecision(transaction, request)) {
      const attempt = (ms: number) => this.delayingClose(this.attempt(transaction, own, others, request, turns, ms));
      if (turns.isNeeded) return this.delayingClose(this.inTurn(transaction, request, turns, timeoutMs, attempt));
      if (request === undefined || !execution.isRepeat || others.length === 0) return attempt(timeoutMs);
      return (await this.recall(transaction, request, timeoutMs)) ?? attempt(deadline.leftMs());
    }
    const step = { kind: StepKind.Transact, ...own, ...transaction.digests, maxJsonBytes };
    const operation = stepOperation(home, step, request ?? this.identityFor(own));
    if (member !== undefined && !(await member.mayCommit())) return 'outOfOrder';
    const answer = await execution.commit(commit, operation, deadline.leftMs(), member?.predecessor);
    if (answer === undefined) return 'outOfOrder';
    // Aborted means that a split has put the keys into different shards.
    return answer.status === TransactionStatus.Aborted ? undefined : answer;
  }

  /**
   * Makes the attempt if the transaction gets its turn. A client resends a slow request, so a copy may have committed
   * meanwhile. Its outcome is returned without an attempt, which would only delay the others.
   */
  private async inTurn(
    transaction: RefusableTransaction,
    request: Identity | undefined,
    turns: Turns,
    timeoutMs: number,
    attempt: (timeoutMs: number) => Promise<RoundResult>,
  ): Promise<RoundResult> {
    const { clock } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    try {
      const [turn, recalled] = await Promise.allSettled([
        turns.take(timeoutMs, transaction.execution.preparation),
        request && this.recall(transaction, request, timeoutMs),
      ]);
      if (recalled.status === 'fulfilled' && recalled.value !== undefined) return recalled.value;
      const leftMs = deadlineMs - clock.nowMs();
      if (turn.status === 'rejected' && !isRingraftError(turn.reason, 'TIMEOUT')) throw notHappened(turn.reason);
      return turn.status === 'fulfilled' && turn.value && leftMs > 0 ? await attempt(leftMs) : undefined;
    } finally {
      void this.delayingClose(turns.release());
    }
  }

  /** Returns the recorded outcome of a request, if it has one. The step itself never decides anything. */
  private async recall(
    transaction: RefusableTransaction,
    request: Identity,
    timeoutMs: number,
  ): Promise<TransactionAnswer | undefined> {
    const { home, execution } = transaction;
    const step = { ...this.decisionOf(request), comparisons: [{ ...neverHolds(home), isNeeded: true }] };
    const answer = answerIn(
      await this.parts.submit(
        stepOperation(home, step, this.identityFor(transaction)),
        timeoutMs,
        execution.preparation,
      ),
    );
    execution.noteResponse(answer);
    return answer.status === TransactionStatus.Aborted || answer.status === TransactionStatus.Outdated
      ? undefined
      : answer;
  }

  private decisionOf({ clientId, sequence }: Identity): Partial<TransactionStep> {
    const attempt = Buffer.from(this.parts.newIdentity(), 'latin1');
    return { kind: StepKind.Decide, attempt, requestClient: clientId, requestSequence: sequence };
  }

  /** Makes the client's `close` wait for work that holds or releases locks. */
  private delayingClose<T>(work: Promise<T>): Promise<T> {
    const remove = (): boolean => this.endings.delete(ending);
    const ending = work.then(remove, remove);
    this.endings.add(ending);
    return work;
  }

  private identityFor(part: ShardPart): Identity | undefined {
    return tellsValues(part) ? this.newRequest() : undefined;
  }

  private newRequest(): Identity {
    return { clientId: Buffer.from(this.parts.newIdentity(), 'latin1'), sequence: 1 };
  }

  /** Runs one two-phase commit. */
  private async attempt(
    transaction: RefusableTransaction,
    own: ShardPart,
    others: readonly ShardPart[],
    request: Identity | undefined,
    turns: Turns,
    timeoutMs: number,
  ): Promise<RoundResult> {
    const { home, maxJsonBytes = 0, thenRefusals = [], elseRefusals = [], receipt } = transaction;
    const { clock, submit } = this.parts;
    const { commit = submit, execution, member } = transaction;
    execution.scope.check();
    const attempt = Buffer.from(this.parts.newIdentity(), 'latin1');
    const keys = others.flatMap(keysIn);
    const deadline = new CallDeadline(clock, timeoutMs);
    let branch: Branch = Branch.None;
    this.releases.onPrepare(keys);
    try {
      const prepared = await prepareAll(others, (part) => {
        const { comparisons, thenDo, elseDo } = part;
        const step = { kind: StepKind.Prepare, attempt, home, comparisons, thenDo, elseDo };
        return execution.prepare(submit, stepOperation(keyIn(part), step, this.identityFor(part)), timeoutMs);
      });
      if (prepared === 'outdated') {
        // With a receipt this ends the call, although the key may have been changed by a copy of the same request.
        return (receipt && request && (await this.recall(transaction, request, deadline.leftMs()))) ?? outdated;
      }
      if ('blocked' in prepared) return turns.noteLoss(prepared.blocked);
      if (clock.nowMs() >= deadline.atMs) return undefined;
      const told = request === undefined && !hasValues(prepared) ? onlyImpossible(prepared) : prepared;
      const step = {
        kind: StepKind.Decide,
        attempt,
        comparisons: own.comparisons,
        thenDo: own.thenDo,
        elseDo: own.elseDo,
        thenDigest: transaction.digests?.thenDigest ?? emptyBytes,
        elseDigest: transaction.digests?.elseDigest ?? emptyBytes,
        requestClient: request?.clientId ?? emptyBytes,
        requestSequence: request?.sequence ?? 0,
        notAfterMs: prepared.notAfterMs,
        othersHold: prepared.hold,
        othersThen: withScope([...told.thenOutcomes, ...thenRefusals, ...(receipt ? [receipt] : [])], transaction),
        othersElse: withScope([...told.elseOutcomes, ...elseRefusals], transaction),
        keys,
        maxJsonBytes,
      };
      const operation = stepOperation(home, step, this.identityFor(own));
      if (member !== undefined && !(await member.mayCommit())) return 'outOfOrder';
      branch = unknown;
      const answer = await execution.commit(commit, operation, deadline.leftMs(), member?.predecessor);
      if (answer === undefined) {
        // A copy of the step may still commit. The next attempt must wait for the abort, or it would meet these locks.
        branch = await this.settle(home, attempt, deadline.leftMs());
        return 'outOfOrder';
      }
      branch = answer.status === TransactionStatus.Done && answer.attempt.equals(attempt) ? answer.branch : Branch.None;
      if (answer.status === TransactionStatus.Aborted) return turns.noteLoss([home]);
      return told === prepared ? answer : withOthers(answer, prepared);
    } finally {
      void this.delayingClose(this.end(home, attempt, keys, branch));
    }
  }

  private async end(home: KeyName, attempt: Buffer, keys: readonly KeyName[], branch: Branch): Promise<void> {
    try {
      const decided = branch === unknown ? await this.settle(home, attempt, finishTimeoutMs) : branch;
      const turn = branch === Branch.Then ? this.releases.turnOf(keys) : undefined;
      if (turn !== undefined) await turn;
      await this.finish(home, attempt, keys, decided);
    } catch {
      // The shards resolve the locks themselves.
    }
  }

  /** Returns the primary shard's decision, and aborts the attempt if it is undecided. The result is final. */
  async settle(home: KeyName, attempt: Buffer, timeoutMs: number): Promise<Branch> {
    const step = stepOperation(home, { kind: StepKind.Abort, attempt });
    const { status, branch } = answerIn(await this.parts.submit(step, timeoutMs));
    return status === TransactionStatus.Done ? branch : Branch.None;
  }

  /** Sends the decision to the other shards, and later lets the primary shard forget it. */
  async finish(home: KeyName, attempt: Buffer, keys: readonly KeyName[], branch: Branch): Promise<void> {
    const { submit, routes } = this.parts;
    await Promise.all(
      keysByShard(keys, routes).map((some) => {
        const [about] = some as [KeyName];
        return submit(stepOperation(about, { kind: StepKind.Finish, attempt, keys: some, branch }), finishTimeoutMs);
      }),
    );
    if (branch !== Branch.None) this.forgetLater(home, attempt);
  }

  /** Best effort: without a Forget step, the primary shard checks with the other shards itself. */
  private forgetLater(home: KeyName, attempt: Buffer): void {
    const { clock, routes } = this.parts;
    const shard = routes.routeAt(ringHash(home.key)).id;
    const known = this.finished.get(shard);
    if (known === undefined) {
      const finished: Finished = {
        home,
        attempts: [attempt],
        timer: clock.after(forgetAfterMs, () => this.forget(shard)),
      };
      this.finished.set(shard, finished);
    } else if (known.attempts.push(attempt) >= forgottenTogether) this.forget(shard);
  }

  private forget(shard: ShardId): void {
    const { home, attempts, timer } = this.finished.get(shard) as Finished;
    timer.cancel();
    this.finished.delete(shard);
    this.parts.submit(stepOperation(home, { kind: StepKind.Forget, attempts }), finishTimeoutMs).catch(() => {});
  }
}

/**
 * Whether a single-shard transaction must run as a Decide step instead of a Transact step. A Transact step carries no
 * refusals, receipt or scope, and its outcome is always recorded under the request id, even if it is only that a required
 * (`isNeeded`) comparison is outdated.
 */
function needsDecision(transaction: RefusableTransaction, request: Identity | undefined): boolean {
  const { comparisons, thenRefusals = [], elseRefusals = [] } = transaction;
  if (thenRefusals.length + elseRefusals.length > 0 || transaction.receipt !== undefined) return true;
  return request !== undefined && (transaction.scope !== undefined || comparisons.some(({ isNeeded }) => isNeeded));
}

const outdated: TransactionAnswer = {
  status: TransactionStatus.Outdated,
  attempt: emptyBytes,
  branch: Branch.None,
  outcomes: [],
  elseOutcomes: [],
  holds: false,
  timeMs: 0,
  expiresAtMs: 0,
};

/** The Decide step was sent, and its result is not known. */
const unknown = -1 as Branch;
