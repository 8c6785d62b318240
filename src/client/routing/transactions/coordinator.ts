/**
 * The transaction coordinator. It runs a single-shard transaction in one step, and a multi-shard transaction by
 * two-phase commit (docs/internals/protocol.md, "Transactions"). The primary key (`home` on the wire) is a key of the
 * primary shard, which makes and records the decision.
 *
 * Invariants:
 * 1. Nothing takes effect before the primary shard has decided, so an earlier failure has not happened.
 * 2. The primary shard's decision is final, even if the coordinator never learns it. A shard that is not told asks the
 *    primary.
 * 3. On a lock conflict, an attempt aborts at once and releases its locks. No transaction waits for another while it
 *    holds a lock. One that loses repeatedly waits for its turn (turns.ts).
 */
import {
  areBytesEqual,
  concatLists,
  emptyBytes,
  flatMapLists,
  isRingraftError,
  RingraftError,
  type Runtime,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  Branch,
  type KeyName,
  StepKind,
  TransactionStatus,
  type TransactionStep,
  type TransactionStepResponse,
} from '../../../protocol/wire/index.js';
import { CallDeadline, contentionBackoff, InFlightList, type InFlightListItem } from '../../core/index.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import { ContentionQueues, lockedKeyNames } from './contention.js';
import { notStartedError } from './execution.js';
import { GateReleases } from './gate-releases.js';
import { asNotHappened, hasValues, onlyFailedOutcomes, prepareAll, withParticipantOutcomes } from './prepare-phase.js';
import { type RefusableTransaction, recordedRefusal, throwIfRefused } from './recorded-refusals.js';
import { checkRecordedScope, withScope } from './recorded-scope.js';
import { StepWindow } from './step-window.js';
import {
  alwaysFalseComparison,
  anyKeyOf,
  decodeStepResponse,
  distinctKeysOf,
  finishTimeoutMs,
  keysByShard,
  partsByShard,
  type RequestIdentity,
  returnsValues,
  type ShardPart,
  type SubmitOperation,
  shardOf,
  stepOperation,
} from './steps.js';
import { TransactionTurns } from './turns.js';

/**
 * Forget steps, which let the primary shard discard its decisions, are batched because each takes an entry in that
 * shard's log.
 */
const forgetAfterMs = 1000;
const forgetBatchSize = 32;

export type CoordinatorDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly routes: RoutingTable;
  readonly submit: SubmitOperation;
  /** Returns a new unique id: 8 bytes as a latin1 string. */
  readonly newIdentity: () => string;
};

type FinishedAttempts = {
  /** The primary key of one of the attempts, which routes the Forget step. */
  readonly primaryKey: KeyName;
  readonly attempts: Buffer[];
  readonly timer: Timer;
};

/**
 * Without a response nothing was changed, and another round may follow: at once if the transaction was ahead of an
 * earlier one of its batch, and after a pause if it lost to another (undefined).
 */
type RoundResult = TransactionStepResponse | 'outOfOrder' | undefined;

const keysLockedError = (): RingraftError =>
  new RingraftError(
    'BUSY',
    'the keys are locked by other transactions; nothing was changed. Retry, or raise the timeout',
    { happened: 'no' },
  );

export class Coordinator {
  /** The attempts and turns that may still hold locks. */
  private readonly lockHolders = new InFlightList<InFlightListItem & { readonly work: Promise<unknown> }>();
  /** The attempts that all shards have finished, by primary shard. They wait for a Forget step. */
  private readonly finishedByShard = new Map<ShardId, FinishedAttempts>();
  private readonly gateReleases: GateReleases;
  private readonly contentionQueues: ContentionQueues;
  private readonly stepWindow: StepWindow;
  private readonly deps: CoordinatorDeps;

  constructor(deps: CoordinatorDeps) {
    this.contentionQueues = new ContentionQueues(deps.clock);
    this.stepWindow = new StepWindow(deps.clock, deps.routes);
    this.deps = { ...deps, submit: this.stepWindow.trackSteps(deps.submit) };
    this.gateReleases = new GateReleases(deps.clock);
  }

  /** Each resolves when an attempt or turn that may still hold locks has ended. */
  get pendingLockReleases(): readonly Promise<unknown>[] {
    return this.lockHolders.all.map(({ work }) => work.catch(() => {}));
  }

  /** `identity` is the identity from the caller's request id, under which any client may repeat the transaction. */
  async run(
    transaction: RefusableTransaction,
    identity: RequestIdentity | undefined,
    timeoutMs: number,
  ): Promise<TransactionStepResponse> {
    const { clock } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    let response: TransactionStepResponse;
    try {
      response = await this.runUntilDecided(transaction, identity, timeoutMs);
    } catch (error) {
      if (identity === undefined || !isRingraftError(error, 'TOO_LARGE')) throw error;
      response = await this.recordRefusal(transaction, identity, error, Math.max(1, deadlineMs - clock.nowMs()));
    }
    transaction.execution.recordResponse(response);
    checkRecordedScope(response, transaction);
    return throwIfRefused(response);
  }

  /**
   * Handles a TOO_LARGE error of a transaction with a request id. Limits change and values grow, so the same request
   * may have succeeded before. The primary shard returns the request's first outcome if it has one, and otherwise
   * records this refusal as the outcome.
   */
  private async recordRefusal(
    { primaryKey, execution }: RefusableTransaction,
    identity: RequestIdentity,
    refusal: RingraftError,
    timeoutMs: number,
  ): Promise<TransactionStepResponse> {
    const step = {
      ...this.decideStepFor(identity),
      notAfterMs: Number.MAX_SAFE_INTEGER,
      othersHold: true,
      othersThen: [recordedRefusal(0, refusal)],
    };
    return decodeStepResponse(
      await this.deps.submit(
        stepOperation(primaryKey, step, this.newRequestIdentity()),
        timeoutMs,
        execution.preparationScope,
      ),
    );
  }

  private async runUntilDecided(
    transaction: RefusableTransaction,
    identity: RequestIdentity | undefined,
    timeoutMs: number,
  ): Promise<TransactionStepResponse> {
    const { clock, random, routes } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const remainingMs = (): number => deadlineMs - clock.nowMs();
    const { primaryKey, execution, batchMember } = transaction;
    const turns = new TransactionTurns(this.deps);
    let leaveQueue: (() => void) | undefined;
    try {
      for (let retries = 0; ; retries++) {
        let parts = partsByShard(transaction, routes);
        const isContended = leaveQueue !== undefined || turns.isNeeded || this.contentionQueues.isContended(parts);
        if (batchMember !== undefined)
          await batchMember.beginAttempt({
            primary: shardOf(routes, primaryKey),
            lockedKeys: lockedKeyNames(parts),
            isContended,
          });
        if (leaveQueue === undefined && isContended) {
          leaveQueue = await this.contentionQueues.enter(parts, execution, remainingMs());
          if (leaveQueue === undefined) throw keysLockedError();
          parts = partsByShard(transaction, routes);
        }
        const roundMs = remainingMs();
        const shards = parts.map(({ shard }) => shard);
        const runRound = (remainingMs: number) => this.runOneRound(transaction, parts, identity, turns, remainingMs);
        const response =
          roundMs > 0 ? await this.stepWindow.runWhenCapacity(shards, execution, roundMs, runRound) : 'late';
        batchMember?.endAttempt();
        if (response === 'late') throw retries === 0 && !isContended ? notStartedError() : keysLockedError();
        if (response === 'outOfOrder') retries--;
        else if (response !== undefined) return response;
        else await execution.wait(Math.min(remainingMs(), contentionBackoff.fullJitterMs(random, retries)));
      }
    } finally {
      leaveQueue?.();
    }
  }

  private runOneRound(
    transaction: RefusableTransaction,
    parts: readonly ShardPart[],
    identity: RequestIdentity | undefined,
    turns: TransactionTurns,
    timeoutMs: number,
  ): Promise<RoundResult> {
    const primaryPart = parts[0] as ShardPart;
    if (parts.length === 1 && !needsDecideStep(transaction, identity))
      return this.runInOneStep(transaction, primaryPart, identity, timeoutMs);
    const attempt = (remainingMs: number) =>
      this.trackForClose(this.attempt(transaction, primaryPart, parts.slice(1), identity, turns, remainingMs));
    if (turns.isNeeded) return this.trackForClose(this.attemptInTurn(transaction, identity, turns, timeoutMs, attempt));
    if (identity === undefined || !transaction.execution.mayBeRepeatedRequest || parts.length === 1)
      return attempt(timeoutMs);
    const deadline = new CallDeadline(this.deps.clock, timeoutMs);
    return this.fetchRecordedOutcome(transaction, identity, timeoutMs).then(
      (outcome) => outcome ?? attempt(deadline.remainingMs()),
    );
  }

  private async runInOneStep(
    transaction: RefusableTransaction,
    primaryPart: ShardPart,
    identity: RequestIdentity | undefined,
    timeoutMs: number,
  ): Promise<RoundResult> {
    const { primaryKey, maxJsonBytes = 0, commit = this.deps.submit, execution, batchMember } = transaction;
    const deadline = new CallDeadline(this.deps.clock, timeoutMs);
    const step = { kind: StepKind.Transact, ...primaryPart, ...transaction.digests, maxJsonBytes };
    const operation = stepOperation(primaryKey, step, identity ?? this.identityFor(primaryPart));
    if (batchMember !== undefined && !(await batchMember.waitForCommitTurn())) return 'outOfOrder';
    const response = await execution.sendCommitStep(
      commit,
      operation,
      deadline.remainingMs(),
      batchMember?.predecessor,
    );
    if (response === undefined) return 'outOfOrder';
    // Aborted means that a split has put the keys into different shards.
    return response.status === TransactionStatus.Aborted ? undefined : response;
  }

  /**
   * Makes the attempt if the transaction gets its turn. A client resends a slow request, so a copy may have committed
   * meanwhile. Its outcome is returned without an attempt, which would only delay the others.
   */
  private async attemptInTurn(
    transaction: RefusableTransaction,
    identity: RequestIdentity | undefined,
    turns: TransactionTurns,
    timeoutMs: number,
    attempt: (timeoutMs: number) => Promise<RoundResult>,
  ): Promise<RoundResult> {
    const { clock } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    try {
      const [turn, recordedOutcome] = await Promise.allSettled([
        turns.acquire(timeoutMs, transaction.execution.preparationScope),
        identity && this.fetchRecordedOutcome(transaction, identity, timeoutMs),
      ]);
      if (recordedOutcome.status === 'fulfilled' && recordedOutcome.value !== undefined) return recordedOutcome.value;
      const remainingMs = deadlineMs - clock.nowMs();
      if (turn.status === 'rejected' && !isRingraftError(turn.reason, 'TIMEOUT')) throw asNotHappened(turn.reason);
      return turn.status === 'fulfilled' && turn.value && remainingMs > 0 ? await attempt(remainingMs) : undefined;
    } finally {
      void this.trackForClose(turns.release());
    }
  }

  /** Returns the recorded outcome of a request, if it has one. The step itself never decides anything. */
  private async fetchRecordedOutcome(
    transaction: RefusableTransaction,
    identity: RequestIdentity,
    timeoutMs: number,
  ): Promise<TransactionStepResponse | undefined> {
    const { primaryKey, execution } = transaction;
    const step = {
      ...this.decideStepFor(identity),
      comparisons: [{ ...alwaysFalseComparison(primaryKey), isNeeded: true }],
    };
    const response = decodeStepResponse(
      await this.deps.submit(
        stepOperation(primaryKey, step, this.identityFor(transaction)),
        timeoutMs,
        execution.preparationScope,
      ),
    );
    execution.recordResponse(response);
    return response.status === TransactionStatus.Aborted || response.status === TransactionStatus.Outdated
      ? undefined
      : response;
  }

  private decideStepFor({ clientId, sequence }: RequestIdentity): Partial<TransactionStep> {
    const attempt = Buffer.from(this.deps.newIdentity(), 'latin1');
    return { kind: StepKind.Decide, attempt, requestClient: clientId, requestSequence: sequence };
  }

  /** Makes the client's `close` wait for work that holds or releases locks. */
  private trackForClose<T>(work: Promise<T>): Promise<T> {
    const holder = { slot: -1, work };
    const remove = (): void => this.lockHolders.remove(holder);
    this.lockHolders.add(holder);
    work.then(remove, remove);
    return work;
  }

  private identityFor(part: ShardPart): RequestIdentity | undefined {
    return returnsValues(part) ? this.newRequestIdentity() : undefined;
  }

  private newRequestIdentity(): RequestIdentity {
    return { clientId: Buffer.from(this.deps.newIdentity(), 'latin1'), sequence: 1 };
  }

  /** Runs one two-phase commit. */
  private async attempt(
    transaction: RefusableTransaction,
    primaryPart: ShardPart,
    otherParts: readonly ShardPart[],
    identity: RequestIdentity | undefined,
    turns: TransactionTurns,
    timeoutMs: number,
  ): Promise<RoundResult> {
    const { primaryKey, maxJsonBytes = 0, thenRefusals = [], elseRefusals = [], receipt } = transaction;
    const { clock, submit } = this.deps;
    const { commit = submit, execution, batchMember } = transaction;
    execution.scope.throwIfCancelled();
    const attempt = Buffer.from(this.deps.newIdentity(), 'latin1');
    const keys = flatMapLists(otherParts, distinctKeysOf);
    const deadline = new CallDeadline(clock, timeoutMs);
    let branch: Branch = Branch.None;
    this.gateReleases.onPrepare(keys);
    try {
      const prepared = await prepareAll(otherParts, (part) => {
        const { comparisons, thenDo, elseDo } = part;
        const step = { kind: StepKind.Prepare, attempt, home: primaryKey, comparisons, thenDo, elseDo };
        return execution.sendPrepareStep(
          submit,
          stepOperation(anyKeyOf(part), step, this.identityFor(part)),
          timeoutMs,
        );
      });
      if (prepared === 'outdated') {
        // With a receipt this ends the call, although the key may have been changed by a copy of the same request.
        return (
          (receipt && identity && (await this.fetchRecordedOutcome(transaction, identity, deadline.remainingMs()))) ??
          outdatedResponse
        );
      }
      if ('blocked' in prepared) return turns.recordLostConflict(prepared.blocked);
      if (clock.nowMs() >= deadline.deadlineMs) return undefined;
      const forwardedOutcomes =
        identity === undefined && !hasValues(prepared) ? onlyFailedOutcomes(prepared) : prepared;
      const step = {
        kind: StepKind.Decide,
        attempt,
        comparisons: primaryPart.comparisons,
        thenDo: primaryPart.thenDo,
        elseDo: primaryPart.elseDo,
        thenDigest: transaction.digests?.thenDigest ?? emptyBytes,
        elseDigest: transaction.digests?.elseDigest ?? emptyBytes,
        requestClient: identity?.clientId ?? emptyBytes,
        requestSequence: identity?.sequence ?? 0,
        notAfterMs: prepared.notAfterMs,
        othersHold: prepared.comparisonsHold,
        othersThen: withScope(
          concatLists(forwardedOutcomes.thenOutcomes, receipt ? [...thenRefusals, receipt] : thenRefusals),
          transaction,
        ),
        othersElse: withScope(concatLists(forwardedOutcomes.elseOutcomes, elseRefusals), transaction),
        keys,
        maxJsonBytes,
      };
      const operation = stepOperation(primaryKey, step, this.identityFor(primaryPart));
      if (batchMember !== undefined && !(await batchMember.waitForCommitTurn())) return 'outOfOrder';
      branch = unknownBranch;
      const response = await execution.sendCommitStep(
        commit,
        operation,
        deadline.remainingMs(),
        batchMember?.predecessor,
      );
      if (response === undefined) {
        // A copy of the step may still commit. The next attempt must wait for the abort, or it would meet these locks.
        branch = await this.abortUnlessDecided(primaryKey, attempt, deadline.remainingMs());
        return 'outOfOrder';
      }
      branch =
        response.status === TransactionStatus.Done && areBytesEqual(response.attempt, attempt)
          ? response.branch
          : Branch.None;
      if (response.status === TransactionStatus.Aborted) return turns.recordLostConflict([primaryKey]);
      return forwardedOutcomes === prepared ? response : withParticipantOutcomes(response, prepared);
    } finally {
      void this.trackForClose(this.endAttempt(primaryKey, attempt, keys, branch));
    }
  }

  private async endAttempt(
    primaryKey: KeyName,
    attempt: Buffer,
    keys: readonly KeyName[],
    branch: Branch,
  ): Promise<void> {
    try {
      const decidedBranch =
        branch === unknownBranch ? await this.abortUnlessDecided(primaryKey, attempt, finishTimeoutMs) : branch;
      const releaseDelay = branch === Branch.Then ? this.gateReleases.releaseDelayFor(keys) : undefined;
      if (releaseDelay !== undefined) await releaseDelay;
      await this.sendDecisionToShards(primaryKey, attempt, keys, decidedBranch);
    } catch {
      // The shards resolve the locks themselves.
    }
  }

  /** Returns the primary shard's decision, and aborts the attempt if it is undecided. The result is final. */
  async abortUnlessDecided(primaryKey: KeyName, attempt: Buffer, timeoutMs: number): Promise<Branch> {
    const step = stepOperation(primaryKey, { kind: StepKind.Abort, attempt });
    const { status, branch } = decodeStepResponse(await this.deps.submit(step, timeoutMs));
    return status === TransactionStatus.Done ? branch : Branch.None;
  }

  /** Sends the decision to the other shards, and later lets the primary shard forget it. */
  async sendDecisionToShards(
    primaryKey: KeyName,
    attempt: Buffer,
    keys: readonly KeyName[],
    branch: Branch,
  ): Promise<void> {
    const { submit, routes } = this.deps;
    const steps = keysByShard(keys, routes).map((shardKeys) => {
      const [routingKey] = shardKeys as [KeyName];
      return submit(
        stepOperation(routingKey, { kind: StepKind.Finish, attempt, keys: shardKeys, branch }),
        finishTimeoutMs,
      );
    });
    await (steps.length === 1 ? steps[0] : Promise.all(steps));
    if (branch !== Branch.None) this.scheduleForgetStep(primaryKey, attempt);
  }

  /** Best effort: without a Forget step, the primary shard checks with the other shards itself. */
  private scheduleForgetStep(primaryKey: KeyName, attempt: Buffer): void {
    const { clock, routes } = this.deps;
    const shard = routes.routeAt(ringHash(primaryKey.key)).id;
    const existing = this.finishedByShard.get(shard);
    if (existing === undefined) {
      const entry: FinishedAttempts = {
        primaryKey,
        attempts: [attempt],
        timer: clock.after(forgetAfterMs, () => this.sendForgetStep(shard)),
      };
      this.finishedByShard.set(shard, entry);
    } else if (existing.attempts.push(attempt) >= forgetBatchSize) this.sendForgetStep(shard);
  }

  private sendForgetStep(shard: ShardId): void {
    const { primaryKey, attempts, timer } = this.finishedByShard.get(shard) as FinishedAttempts;
    timer.cancel();
    this.finishedByShard.delete(shard);
    this.deps.submit(stepOperation(primaryKey, { kind: StepKind.Forget, attempts }), finishTimeoutMs).catch(() => {});
  }
}

/**
 * Whether a single-shard transaction must run as a Decide step instead of a Transact step. A Transact step carries no
 * refusals, receipt or scope, and its outcome is always recorded under the request id, even if it is only that a required
 * (`isNeeded`) comparison is outdated.
 */
function needsDecideStep(transaction: RefusableTransaction, identity: RequestIdentity | undefined): boolean {
  const { comparisons, thenRefusals = [], elseRefusals = [] } = transaction;
  if (thenRefusals.length + elseRefusals.length > 0 || transaction.receipt !== undefined) return true;
  return identity !== undefined && (transaction.scope !== undefined || comparisons.some(({ isNeeded }) => isNeeded));
}

const outdatedResponse: TransactionStepResponse = {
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
const unknownBranch = -1 as Branch;
