import type { Group } from '../groups/group.js';
import type { PendingOperation, PendingProposal } from '../groups/pending.js';

const noDuplicates: ReadonlySet<PendingOperation> = new Set();

/**
 * Returns those of `writes` that are also in another undecided proposal of the group. It makes a single pass over the
 * proposals, because thousands of writes may be refused at once.
 */
export function proposedAsWell(
  group: Group,
  writes: readonly PendingOperation[],
  own?: PendingProposal,
): ReadonlySet<PendingOperation> {
  const others = group.proposals.filter((proposal) => proposal !== own);
  if (others.length === 0) return noDuplicates;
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
