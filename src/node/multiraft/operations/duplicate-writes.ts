/** NATS may deliver a message twice. This module finds the other copy of a write, whose outcome answers both. */
import type { ReplyTo } from '../../../protocol/transport/index.js';
import type { Group } from '../groups/group.js';
import type { PendingOperation, PendingProposal } from '../groups/pending.js';

/** The request ids of one client's writes that the group has accepted, and that may still take effect. */
function requestsUnderWay(group: Group, client: ReplyTo, own: PendingProposal | undefined): ReadonlySet<number> {
  const ids = new Set<number>();
  const note = ({ operation, replyTo }: PendingOperation): void => {
    if (replyTo === client) ids.add(operation.requestId);
  };
  group.builder.forEach(note);
  for (const proposal of group.proposals) if (proposal !== own) proposal.operations.forEach(note);
  for (const { pending } of group.lockedWrites) note(pending);
  return ids;
}

/**
 * Checks the writes that are refused at one time. It walks a group's writes once for each client, because thousands
 * may be refused at once.
 */
export class DuplicateCheck {
  private readonly known = new Map<Group, Map<ReplyTo, ReadonlySet<number>>>();

  /** `own` is the proposal that the refused writes were in. */
  constructor(private readonly own?: PendingProposal) {}

  /** Whether another copy of the write is under way in the group. */
  hasCopy(group: Group, { operation, replyTo }: PendingOperation): boolean {
    // Nothing duplicates the writes of the in-process client.
    if (typeof replyTo !== 'string') return false;
    const byClient = this.known.get(group) ?? new Map<ReplyTo, ReadonlySet<number>>();
    const ids = byClient.get(replyTo) ?? requestsUnderWay(group, replyTo, this.own);
    this.known.set(group, byClient.set(replyTo, ids));
    return ids.has(operation.requestId);
  }
}
