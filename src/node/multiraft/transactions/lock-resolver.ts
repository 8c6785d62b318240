/**
 * The participant side of two-phase commit: resolves the locks of cross-shard transactions in the shards led here.
 * Coordinators normally finish their own transactions. The resolver acts when a reader needs the outcome sooner, or
 * when a coordinator has died.
 *
 * Invariants:
 * 1. A key is unlocked only by the decision of the transaction's primary shard (`home`).
 * 2. A read of a locked key is answered only after a query to the primary shard that began after the read arrived.
 * 3. Timeouts run on the local monotonic clock from when a lock was first seen. Neither another node's clock nor a
 *    clock jump ends a transaction.
 */
import { bytesToMapKey, messageOf } from '../../../base/index.js';
import {
  Branch,
  CommandKind,
  encodeTransactionStep,
  internalCommand,
  type KeyLock,
  type KeyName,
  StepKind,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import type { AttemptDecision } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { proposeInternal } from '../groups/internal-proposals.js';

/**
 * A client for the other shards of a transaction, on whichever nodes lead them. Each method rejects if a shard is
 * unreachable.
 */
export type TransactionClient = {
  /** The primary shard's decision for the attempt, or `None` if it is undecided so far. */
  decisionFor(lock: KeyLock): Promise<Branch>;
  /** Like `decisionFor`, but the result is final: an undecided attempt can never commit afterwards. */
  settle(lock: KeyLock): Promise<Branch>;
  /** Resolves once the other shards have applied the decision. */
  finish(decision: AttemptDecision): Promise<void>;
};

export type LockResolverDeps = HostContext & {
  /** Returns undefined until the node's router is connected. */
  readonly client: () => TransactionClient | undefined;
};

const checkIntervalMs = 100;
/** The age at which a lock counts as abandoned. A live coordinator needs only a few milliseconds. */
const maxLockAgeMs = 500;
/**
 * The age at which a decision made here is pushed to the other shards. A live coordinator confirms it within about a
 * second.
 */
const maxDecisionAgeMs = 3000;

type OnLockResolved = (isOutcomeKnown: boolean) => void;

/** Whether the lock may hide a committed write that its shard has not applied yet. */
export const mayHideWrite = (lock: KeyLock | undefined): lock is KeyLock =>
  lock !== undefined && (lock.thenPlan !== null || lock.elsePlan !== null);

export class LockResolver {
  /**
   * The queries to primary shards in flight, by shard and attempt. Callers that arrive during a query wait for the next
   * one.
   */
  private readonly inflightQueries = new Map<string, OnLockResolved[]>();
  /** When each remaining lock and decision was first seen, by shard and attempt. */
  private firstSeenMs = new Map<string, number>();
  private readonly runningTasks = new Set<string>();
  private dueMs = 0;
  readonly counters = { locksSettled: 0, transactionsFinished: 0 };

  constructor(private readonly deps: LockResolverDeps) {}

  /**
   * Calls back once every decision made for these locks before this call is applied here, or with false if that could
   * not be determined. A key that is still locked was undecided at the time of the call.
   */
  resolveOutcomes(group: RaftGroup, locks: readonly KeyLock[], done: OnLockResolved): void {
    const attempts = new Map(locks.map((lock) => [bytesToMapKey(lock.attempt), lock]));
    let pendingQueries = attempts.size;
    let isAllKnown = true;
    if (pendingQueries === 0) done(true);
    for (const [attempt, lock] of attempts) {
      this.enqueueQuery(group, attempt, lock, (isOutcomeKnown) => {
        isAllKnown &&= isOutcomeKnown;
        if (--pendingQueries === 0) done(isAllKnown);
      });
    }
  }

  private enqueueQuery(group: RaftGroup, attempt: string, lock: KeyLock, onResolved: OnLockResolved): void {
    const attemptKey = `${group.shardId} ${attempt}`;
    const waiters = this.inflightQueries.get(attemptKey);
    if (waiters !== undefined) {
      waiters.push(onResolved);
      return;
    }
    const nextWaiters: OnLockResolved[] = [];
    this.inflightQueries.set(attemptKey, nextWaiters);
    void this.queryPrimary(group, lock).then((isOutcomeKnown) => {
      this.inflightQueries.delete(attemptKey);
      this.deps.groups.runGuarded(() => {
        onResolved(isOutcomeKnown);
        for (const waiter of nextWaiters) this.enqueueQuery(group, attempt, lock, waiter);
      });
      // The callbacks ran outside a turn, so a turn is needed to send their output.
      this.deps.groups.scheduleTurn();
    });
  }

  private async queryPrimary(group: RaftGroup, lock: KeyLock): Promise<boolean> {
    try {
      const branch = await this.deps.client()?.decisionFor(lock);
      if (branch === undefined) return false;
      return branch === Branch.None || (await this.applyDecisionLocally(group, lock, branch));
    } catch {
      return false;
    }
  }

  /** Applies the decision to this shard. Resolves with whether it was applied. */
  private async applyDecisionLocally(group: RaftGroup, { attempt }: KeyLock, branch: Branch): Promise<boolean> {
    const keys = this.deps.store.transactionsIn(group.shardId).keysLockedBy(attempt);
    const [firstKey] = keys;
    if (firstKey === undefined) return true;
    return proposeStep(this.deps, group, firstKey, { kind: StepKind.Finish, attempt, keys, branch });
  }

  /** Resolves the locks and decisions that a coordinator has abandoned. */
  onTick(nowMs: number): void {
    const { groups, store } = this.deps;
    if (nowMs < this.dueMs || groups.isShuttingDown) return;
    this.dueMs = nowMs + checkIntervalMs;
    const firstSeenMs = new Map<string, number>();
    const isOlderThan = (group: RaftGroup, attempt: Buffer, maxMs: number): boolean => {
      const attemptKey = `${group.shardId} ${bytesToMapKey(attempt)}`;
      const sinceMs = this.firstSeenMs.get(attemptKey) ?? nowMs;
      firstSeenMs.set(attemptKey, sinceMs);
      return nowMs - sinceMs >= maxMs;
    };
    for (const group of groups) {
      if (!group.raft.isLeader || group.isInstallingSnapshot) continue;
      const table = store.transactionsIn(group.shardId);
      if (table.isEmpty) continue;
      for (const { lock } of table.locks)
        if (isOlderThan(group, lock.attempt, maxLockAgeMs)) this.resolveAbandonedLock(group, lock);
      for (const decision of table.decisions)
        if (isOlderThan(group, decision.attempt, maxDecisionAgeMs)) this.finishOtherShards(group, decision);
    }
    this.firstSeenMs = firstSeenMs;
  }

  private resolveAbandonedLock(group: RaftGroup, lock: KeyLock): void {
    this.runUnlessInFlight(group, lock.attempt, async (client) => {
      const branch = await client.settle(lock);
      if (await this.applyDecisionLocally(group, lock, branch)) this.counters.locksSettled++;
    });
  }

  private finishOtherShards(group: RaftGroup, decision: AttemptDecision): void {
    this.runUnlessInFlight(group, decision.attempt, async (client) => {
      const { attempt, home } = decision;
      await client.finish(decision);
      if (await proposeStep(this.deps, group, home, { kind: StepKind.Forget, attempts: [attempt] }))
        this.counters.transactionsFinished++;
    });
  }

  /** Runs at most one task per shard and attempt. A failed one is retried at the next check. */
  private runUnlessInFlight(
    { shardId }: RaftGroup,
    attempt: Buffer,
    task: (client: TransactionClient) => Promise<void>,
  ): void {
    const { client, logger } = this.deps;
    const attemptKey = `${shardId} ${bytesToMapKey(attempt)}`;
    const transactionClient = client();
    if (transactionClient === undefined || this.runningTasks.has(attemptKey)) return;
    this.runningTasks.add(attemptKey);
    task(transactionClient)
      .catch((error: unknown) =>
        logger.debug({ shard: shardId, error: messageOf(error) }, 'a transaction waits for another shard'),
      )
      .finally(() => this.runningTasks.delete(attemptKey));
  }
}

/**
 * Proposes the transaction steps that a shard's leader takes on its own. Resolves with true if the step was applied
 * here. With false its outcome is unknown, and it may be proposed again. `shardKey` is any key of the shard.
 */
function proposeStep(
  deps: HostContext,
  group: RaftGroup,
  shardKey: KeyName,
  step: Partial<TransactionStep>,
): Promise<boolean> {
  const command = internalCommand(CommandKind.Transaction, shardKey.bucketId, shardKey.key, {
    value: encodeTransactionStep(step),
  });
  const position = group.isRemoved ? undefined : proposeInternal(deps, group, [command]);
  if (position === undefined) return Promise.resolve(false);
  return new Promise((resolve) => {
    const onOutcome = (outcome: string): void => resolve(outcome === 'applied');
    group.proposals.push({ ...position, operations: [], onOutcome });
    deps.groups.markForTurn(group);
  });
}
