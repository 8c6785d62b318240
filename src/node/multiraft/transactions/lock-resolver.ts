/**
 * What a shard does about transactions over several shards that its keys take part in, while it is led here. Coordinators end what they
 * begin; this is for what somebody needs before that, and for what a coordinator has left.
 *
 * Invariants:
 * 1. A key is unlocked by what home has decided, and by nothing else.
 * 2. Whoever asks what a locked key holds is told so after home was asked, and home is asked after that.
 * 3. Time is counted here from when a lock was first seen: no clock of another node, and none that jumps, ends a transaction.
 */
import { type Clock, type Logger, mapKey, messageOf } from '../../../base/index.js';
import { Branch, type KeyLock, StepKind } from '../../../protocol/wire/index.js';
import type { KnownDecision, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { LocalMap } from '../map/local-map.js';
import { proposeStep } from './own-steps.js';

/** To the other shards of a transaction, whichever nodes lead them. All reject where a shard cannot be asked. */
export type TransactionDoor = {
  /** What home has decided for the attempt; `None`: nothing by now. */
  decisionFor(lock: KeyLock): Promise<Branch>;
  /** The same, and from here on that stands for ever. */
  settle(lock: KeyLock): Promise<Branch>;
  /** Resolves once the other shards have done their part. */
  finish(decision: KnownDecision): Promise<void>;
};

export type LockResolverParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: Pick<StateMachine, 'transactionsIn'>;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  /** Absent until there is one. */
  readonly door: () => TransactionDoor | undefined;
};

const lookEveryMs = 100;
/** A coordinator that lives needs some milliseconds. */
const maxLockMs = 500;
/** Until the others are told what was decided here. Coordinators say that they know within a second or so. */
const maxDecisionMs = 3000;

type Answer = (isKnown: boolean) => void;

/** Whether something may have been decided for the key that does not show in its shard yet. */
export const mayHide = (lock: KeyLock | undefined): lock is KeyLock =>
  lock !== undefined && (lock.thenPlan !== null || lock.elsePlan !== null);

export class LockResolver {
  /** Questions to home, by shard and attempt: those asked while one is under way wait for the next. */
  private readonly asking = new Map<string, Answer[]>();
  /** When locks and decisions that are still there were seen first, by shard and attempt. */
  private seen = new Map<string, number>();
  private readonly underWay = new Set<string>();
  private dueMs = 0;
  readonly counters = { locksSettled: 0, transactionsFinished: 0 };

  constructor(private readonly parts: LockResolverParts) {}

  /**
   * Calls back once everything shows that was decided for these keys before this call; false: nobody could say. What is locked then was
   * not decided when this was called.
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
    void this.askHome(group, lock).then((isKnown) => {
      this.asking.delete(name);
      this.parts.groups.guard(() => {
        answer(isKnown);
        for (const later of next) this.ask(group, attempt, lock, later);
      });
      // What follows from it happens outside a turn.
      this.parts.groups.schedule();
    });
  }

  private async askHome(group: Group, lock: KeyLock): Promise<boolean> {
    try {
      const branch = await this.parts.door()?.decisionFor(lock);
      if (branch === undefined) return false;
      return branch === Branch.None || (await this.finish(group, lock, branch));
    } catch {
      return false;
    }
  }

  /** Does here what was decided; whether that is done. */
  private async finish(group: Group, { attempt }: KeyLock, branch: Branch): Promise<boolean> {
    const keys = this.parts.store.transactionsIn(group.shardId).keysLockedBy(attempt);
    const [first] = keys;
    if (first === undefined) return true;
    return proposeStep(this.parts, group, first, { kind: StepKind.Finish, attempt, keys, branch });
  }

  /** Looks for what a coordinator has left. */
  check(nowMs: number): void {
    const { groups, store } = this.parts;
    if (nowMs < this.dueMs || groups.isParting) return;
    this.dueMs = nowMs + lookEveryMs;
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
    this.once(group, lock.attempt, async (door) => {
      const branch = await door.settle(lock);
      if (await this.finish(group, lock, branch)) this.counters.locksSettled++;
    });
  }

  private finishOthers(group: Group, decision: KnownDecision): void {
    this.once(group, decision.attempt, async (door) => {
      const { attempt, home } = decision;
      await door.finish(decision);
      if (await proposeStep(this.parts, group, home, { kind: StepKind.Forget, attempts: [attempt] }))
        this.counters.transactionsFinished++;
    });
  }

  /** What fails is tried again at the next look. */
  private once({ shardId }: Group, attempt: Buffer, work: (door: TransactionDoor) => Promise<void>): void {
    const { door, logger } = this.parts;
    const name = `${shardId} ${mapKey(attempt)}`;
    const open = door();
    if (open === undefined || this.underWay.has(name)) return;
    this.underWay.add(name);
    work(open)
      .catch((error: unknown) =>
        logger.debug({ shard: shardId, error: messageOf(error) }, 'a transaction waits for another shard'),
      )
      .finally(() => this.underWay.delete(name));
  }
}
