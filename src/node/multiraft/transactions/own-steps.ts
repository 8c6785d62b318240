/** Proposes the transaction steps that a shard's leader takes on its own. */
import type { Clock } from '../../../base/index.js';
import {
  CommandKind,
  encodeStep,
  type KeyName,
  ownCommand,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import type { LocalMap } from '../map/local-map.js';

export type OwnEntriesParts = { readonly clock: Clock; readonly maps: LocalMap; readonly groups: RaftGroups };

/**
 * Resolves with true if the step was applied here. With false its outcome is unknown, and it may be proposed again.
 * `about` is any key of the shard.
 */
export function proposeStep(
  parts: OwnEntriesParts,
  group: Group,
  about: KeyName,
  step: Partial<TransactionStep>,
): Promise<boolean> {
  const command = ownCommand(CommandKind.Transaction, about.bucketId, about.key, { value: encodeStep(step) });
  const proposed = group.isRemoved ? undefined : proposeOwn(parts, group, [command]);
  if (proposed === undefined) return Promise.resolve(false);
  return new Promise((resolve) => {
    const settle = (fate: string): void => resolve(fate === 'applied');
    group.proposals.push({ ...proposed, operations: [], settle });
    parts.groups.mark(group);
  });
}
