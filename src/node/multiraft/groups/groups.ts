/**
 * The replicas this node holds, by shard, and the way from whatever happens to one of them to the next turn. Every room is given this
 * one object.
 *
 * Invariants:
 * 1. A turn looks at marked groups only: who changes a group, or finds that its core has something to say, marks it.
 * 2. A failure that the node must not survive is told once. After it, and once the node has stopped, no turn follows.
 */
import type { Clock, ShardId } from '../../../base/index.js';
import type { Group } from './group.js';

export type RaftGroupsParts = {
  readonly clock: Pick<Clock, 'defer'>;
  /** Called once; the node must stop at once, without answering anything more. */
  readonly onFatal: (error: unknown) => void;
};

export class RaftGroups implements Iterable<Group> {
  private readonly byShard = new Map<ShardId, Group>();
  private marked: Group[] = [];
  private isTurnDue = false;
  private ended = false;
  /** The node is about to stop: it takes nothing new, and others are to lead. */
  isParting = false;
  /** One turn; of the turn loop. */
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

  /** Something happened to the group: it is part of the next turn. */
  mark(group: Group): void {
    if (!group.isMarked) {
      group.isMarked = true;
      this.marked.push(group);
    }
    this.schedule();
  }

  /** Those of the turn that begins. */
  takeMarked(): readonly Group[] {
    const { marked } = this;
    this.marked = [];
    return marked;
  }

  /** Makes sure that a turn follows. */
  schedule(): void {
    if (this.isTurnDue || this.ended) return;
    this.isTurnDue = true;
    this.parts.clock.defer(this.takeTurn);
  }

  private readonly takeTurn = (): void => {
    this.isTurnDue = false;
    this.guard(this.onTurn);
  };

  /** The node has failed, or has stopped: nothing leaves it any more. */
  get hasEnded(): boolean {
    return this.ended;
  }

  /** Does it, unless all is over; what it throws ends the node. */
  guard(work: () => void): void {
    if (this.ended) return;
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  /** Ends the node: a write of the log that failed, an invariant that does not hold. */
  fail(error: unknown): void {
    if (this.ended) return;
    this.ended = true;
    this.parts.onFatal(error);
  }

  /** The node has stopped in good order. */
  end(): void {
    this.ended = true;
  }
}
