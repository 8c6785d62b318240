/**
 * The transaction coordinator. It makes one attempt at a time: in one step within a shard, and otherwise by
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
  type Clock,
  emptyBytes,
  flatMapLists,
  isRingraftError,
  RingraftError,
  type ShardId,
  type Timer,
} from '../../base/index.js';
import { CallDeadline, InFlightList, type InFlightListItem } from '../../protocol/calls/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import {
  Branch,
  type KeyName,
  StepKind,
  TransactionStatus,
  type TransactionStepResponse,
} from '../../protocol/wire/index.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import { ContentionQueues, lockedKeyNames } from './contention.js';
import { notStartedError, type TransactionExecution } from './execution.js';
import { GateReleases } from './gate-releases.js';
import {
  addParticipantOutcomes,
  asNotHappened,
  decideStepOf,
  hasValues,
  onlyFailedOutcomes,
  prepareAll,
} from './prepare-phase.js';
import { type RefusableTransaction, recordedRefusal } from './recorded-refusals.js';
import type { LookUpRecord } from './request-record.js';
import { StepWindow } from './step-window.js';
import {
  addIdentity,
  anyKeyOf,
  type DecideStep,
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
import { lostVerdict, outOfOrderVerdict, type Verdict } from './verdict.js';

/**
 * Forget steps, which let the primary shard discard its decisions, are batched because each takes an entry in that
 * shard's log.
 */
const forgetAfterMs = 1000;
const forgetBatchSize = 32;

export type CoordinatorDeps = {
  readonly clock: Clock;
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

/** What the attempts of one plan have learned about their competitors. */
export type Contention = {
  readonly turns: TransactionTurns;
  hasLost: boolean;
  /** Set while the transaction is at the head of a queue (contention.ts). It must be called after the last attempt. */
  leaveQueue: (() => void) | undefined;
};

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

  newContention(): Contention {
    return { turns: new TransactionTurns(this.deps), hasLost: false, leaveQueue: undefined };
  }

  /** Makes one attempt as soon as it may start. Under `identity`, any client may repeat the transaction. */
  async attempt(
    transaction: RefusableTransaction,
    identity: RequestIdentity | undefined,
    contention: Contention,
    deadlineMs: number,
  ): Promise<Verdict> {
    const { clock, routes } = this.deps;
    const { primaryKey, execution, batchMember } = transaction;
    const { turns } = contention;
    let parts = partsByShard(transaction, routes);
    const isContended =
      contention.leaveQueue !== undefined || turns.isNeeded || this.contentionQueues.isContended(parts);
    if (batchMember !== undefined) {
      const primary = shardOf(routes, primaryKey);
      await batchMember.beginAttempt({ primary, lockedKeys: lockedKeyNames(parts), isContended });
    }
    if (contention.leaveQueue === undefined && isContended) {
      contention.leaveQueue = await this.contentionQueues.enter(parts, execution, deadlineMs - clock.nowMs());
      if (contention.leaveQueue === undefined) throw keysLockedError();
      parts = partsByShard(transaction, routes);
    }
    const timeoutMs = deadlineMs - clock.nowMs();
    const shards = parts.map(({ shard }) => shard);
    const start = (remainingMs: number) => this.startAttempt(transaction, parts, identity, turns, remainingMs);
    let verdict: Verdict | 'late';
    try {
      verdict = timeoutMs > 0 ? await this.stepWindow.runWhenCapacity(shards, execution, timeoutMs, start) : 'late';
    } catch (error) {
      if (identity === undefined || !isRingraftError(error, 'TOO_LARGE')) throw error;
      // Limits change and values grow, so the same request may have succeeded before. If not, this is its outcome.
      const lookUp = this.recordLookUp(execution, true, deadlineMs);
      const response = await lookUp(primaryKey, identity, recordedRefusal(0, error));
      verdict = response === undefined ? lostVerdict : execution.recordResponse(response);
    }
    batchMember?.endAttempt();
    if (verdict === 'late') throw contention.hasLost || isContended ? keysLockedError() : notStartedError();
    contention.hasLost ||= verdict.type === 'lost';
    return verdict;
  }

  private startAttempt(
    transaction: RefusableTransaction,
    parts: readonly ShardPart[],
    identity: RequestIdentity | undefined,
    turns: TransactionTurns,
    timeoutMs: number,
  ): Promise<Verdict> {
    const primaryPart = parts[0] as ShardPart;
    if (parts.length === 1 && !needsDecideStep(transaction, identity))
      return this.commitInOneStep(transaction, primaryPart, identity, timeoutMs);
    const commit = (remainingMs: number) =>
      this.trackForClose(
        this.commitInTwoPhases(transaction, primaryPart, parts.slice(1), identity, turns, remainingMs),
      );
    if (turns.isNeeded) return this.trackForClose(this.commitInTurn(transaction, identity, turns, timeoutMs, commit));
    if (identity === undefined || !transaction.execution.mayBeRepeatedRequest || parts.length === 1)
      return commit(timeoutMs);
    const deadline = new CallDeadline(this.deps.clock, timeoutMs);
    return this.recordedVerdictOf(transaction, identity, deadline.deadlineMs).then(
      (verdict) => verdict ?? commit(deadline.remainingMs()),
    );
  }

  private async commitInOneStep(
    transaction: RefusableTransaction,
    primaryPart: ShardPart,
    identity: RequestIdentity | undefined,
    timeoutMs: number,
  ): Promise<Verdict> {
    const {
      primaryKey,
      maxJsonBytes = 0,
      keyScope = emptyBytes,
      commit = this.deps.submit,
      execution,
      batchMember,
    } = transaction;
    const deadline = new CallDeadline(this.deps.clock, timeoutMs);
    const step = { kind: StepKind.Transact, ...primaryPart, ...transaction.digests, maxJsonBytes, keyScope };
    const operation = stepOperation(primaryKey, step, identity ?? this.identityFor(primaryPart));
    if (batchMember !== undefined && !(await batchMember.waitForCommitTurn())) return outOfOrderVerdict;
    return execution.sendCommitStep(commit, operation, deadline.remainingMs(), batchMember?.predecessor);
  }

  /**
   * Commits if the transaction gets its turn. A client resends a slow request, so a copy may have committed meanwhile.
   * Its outcome is returned without an attempt, which would only delay the others.
   */
  private async commitInTurn(
    transaction: RefusableTransaction,
    identity: RequestIdentity | undefined,
    turns: TransactionTurns,
    timeoutMs: number,
    commit: (timeoutMs: number) => Promise<Verdict>,
  ): Promise<Verdict> {
    const { clock } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    try {
      const [turn, recorded] = await Promise.allSettled([
        turns.acquire(timeoutMs, transaction.execution.preparationScope),
        identity && this.recordedVerdictOf(transaction, identity, deadlineMs),
      ]);
      if (recorded.status === 'fulfilled' && recorded.value !== undefined) return recorded.value;
      const remainingMs = deadlineMs - clock.nowMs();
      if (turn.status === 'rejected' && !isRingraftError(turn.reason, 'TIMEOUT')) throw asNotHappened(turn.reason);
      return turn.status === 'fulfilled' && turn.value && remainingMs > 0 ? await commit(remainingMs) : lostVerdict;
    } finally {
      void this.trackForClose(turns.release());
    }
  }

  /** The verdict of an earlier attempt of the request, if the primary shard has recorded one. */
  private async recordedVerdictOf(
    transaction: RefusableTransaction,
    identity: RequestIdentity,
    deadlineMs: number,
  ): Promise<Verdict | undefined> {
    const { primaryKey, execution } = transaction;
    const response = await this.recordLookUp(execution, returnsValues(transaction), deadlineMs)(primaryKey, identity);
    return response && execution.recordResponse(response);
  }

  /** A look-up is a Decide step without keys. Unless it has an outcome to record, its deadline has passed. */
  recordLookUp(execution: TransactionExecution, mayReturnValues: boolean, deadlineMs: number): LookUpRecord {
    const { clock, submit, newIdentity } = this.deps;
    return async (key, identity, outcome) => {
      const step: DecideStep = {
        kind: StepKind.Decide,
        attempt: Buffer.from(newIdentity(), 'latin1'),
        ...(outcome && { notAfterMs: Number.MAX_SAFE_INTEGER, othersHold: true, othersThen: [outcome] }),
      };
      addIdentity(step, identity);
      const operation = stepOperation(key, step, mayReturnValues ? this.newRequestIdentity() : undefined);
      const timeoutMs = Math.max(1, deadlineMs - clock.nowMs());
      const response = decodeStepResponse(await submit(operation, timeoutMs, execution.preparationScope));
      return response.status === TransactionStatus.Aborted ? undefined : response;
    };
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

  private async commitInTwoPhases(
    transaction: RefusableTransaction,
    primaryPart: ShardPart,
    otherParts: readonly ShardPart[],
    identity: RequestIdentity | undefined,
    turns: TransactionTurns,
    timeoutMs: number,
  ): Promise<Verdict> {
    const { primaryKey, receipt } = transaction;
    const { clock, submit } = this.deps;
    const { commit = submit, execution, batchMember } = transaction;
    execution.scope.throwIfCancelled();
    const attempt = Buffer.from(this.deps.newIdentity(), 'latin1');
    const keys = flatMapLists(otherParts, distinctKeysOf);
    const deadline = new CallDeadline(clock, timeoutMs);
    /** Undefined while a Decide step has been sent and its result is not known. */
    let branch: Branch | undefined = Branch.None;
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
        const recorded =
          receipt && identity && (await this.recordedVerdictOf(transaction, identity, deadline.deadlineMs));
        return recorded ?? outdatedVerdict;
      }
      if ('blocked' in prepared) {
        turns.recordLostConflict(prepared.blocked);
        return lostVerdict;
      }
      if (clock.nowMs() >= deadline.deadlineMs) return lostVerdict;
      const forwardedOutcomes =
        identity === undefined && !hasValues(prepared) ? onlyFailedOutcomes(prepared) : prepared;
      const step = decideStepOf(transaction, primaryPart, { attempt, keys }, prepared, forwardedOutcomes);
      addIdentity(step, identity);
      const operation = stepOperation(primaryKey, step, this.identityFor(primaryPart));
      if (batchMember !== undefined && !(await batchMember.waitForCommitTurn())) return outOfOrderVerdict;
      branch = undefined;
      const verdict = await execution.sendCommitStep(
        commit,
        operation,
        deadline.remainingMs(),
        batchMember?.predecessor,
      );
      if (verdict.type === 'outOfOrder') {
        // A copy of the step may still commit. The next attempt must wait for the abort, or it would meet these locks.
        branch = await this.abortUnlessDecided(primaryKey, attempt, deadline.remainingMs());
        return verdict;
      }
      branch = Branch.None;
      if (verdict.type === 'lost') turns.recordLostConflict([primaryKey]);
      if (verdict.type !== 'decided') return verdict;
      const { response } = verdict;
      if (response.status === TransactionStatus.Done && areBytesEqual(response.attempt, attempt))
        branch = response.branch;
      if (forwardedOutcomes !== prepared) addParticipantOutcomes(response, prepared);
      return verdict;
    } finally {
      void this.trackForClose(this.endAttempt(primaryKey, attempt, keys, branch));
    }
  }

  private async endAttempt(
    primaryKey: KeyName,
    attempt: Buffer,
    keys: readonly KeyName[],
    branch: Branch | undefined,
  ): Promise<void> {
    try {
      const decidedBranch = branch ?? (await this.abortUnlessDecided(primaryKey, attempt, finishTimeoutMs));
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
const outdatedVerdict: Verdict = { type: 'outdated', response: outdatedResponse };
