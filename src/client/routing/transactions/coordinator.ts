/**
 * The transaction coordinator. It runs a single-shard transaction in one step, and a multi-shard transaction by
 * two-phase commit (docs/protocol.md, "Transactions"). `home` is a key of the primary shard, which makes and records
 * the decision.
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
  lowest,
  pause,
  type Random,
  RingraftError,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  Branch,
  type KeyName,
  type OperationOutcome,
  okCode,
  StepKind,
  type TransactionAnswer,
  TransactionStatus,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import { contentionBackoff } from '../../core/index.js';
import type { RoutingTable } from '../routing-table.js';
import { ContentionQueues } from './contention.js';
import { GateReleases } from './gate-releases.js';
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

/** The maximum duration of an attempt. The primary shard remembers an aborted attempt for at least an hour. */
const maxAttemptMs = 1_800_000;
/** The tolerated clock skew between leaders. An attempt cannot commit this close to the expiry of one of its keys. */
const maxSkewMs = 200;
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

type Prepared = {
  readonly hold: boolean;
  readonly thenOutcomes: readonly OperationOutcome[];
  readonly elseOutcomes: readonly OperationOutcome[];
  readonly notAfterMs: number;
};

type Finished = {
  /** The `home` key of one of the attempts, which routes the Forget step. */
  readonly home: KeyName;
  readonly attempts: Buffer[];
  readonly timer: Timer;
};

const locked = (): RingraftError =>
  new RingraftError('BUSY', 'other transactions have the keys; nothing was changed', { happened: 'no' });

const notStarted = (): RingraftError =>
  new RingraftError('TIMEOUT', 'the transaction waited behind others on its shards; raise its timeout');

export class Coordinator {
  /** The attempts whose decision is still being sent to the other shards. */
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
      answer = await this.recordRefusal(transaction.home, request, error, Math.max(1, deadlineMs - clock.nowMs()));
    }
    checkRecordedScope(answer, transaction);
    return unlessRefused(answer);
  }

  /**
   * Handles a TOO_LARGE error of a transaction with a request id. Limits change and values grow, so the same request
   * may have succeeded before. The primary shard returns the request's first outcome if it has one, and otherwise
   * records this refusal as the outcome.
   */
  private async recordRefusal(
    home: KeyName,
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
    return answerIn(await this.parts.submit(stepOperation(home, step, this.newRequest()), timeoutMs));
  }

  private async untilDecided(
    transaction: RefusableTransaction,
    request: Identity | undefined,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const { clock, random, routes } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const turns = new Turns(this.parts);
    let leaveQueue: (() => void) | undefined;
    try {
      for (let retries = 0; ; retries++) {
        let parts = partsByShard(transaction, routes);
        if (leaveQueue === undefined && (turns.isNeeded || this.contention.isContended(parts))) {
          leaveQueue = await this.contention.enter(parts, Math.max(0, deadlineMs - clock.nowMs()));
          if (leaveQueue === undefined) throw locked();
          parts = partsByShard(transaction, routes);
        }
        const leftMs = deadlineMs - clock.nowMs();
        if (leftMs <= 0) throw locked();
        const shards = parts.map((part, at) => shardOf(routes, at === 0 ? transaction.home : keyIn(part)));
        const answer = await this.window.run(shards, leftMs, (ms) =>
          this.round(transaction, parts, request, turns, ms),
        );
        if (answer === 'late') throw retries === 0 ? notStarted() : locked();
        if (answer !== undefined) return answer;
        await pause(clock, contentionBackoff.fullJitterMs(random, retries));
      }
    } finally {
      leaveQueue?.();
    }
  }

  /** Returns undefined if nothing was changed, and the transaction may be retried. */
  private async round(
    transaction: RefusableTransaction,
    parts: readonly ShardPart[],
    request: Identity | undefined,
    turns: Turns,
    timeoutMs: number,
  ): Promise<TransactionAnswer | undefined> {
    const { home, maxJsonBytes = 0, commit = this.parts.submit } = transaction;
    const [own, ...others] = parts as [ShardPart, ...ShardPart[]];
    if (others.length > 0 || needsDecision(transaction, request)) {
      const attempt = (ms: number) => this.attempt(transaction, own, others, request, turns, ms);
      return turns.isNeeded ? this.inTurn(transaction, request, turns, timeoutMs, attempt) : attempt(timeoutMs);
    }
    const step = { kind: StepKind.Transact, ...own, ...transaction.digests, maxJsonBytes };
    const answer = answerIn(await commit(stepOperation(home, step, request ?? this.identityFor(own)), timeoutMs));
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
    attempt: (timeoutMs: number) => Promise<TransactionAnswer | undefined>,
  ): Promise<TransactionAnswer | undefined> {
    const { clock } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    try {
      const [turn, recalled] = await Promise.allSettled([
        turns.take(timeoutMs),
        request && this.recall(transaction, request, timeoutMs),
      ]);
      if (recalled.status === 'fulfilled' && recalled.value !== undefined) return recalled.value;
      const leftMs = deadlineMs - clock.nowMs();
      if (turn.status === 'rejected' && !isRingraftError(turn.reason, 'TIMEOUT')) throw notHappened(turn.reason);
      return turn.status === 'fulfilled' && turn.value && leftMs > 0 ? await attempt(leftMs) : undefined;
    } finally {
      this.inBackground(turns.release());
    }
  }

  /** Returns the recorded outcome of a request, if it has one. The step itself never decides anything. */
  private async recall(
    transaction: RefusableTransaction,
    request: Identity,
    timeoutMs: number,
  ): Promise<TransactionAnswer | undefined> {
    const { home } = transaction;
    const step = { ...this.decisionOf(request), comparisons: [{ ...neverHolds(home), isNeeded: true }] };
    const answer = answerIn(
      await this.parts.submit(stepOperation(home, step, this.identityFor(transaction)), timeoutMs),
    );
    return answer.status === TransactionStatus.Aborted || answer.status === TransactionStatus.Outdated
      ? undefined
      : answer;
  }

  private decisionOf({ clientId, sequence }: Identity): Partial<TransactionStep> {
    const attempt = Buffer.from(this.parts.newIdentity(), 'latin1');
    return { kind: StepKind.Decide, attempt, requestClient: clientId, requestSequence: sequence };
  }

  /** The caller does not wait for locks to be released, but closing the client does. */
  private inBackground(release: Promise<unknown> | undefined): void {
    const ending = release?.finally(() => this.endings.delete(ending as Promise<unknown>));
    if (ending !== undefined) this.endings.add(ending);
  }

  private identityFor(part: ShardPart): Identity | undefined {
    return tellsValues(part) ? this.newRequest() : undefined;
  }

  private newRequest(): Identity {
    return { clientId: Buffer.from(this.parts.newIdentity(), 'latin1'), sequence: 1 };
  }

  /** Runs one two-phase commit. Returns undefined if the attempt was aborted and may be retried. */
  private async attempt(
    transaction: RefusableTransaction,
    own: ShardPart,
    others: readonly ShardPart[],
    request: Identity | undefined,
    turns: Turns,
    timeoutMs: number,
  ): Promise<TransactionAnswer | undefined> {
    const { home, maxJsonBytes = 0, thenRefusals = [], elseRefusals = [], receipt } = transaction;
    const { clock } = this.parts;
    const { commit = this.parts.submit } = transaction;
    const attempt = Buffer.from(this.parts.newIdentity(), 'latin1');
    const keys = others.flatMap(keysIn);
    const beganMs = clock.nowMs();
    let branch: Branch = Branch.None;
    this.releases.onPrepare(keys);
    try {
      const prepared = await this.prepare(home, others, attempt, timeoutMs);
      const leftMs = timeoutMs - (clock.nowMs() - beganMs);
      if (prepared === 'outdated') return outdated;
      if ('blocked' in prepared) return turns.noteLoss(prepared.blocked);
      if (leftMs <= 0) return undefined;
      const told = request === undefined && !hasValues(prepared) ? onlyImpossible(prepared) : prepared;
      const step = {
        kind: StepKind.Decide,
        attempt,
        ...own,
        ...transaction.digests,
        requestClient: request?.clientId ?? emptyBytes,
        requestSequence: request?.sequence ?? 0,
        notAfterMs: prepared.notAfterMs,
        othersHold: prepared.hold,
        othersThen: withScope([...told.thenOutcomes, ...thenRefusals, ...(receipt ? [receipt] : [])], transaction),
        othersElse: withScope([...told.elseOutcomes, ...elseRefusals], transaction),
        keys,
        maxJsonBytes,
      };
      branch = unknown;
      const answer = answerIn(await commit(stepOperation(home, step, this.identityFor(own)), leftMs));
      branch = answer.status === TransactionStatus.Done && answer.attempt.equals(attempt) ? answer.branch : Branch.None;
      if (answer.status === TransactionStatus.Aborted) return turns.noteLoss([home]);
      return told === prepared ? answer : withOthers(answer, prepared);
    } finally {
      this.inBackground(this.end(home, attempt, keys, branch));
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

  /**
   * The prepare phase. Returns a key of each shard in which another transaction has a lock, or `outdated` if a required
   * comparison does not hold. If it rejects, nothing has happened.
   */
  private async prepare(
    home: KeyName,
    others: readonly ShardPart[],
    attempt: Buffer,
    timeoutMs: number,
  ): Promise<Prepared | 'outdated' | { readonly blocked: readonly KeyName[] }> {
    const { submit } = this.parts;
    const asked = others.map(async (part) => {
      const step = { kind: StepKind.Prepare, attempt, home, ...part };
      return answerIn(await submit(stepOperation(keyIn(part), step, this.identityFor(part)), timeoutMs));
    });
    // Wait for all of them: a step still in flight could lock keys after they were released.
    const settled = await Promise.allSettled(asked);
    const answers: TransactionAnswer[] = [];
    for (const one of settled) {
      if (one.status === 'rejected') throw notHappened(one.reason);
      answers.push(one.value);
    }
    if (answers.some(({ status }) => status === TransactionStatus.Outdated)) return 'outdated';
    const blocked = others.filter((_, at) => answers[at]?.status !== TransactionStatus.Prepared).map(keyIn);
    if (blocked.length > 0) return { blocked };
    const ends = answers.map(({ expiresAtMs }) => expiresAtMs).filter((endMs) => endMs > 0);
    return {
      hold: answers.every(({ holds }) => holds),
      thenOutcomes: answers.flatMap(({ outcomes }) => outcomes),
      elseOutcomes: answers.flatMap(({ elseOutcomes }) => elseOutcomes),
      notAfterMs: Math.min(
        lowest(answers.map(({ timeMs }) => timeMs)) + maxAttemptMs,
        lowest(ends) - maxSkewMs,
        Number.MAX_SAFE_INTEGER,
      ),
    };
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

type OthersOutcomes = Pick<Prepared, 'thenOutcomes' | 'elseOutcomes'>;

const hasValues = ({ thenOutcomes, elseOutcomes }: OthersOutcomes): boolean =>
  [thenOutcomes, elseOutcomes].some((outcomes) => outcomes.some(({ value }) => value.length > 0));

/**
 * Keeps only the failed outcomes of the other shards, which the primary shard needs for its decision. It would merely
 * store the successful ones on every replica and return them, which only a transaction with a request id needs.
 */
const onlyImpossible = ({ thenOutcomes, elseOutcomes }: OthersOutcomes): OthersOutcomes => ({
  thenOutcomes: thenOutcomes.filter(({ code }) => code !== okCode),
  elseOutcomes: elseOutcomes.filter(({ code }) => code !== okCode),
});

/** Adds the outcomes that `onlyImpossible` withheld to the primary shard's response. */
function withOthers(answer: TransactionAnswer, { thenOutcomes, elseOutcomes }: OthersOutcomes): TransactionAnswer {
  if (answer.status !== TransactionStatus.Done) return answer;
  const others = answer.branch === Branch.Then ? thenOutcomes : elseOutcomes;
  return { ...answer, outcomes: [...answer.outcomes, ...others] };
}

/** The Decide step was sent, and its result is not known. */
const unknown = -1 as Branch;

/** Sets `happened: 'no'` on the error of a step before the decision. */
function notHappened(error: unknown): unknown {
  if (!isRingraftError(error) || error.happened === 'no') return error;
  return new RingraftError(error.code, error.message, { happened: 'no', fields: error.fields, cause: error });
}
