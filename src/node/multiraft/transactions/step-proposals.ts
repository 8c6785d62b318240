/** Proposes the transaction steps that a shard's leader takes on its own. */
import type { Clock } from '../../../base/index.js';
import {
  CommandKind,
  encodeTransactionStep,
  internalCommand,
  type KeyName,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeInternal } from '../groups/internal-proposals.js';
import type { LocalMap } from '../map/local-map.js';

export type StepProposalDeps = { readonly clock: Clock; readonly localMap: LocalMap; readonly groups: RaftGroups };

/**
 * Resolves with true if the step was applied here. With false its outcome is unknown, and it may be proposed again.
 * `shardKey` is any key of the shard.
 */
export function proposeStep(
  deps: StepProposalDeps,
  group: RaftGroup,
  shardKey: KeyName,
  step: Partial<TransactionStep>,
): Promise<boolean> {
  const command = internalCommand(CommandKind.Transaction, shardKey.bucketId, shardKey.key, {
    value: encodeTransactionStep(step),
  });
  const position = group.isRemoved ? undefined : proposeInternal(deps, group, [command]);
  if (position === undefined) return Promise.resolve(false);
  return new Promise((resolve) => {
    const settle = (outcome: string): void => resolve(outcome === 'applied');
    group.proposals.push({ ...position, operations: [], settle });
    deps.groups.markForTurn(group);
  });
}
