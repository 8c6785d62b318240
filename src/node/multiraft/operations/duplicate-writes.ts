import type { Group } from '../groups/group.js';
import type { PendingOperation, PendingProposal } from '../groups/pending.js';

const noTwins: ReadonlySet<PendingOperation> = new Set();

/**
 * Those of the writes that another proposal of the group, not yet decided, holds as well. One pass over what is proposed,
 * however many are asked about: refusals come by the thousand.
 */
export function proposedAsWell(
  group: Group,
  writes: readonly PendingOperation[],
  own?: PendingProposal,
): ReadonlySet<PendingOperation> {
  const others = group.proposals.filter((proposal) => proposal !== own);
  if (others.length === 0) return noTwins;
  const byRequest = new Map<number, PendingOperation[]>();
  for (const write of writes) {
    const { requestId } = write.operation;
    const same = byRequest.get(requestId);
    if (same === undefined) byRequest.set(requestId, [write]);
    else same.push(write);
  }
  const twins = new Set<PendingOperation>();
  for (const { operations } of others) {
    for (const { operation, replyTo } of operations) {
      for (const write of byRequest.get(operation.requestId) ?? []) if (write.replyTo === replyTo) twins.add(write);
    }
  }
  return twins;
}
