/**
 * Operations on one key that the pipeline sends together and in order. The head is the first unsettled one.
 *
 * Invariants:
 * 1. Only the head is sent on its own. The others are sent directly behind their predecessor, or are held.
 * 2. In a linked chain they name that predecessor, so every copy of the message takes effect in order.
 * 3. A linked chain's head is not sent while an earlier write that was given up is not fenced.
 */
import { type Chain, OperationState, type PendingOperation } from './pending-operation.js';

export class OperationChain implements Chain {
  private readonly members: PendingOperation[] = [];
  private headAt = 0;
  private abandoned: Set<PendingOperation> | undefined;
  private needsFence = false;
  /** The head that was last sent with followers. Its retries go alone, so that an outage does not multiply the load. */
  private followed: PendingOperation | undefined;
  /** The head for which a fence was last requested. */
  private fencing: PendingOperation | undefined;

  constructor(
    readonly isLinked: boolean,
    /** Fences the calls before the head, and then calls `onFenced`. If that fails, it ends the head. */
    private readonly fence: (head: PendingOperation, onFenced: () => void) => void,
  ) {}

  get head(): PendingOperation | undefined {
    return this.members[this.headAt];
  }

  add(pending: PendingOperation): void {
    pending.chain = this;
    this.members.push(pending);
  }

  awaitsFence(head: PendingOperation, resume: (head: PendingOperation) => void): boolean {
    if (!this.needsFence) return false;
    if (this.fencing === head) return true;
    this.fencing = head;
    this.fence(head, () => {
      if (this.head !== head) return;
      this.needsFence = false;
      resume(head);
    });
    return true;
  }

  takeFollowers(head: PendingOperation, maySend: (follower: PendingOperation) => boolean): PendingOperation[] {
    const followers: PendingOperation[] = [];
    if (this.followed === head) return followers;
    this.followed = head;
    if (this.isLinked) head.operation.predecessor = 0;
    for (let at = this.headAt + 1, previous = head; at < this.members.length; at++) {
      const next = this.members[at] as PendingOperation;
      if (next.state !== OperationState.BackingOff || !maySend(next)) break;
      if (this.isLinked) next.operation.predecessor = previous.operation.callSequence as number;
      followers.push(next);
      previous = next;
    }
    return followers;
  }

  onSettled(pending: PendingOperation, isAbandoned: boolean): PendingOperation | undefined {
    if (isAbandoned && this.isLinked) this.abandoned = (this.abandoned ?? new Set<PendingOperation>()).add(pending);
    if (pending !== this.head) return undefined;
    for (; this.head?.state === OperationState.Settled; this.headAt++) {
      if (this.abandoned?.has(this.head)) this.needsFence = true;
    }
    return this.head;
  }
}
