/**
 * Carries a transaction out: in one shard by one step, over several in rounds (docs/protocol.md, "Transactions").
 *
 * Invariants:
 * 1. Nothing is done before home has decided; whatever fails before that has not happened.
 * 2. What home has decided stands, whoever hears of it: other shards ask, where nobody tells them.
 * 3. An attempt that finds a key locked gives up at once, and lets go of what it has locked: nobody waits for anybody.
 */
import {
  Backoff,
  type Clock,
  emptyBytes,
  isRingraftError,
  lowest,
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
} from '../../../protocol/wire/index.js';
import type { RoutingTable } from '../routing-table.js';
import { GateReleases } from './gate-releases.js';
import { type RefusableTransaction, recordedRefusal, unlessRefused } from './recorded-refusals.js';
import {
  answerIn,
  type Identity,
  keyIn,
  keysByShard,
  keysIn,
  partsByShard,
  type ShardPart,
  type Submit,
  stepOperation,
  tellsValues,
} from './steps.js';

/** Home remembers for an hour at least that an attempt was given up. */
const maxAttemptMs = 1_800_000;
/** Clocks of leaders may differ by so much: what is about to end is waited for. */
const maxSkewMs = 200;
/** For what follows a decision. The shards see to it themselves where it fails. */
const finishTimeoutMs = 5000;
/** Home is told of many at once, where there are many: each time takes an entry in its log. */
const forgetAfterMs = 1000;
const forgottenTogether = 32;

export type CoordinatorParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly routes: RoutingTable;
  readonly submit: Submit;
  /** 8 bytes as latin1 that nobody else has. */
  readonly newIdentity: () => string;
};

type Prepared = {
  readonly hold: boolean;
  readonly thenOutcomes: readonly OperationOutcome[];
  readonly elseOutcomes: readonly OperationOutcome[];
  readonly notAfterMs: number;
};

type Finished = {
  /** Of one of them. */
  readonly home: KeyName;
  readonly attempts: Buffer[];
  readonly timer: Timer;
};

const locked = (): RingraftError =>
  new RingraftError('BUSY', 'other transactions have the keys; nothing was changed', { happened: 'no' });

export class Coordinator {
  /** Of attempts: other shards are being told what was decided. */
  readonly endings = new Set<Promise<void>>();
  /** Attempts by their home: every shard has done its part. */
  private readonly finished = new Map<ShardId, Finished>();
  private readonly releases: GateReleases;

  constructor(private readonly parts: CoordinatorParts) {
    this.releases = new GateReleases(parts.clock);
  }

  /** `request`: under which others may ask for it, too. */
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
    return unlessRefused(answer);
  }

  /**
   * Limits change and values grow, so a request that is too large now may have been done before. Home returns the first outcome of the
   * request if it has one, and otherwise records this refusal as that.
   */
  private async recordRefusal(
    home: KeyName,
    request: Identity,
    refusal: RingraftError,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const step = {
      kind: StepKind.Decide,
      attempt: Buffer.from(this.parts.newIdentity(), 'latin1'),
      requestClient: request.clientId,
      requestSequence: request.sequence,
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
    const { clock, random, routes, submit } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const between = new Backoff(clock, random);
    for (;;) {
      const leftMs = deadlineMs - clock.nowMs();
      if (leftMs <= 0) throw locked();
      const [own, ...others] = partsByShard(transaction, routes) as [ShardPart, ...ShardPart[]];
      if (others.length === 0 && !needsDecision(transaction, request)) {
        const step = stepOperation(
          transaction.home,
          { kind: StepKind.Transact, ...own, maxJsonBytes: transaction.maxJsonBytes ?? 0 },
          request ?? this.identityFor(own),
        );
        const answer = answerIn(await submit(step, leftMs));
        // Else a split has parted its keys.
        if (answer.status !== TransactionStatus.Aborted) return answer;
      } else {
        const answer = await this.attempt(transaction, own, others, request, leftMs);
        if (answer !== undefined) return answer;
      }
      await between.rest();
    }
  }

  private identityFor(part: ShardPart): Identity | undefined {
    return tellsValues(part) ? this.newRequest() : undefined;
  }

  private newRequest(): Identity {
    return { clientId: Buffer.from(this.parts.newIdentity(), 'latin1'), sequence: 1 };
  }

  /** undefined: it was given up, and another one may do better. */
  private async attempt(
    { home, maxJsonBytes = 0, thenRefusals = [], elseRefusals = [], receipt }: RefusableTransaction,
    own: ShardPart,
    others: readonly ShardPart[],
    request: Identity | undefined,
    timeoutMs: number,
  ): Promise<TransactionAnswer | undefined> {
    const { clock, submit } = this.parts;
    const attempt = Buffer.from(this.parts.newIdentity(), 'latin1');
    const keys = others.flatMap(keysIn);
    const beganMs = clock.nowMs();
    let branch: Branch = Branch.None;
    this.releases.onPrepare(keys);
    try {
      const prepared = await this.prepare(home, others, attempt, timeoutMs);
      const leftMs = timeoutMs - (clock.nowMs() - beganMs);
      if (prepared === 'outdated') return outdated;
      if (prepared === undefined || leftMs <= 0) return undefined;
      const told = request === undefined && !hasValues(prepared) ? onlyImpossible(prepared) : prepared;
      const step = {
        kind: StepKind.Decide,
        attempt,
        ...own,
        requestClient: request?.clientId ?? emptyBytes,
        requestSequence: request?.sequence ?? 0,
        notAfterMs: prepared.notAfterMs,
        othersHold: prepared.hold,
        othersThen: [...told.thenOutcomes, ...thenRefusals, ...(receipt === undefined ? [] : [receipt])],
        othersElse: [...told.elseOutcomes, ...elseRefusals],
        keys,
        maxJsonBytes,
      };
      branch = unknown;
      const answer = answerIn(await submit(stepOperation(home, step, this.identityFor(own)), leftMs));
      branch = answer.status === TransactionStatus.Done && answer.attempt.equals(attempt) ? answer.branch : Branch.None;
      if (answer.status === TransactionStatus.Aborted) return undefined;
      return told === prepared ? answer : withOthers(answer, prepared);
    } finally {
      // Nobody waits for it.
      const ending = this.end(home, attempt, keys, branch).finally(() => this.endings.delete(ending));
      this.endings.add(ending);
    }
  }

  private async end(home: KeyName, attempt: Buffer, keys: readonly KeyName[], branch: Branch): Promise<void> {
    try {
      const decided = branch === unknown ? await this.settle(home, attempt, finishTimeoutMs) : branch;
      const turn = branch === Branch.Then ? this.releases.turnOf(keys) : undefined;
      if (turn !== undefined) await turn;
      await this.finish(home, attempt, keys, decided);
    } catch {
      // The shards see to it themselves.
    }
  }

  /** undefined: another transaction has one of the keys. `outdated`: a needed comparison does not hold. Whatever it rejects with, nothing has happened. */
  private async prepare(
    home: KeyName,
    others: readonly ShardPart[],
    attempt: Buffer,
    timeoutMs: number,
  ): Promise<Prepared | 'outdated' | undefined> {
    const { submit } = this.parts;
    const asked = others.map(async (part) => {
      const step = { kind: StepKind.Prepare, attempt, home, ...part };
      return answerIn(await submit(stepOperation(keyIn(part), step, this.identityFor(part)), timeoutMs));
    });
    // All of them: what is still under way would lock keys after they were let go.
    const settled = await Promise.allSettled(asked);
    const answers: TransactionAnswer[] = [];
    for (const one of settled) {
      if (one.status === 'rejected') throw notHappened(one.reason);
      answers.push(one.value);
    }
    if (answers.some(({ status }) => status === TransactionStatus.Outdated)) return 'outdated';
    if (answers.some(({ status }) => status !== TransactionStatus.Prepared)) return undefined;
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

  /** What home has decided for the attempt; from here on that stands for ever. */
  async settle(home: KeyName, attempt: Buffer, timeoutMs: number): Promise<Branch> {
    const step = stepOperation(home, { kind: StepKind.Abort, attempt });
    const { status, branch } = answerIn(await this.parts.submit(step, timeoutMs));
    return status === TransactionStatus.Done ? branch : Branch.None;
  }

  /** Tells the other shards what was decided, and home that they know. */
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

  /** Nobody waits for it, and home asks by itself where it is not told. */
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
 * Whether a transaction in one shard needs a Decide step. A Transact step carries no refusals and no receipt, and its outcome is always
 * recorded under the request id, even if a needed comparison has only become outdated.
 */
function needsDecision(transaction: RefusableTransaction, request: Identity | undefined): boolean {
  const { comparisons, thenRefusals = [], elseRefusals = [] } = transaction;
  if (thenRefusals.length + elseRefusals.length > 0 || transaction.receipt !== undefined) return true;
  return request !== undefined && comparisons.some(({ isNeeded }) => isNeeded);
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

/** What home needs to decide. It would give the rest back, and remember it on every replica, for those who ask again by a name. */
const onlyImpossible = ({ thenOutcomes, elseOutcomes }: OthersOutcomes): OthersOutcomes => ({
  thenOutcomes: thenOutcomes.filter(({ code }) => code !== okCode),
  elseOutcomes: elseOutcomes.filter(({ code }) => code !== okCode),
});

/** What home was not told is added to what it answers. */
function withOthers(answer: TransactionAnswer, { thenOutcomes, elseOutcomes }: OthersOutcomes): TransactionAnswer {
  if (answer.status !== TransactionStatus.Done) return answer;
  const others = answer.branch === Branch.Then ? thenOutcomes : elseOutcomes;
  return { ...answer, outcomes: [...answer.outcomes, ...others] };
}

/** Home was told to decide, and has not said what. */
const unknown = -1 as Branch;

/** Of a step before the decision. */
function notHappened(error: unknown): unknown {
  if (!isRingraftError(error) || error.happened === 'no') return error;
  return new RingraftError(error.code, error.message, { happened: 'no', fields: error.fields, cause: error });
}
