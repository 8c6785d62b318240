/**
 * The local Raft groups by shard, and the scheduling of event loop turns for them. All submodules share this object.
 *
 * Invariants:
 * 1. A turn processes only marked groups. Code that changes a group, or finds that its core has output, must mark it.
 * 2. A fatal failure is reported once. No turn runs after it, or after the node has stopped.
 */
import { type Clock, type ShardId, withItem } from '../../../base/index.js';
import type { Group } from './group.js';

export type RaftGroupsParts = {
  readonly clock: Pick<Clock, 'defer'>;
  /** Called at most once. The node must stop immediately and send no more responses. */
  readonly onFatal: (error: unknown) => void;
};

const noGroups: readonly Group[] = [];

export class RaftGroups implements Iterable<Group> {
  private readonly byShard = new Map<ShardId, Group>();
  private marked: Group[] = [];
  private actions: (() => void)[] = [];
  private isTurnDue = false;
  private ended = false;
  /** Whether the node is shutting down. It then accepts no new operations and transfers its leaderships. */
  isParting = false;
  /** Runs one turn. Set by `TurnLoop`. */
  onTurn: () => void = () => {};

  constructor(private readonly parts: RaftGroupsParts) {}

  [Symbol.iterator](): Iterator<Group> {
    return this.byShard.values();
  }

  get size(): number {
    return this.byShard.size;
  }

  get(shardId: ShardId): Group | undefined {
    return this.byShard.get(shardId);
  }

  add(group: Group): void {
    this.byShard.set(group.shardId, group);
  }

  remove(group: Group): void {
    this.byShard.delete(group.shardId);
  }

  /** Includes the group in the next turn, and schedules that turn. */
  mark(group: Group): void {
    if (!group.isMarked) {
      group.isMarked = true;
      this.marked = withItem(this.marked, group);
    }
    this.schedule();
  }

  /** Returns the marked groups for the turn that is starting, and clears the list. */
  takeMarked(): readonly Group[] {
    const { marked } = this;
    if (marked.length === 0) return noGroups;
    this.marked = [];
    return marked;
  }

  /** Schedules a turn of the event loop, unless one is already scheduled. */
  schedule(): void {
    if (this.isTurnDue || this.ended) return;
    this.isTurnDue = true;
    this.parts.clock.defer(this.takeTurn);
  }

  /** Schedules a turn, and calls `action` just before it. The groups that `action` marks need no further turn. */
  beforeTurn(action: () => void): void {
    this.actions = withItem(this.actions, action);
    this.schedule();
  }

  private readonly takeTurn = (): void => {
    while (this.actions.length > 0) this.actions.shift()?.();
    this.isTurnDue = false;
    this.guard(this.onTurn);
  };

  /** Whether the node has failed or stopped. It then sends nothing more. */
  get hasEnded(): boolean {
    return this.ended;
  }

  /** Runs `work` unless the node has ended. An exception is fatal to the node. */
  guard(work: () => void): void {
    if (this.ended) return;
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  /** Ends the node after a fatal error, such as a failed log write or a broken invariant. */
  fail(error: unknown): void {
    if (this.ended) return;
    this.ended = true;
    this.parts.onFatal(error);
  }

  /** Ends the node without an error. */
  end(): void {
    this.ended = true;
  }
}
