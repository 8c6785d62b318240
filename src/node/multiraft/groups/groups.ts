/**
 * The local Raft groups by shard, and the scheduling of event loop turns for them. All submodules share this object.
 *
 * Invariants:
 * 1. A turn processes only marked groups. Code that changes a group, or finds that its core has output, must mark it.
 * 2. A fatal failure is reported once. No turn runs after it, or after the node has stopped.
 */
import { type Clock, pushOrCreate, type ShardId } from '../../../base/index.js';
import type { RaftGroup } from './group.js';

export type RaftGroupsDeps = {
  readonly clock: Pick<Clock, 'defer'>;
  /** Called at most once. The node must stop immediately and send no more responses. */
  readonly onFatal: (error: unknown) => void;
};

const noGroups: readonly RaftGroup[] = [];

export class RaftGroups implements Iterable<RaftGroup> {
  private readonly groupsByShard = new Map<ShardId, RaftGroup>();
  private markedGroups: RaftGroup[] = [];
  private beforeTurnActions: (() => void)[] = [];
  private isTurnScheduled = false;
  private isEnded = false;
  /** Whether the node is shutting down. It then accepts no new operations and transfers its leaderships. */
  isShuttingDown = false;
  /** The number of turns that have begun. */
  turnCount = 0;
  /** Runs one turn. Set by `TurnLoop`. */
  onTurn: () => void = () => {};

  constructor(private readonly deps: RaftGroupsDeps) {}

  [Symbol.iterator](): Iterator<RaftGroup> {
    return this.groupsByShard.values();
  }

  get size(): number {
    return this.groupsByShard.size;
  }

  get(shardId: ShardId): RaftGroup | undefined {
    return this.groupsByShard.get(shardId);
  }

  add(group: RaftGroup): void {
    this.groupsByShard.set(group.shardId, group);
  }

  remove(group: RaftGroup): void {
    this.groupsByShard.delete(group.shardId);
  }

  /** Includes the group in the next turn, and schedules that turn. */
  markForTurn(group: RaftGroup): void {
    if (!group.isMarkedForTurn) {
      group.isMarkedForTurn = true;
      this.markedGroups = pushOrCreate(this.markedGroups, group);
    }
    this.scheduleTurn();
  }

  /** Returns the marked groups for the turn that is starting, and clears the list. */
  takeMarkedGroups(): readonly RaftGroup[] {
    const { markedGroups } = this;
    if (markedGroups.length === 0) return noGroups;
    this.markedGroups = [];
    return markedGroups;
  }

  /** Schedules a turn of the event loop, unless one is already scheduled. */
  scheduleTurn(): void {
    if (this.isTurnScheduled || this.isEnded) return;
    this.isTurnScheduled = true;
    this.deps.clock.defer(this.runTurn);
  }

  /** Schedules a turn, and calls `action` just before it. The groups that `action` marks need no further turn. */
  beforeTurn(action: () => void): void {
    this.beforeTurnActions = pushOrCreate(this.beforeTurnActions, action);
    this.scheduleTurn();
  }

  private readonly runTurn = (): void => {
    while (this.beforeTurnActions.length > 0) this.beforeTurnActions.shift()?.();
    this.isTurnScheduled = false;
    this.turnCount++;
    this.runGuarded(this.onTurn);
  };

  /** Whether the node has failed or stopped. It then sends nothing more. */
  get hasNodeEnded(): boolean {
    return this.isEnded;
  }

  /** Runs `work` unless the node has ended. An exception is fatal to the node. */
  runGuarded(work: () => void): void {
    if (this.isEnded) return;
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  /** Ends the node after a fatal error, such as a failed log write or a broken invariant. */
  fail(error: unknown): void {
    if (this.isEnded) return;
    this.isEnded = true;
    this.deps.onFatal(error);
  }

  /** Ends the node without an error. */
  end(): void {
    this.isEnded = true;
  }
}
