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
import { type Clock, type Logger, mapKey, messageOf } from '../../../base/index.js';
import { Branch, type KeyLock, StepKind } from '../../../protocol/wire/index.js';
import type { KnownDecision, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { LocalMap } from '../map/local-map.js';
import { proposeStep } from './own-steps.js';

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
  finish(decision: KnownDecision): Promise<void>;
};

export type LockResolverParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: Pick<StateMachine, 'transactionsIn'>;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  /** Returns undefined until the node's client is connected. */
  readonly client: () => TransactionClient | undefined;
};

const checkIntervalMs = 100;
/** The age at which a lock counts as abandoned. A live coordinator needs only a few milliseconds. */
const maxLockMs = 500;
/**
 * The age at which a decision made here is pushed to the other shards. A live coordinator confirms it within about a
 * second.
 */
const maxDecisionMs = 3000;

type Answer = (isKnown: boolean) => void;

/** Whether the lock may hide a committed write that its shard has not applied yet. */
export const mayHide = (lock: KeyLock | undefined): lock is KeyLock =>
  lock !== undefined && (lock.thenPlan !== null || lock.elsePlan !== null);

export class LockResolver {
  /**
   * The queries to primary shards in flight, by shard and attempt. Callers that arrive during a query wait for the next
   * one.
   */
  private readonly asking = new Map<string, Answer[]>();
  /** When each remaining lock and decision was first seen, by shard and attempt. */
  private seen = new Map<string, number>();
  private readonly underWay = new Set<string>();
  private dueMs = 0;
  readonly counters = { locksSettled: 0, transactionsFinished: 0 };

  constructor(private readonly parts: LockResolverParts) {}

  /**
   * Calls back once every decision made for these locks before this call is applied here, or with false if that could
   * not be determined. A key that is still locked was undecided at the time of the call.
   */
  reveal(group: Group, locks: readonly KeyLock[], done: Answer): void {
    const attempts = new Map(locks.map((lock) => [mapKey(lock.attempt), lock]));
    let open = attempts.size;
    let isAllKnown = true;
    if (open === 0) done(true);
    for (const [attempt, lock] of attempts) {
      this.ask(group, attempt, lock, (isKnown) => {
        isAllKnown &&= isKnown;
        if (--open === 0) done(isAllKnown);
      });
    }
  }

  private ask(group: Group, attempt: string, lock: KeyLock, answer: Answer): void {
    const name = `${group.shardId} ${attempt}`;
    const waiting = this.asking.get(name);
    if (waiting !== undefined) {
      waiting.push(answer);
      return;
    }
    const next: Answer[] = [];
    this.asking.set(name, next);
    void this.queryPrimary(group, lock).then((isKnown) => {
      this.asking.delete(name);
      this.parts.groups.guard(() => {
        answer(isKnown);
        for (const later of next) this.ask(group, attempt, lock, later);
      });
      // The callbacks ran outside a turn, so a turn is needed to send their output.
      this.parts.groups.schedule();
    });
  }

  private async queryPrimary(group: Group, lock: KeyLock): Promise<boolean> {
    try {
      const branch = await this.parts.client()?.decisionFor(lock);
      if (branch === undefined) return false;
      return branch === Branch.None || (await this.finish(group, lock, branch));
    } catch {
      return false;
    }
  }

  /** Applies the decision to this shard. Resolves with whether it was applied. */
  private async finish(group: Group, { attempt }: KeyLock, branch: Branch): Promise<boolean> {
    const keys = this.parts.store.transactionsIn(group.shardId).keysLockedBy(attempt);
    const [first] = keys;
    if (first === undefined) return true;
    return proposeStep(this.parts, group, first, { kind: StepKind.Finish, attempt, keys, branch });
  }

  /** Resolves the locks and decisions that a coordinator has abandoned. */
  check(nowMs: number): void {
    const { groups, store } = this.parts;
    if (nowMs < this.dueMs || groups.isParting) return;
    this.dueMs = nowMs + checkIntervalMs;
    const seen = new Map<string, number>();
    const isOld = (group: Group, attempt: Buffer, maxMs: number): boolean => {
      const name = `${group.shardId} ${mapKey(attempt)}`;
      const sinceMs = this.seen.get(name) ?? nowMs;
      seen.set(name, sinceMs);
      return nowMs - sinceMs >= maxMs;
    };
    for (const group of groups) {
      if (!group.raft.isLeader || group.installing) continue;
      const table = store.transactionsIn(group.shardId);
      if (table.isEmpty) continue;
      for (const { lock } of table.locks) if (isOld(group, lock.attempt, maxLockMs)) this.settle(group, lock);
      for (const known of table.decisions)
        if (isOld(group, known.attempt, maxDecisionMs)) this.finishOthers(group, known);
    }
    this.seen = seen;
  }

  private settle(group: Group, lock: KeyLock): void {
    this.once(group, lock.attempt, async (client) => {
      const branch = await client.settle(lock);
      if (await this.finish(group, lock, branch)) this.counters.locksSettled++;
    });
  }

  private finishOthers(group: Group, decision: KnownDecision): void {
    this.once(group, decision.attempt, async (client) => {
      const { attempt, home } = decision;
      await client.finish(decision);
      if (await proposeStep(this.parts, group, home, { kind: StepKind.Forget, attempts: [attempt] }))
        this.counters.transactionsFinished++;
    });
  }

  /** Runs at most one task per shard and attempt. A failed one is retried at the next check. */
  private once({ shardId }: Group, attempt: Buffer, work: (client: TransactionClient) => Promise<void>): void {
    const { client, logger } = this.parts;
    const name = `${shardId} ${mapKey(attempt)}`;
    const open = client();
    if (open === undefined || this.underWay.has(name)) return;
    this.underWay.add(name);
    work(open)
      .catch((error: unknown) =>
        logger.debug({ shard: shardId, error: messageOf(error) }, 'a transaction waits for another shard'),
      )
      .finally(() => this.underWay.delete(name));
  }
}
