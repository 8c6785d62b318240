/**
 * Operations on one key that the pipeline sends together and in order. The head is the first unsettled one.
 *
 * Invariants:
 * 1. Only the head is sent on its own. The others are sent directly behind their predecessor, or are held.
 * 2. In a linked chain they name that predecessor, so every copy of the message takes effect in order.
 * 3. A linked chain's head is not sent while an earlier write that was given up is not fenced.
 */
import { OperationState, type PendingOperation, type PipelineChain } from './pending-operation.js';

export class OperationChain implements PipelineChain {
  private readonly members: PendingOperation[] = [];
  private headIndex = 0;
  private abandonedMembers: Set<PendingOperation> | undefined;
  private needsFence = false;
  /** The head that was last sent with followers. Its retries go alone, so that an outage does not multiply the load. */
  private lastHeadWithSuccessors: PendingOperation | undefined;
  /** The head for which a fence was last requested. */
  private fencedHead: PendingOperation | undefined;

  constructor(
    readonly isLinked: boolean,
    /** Fences the calls before the head, and then calls `onFenced`. If that fails, it ends the head. */
    private readonly fence: (head: PendingOperation, onFenced: () => void) => void,
  ) {}

  get head(): PendingOperation | undefined {
    return this.members[this.headIndex];
  }

  add(pending: PendingOperation): void {
    pending.chain = this;
    this.members.push(pending);
  }

  awaitsFence(head: PendingOperation, resume: (head: PendingOperation) => void): boolean {
    if (!this.needsFence) return false;
    if (this.fencedHead === head) return true;
    this.fencedHead = head;
    this.fence(head, () => {
      if (this.head !== head) return;
      this.needsFence = false;
      resume(head);
    });
    return true;
  }

  takeSuccessors(head: PendingOperation, maySend: (successor: PendingOperation) => boolean): PendingOperation[] {
    const successors: PendingOperation[] = [];
    if (this.lastHeadWithSuccessors === head) return successors;
    this.lastHeadWithSuccessors = head;
    if (this.isLinked) head.operation.predecessor = 0;
    for (let index = this.headIndex + 1, previous = head; index < this.members.length; index++) {
      const next = this.members[index] as PendingOperation;
      if (next.state !== OperationState.BackingOff || !maySend(next)) break;
      if (this.isLinked) next.operation.predecessor = previous.operation.callSequence as number;
      successors.push(next);
      previous = next;
    }
    return successors;
  }

  onSettled(pending: PendingOperation, isAbandoned: boolean): PendingOperation | undefined {
    if (isAbandoned && this.isLinked)
      this.abandonedMembers = (this.abandonedMembers ?? new Set<PendingOperation>()).add(pending);
    if (pending !== this.head) return undefined;
    for (; this.head?.state === OperationState.Settled; this.headIndex++) {
      if (this.abandonedMembers?.has(this.head)) this.needsFence = true;
    }
    return this.head;
  }
}
