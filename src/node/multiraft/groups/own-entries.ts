/** Proposes entries that originate from the shard's leader itself, not from a client. */
import type { Clock } from '../../../base/index.js';
import { type Command, encodeCommandBatch } from '../../../protocol/wire/index.js';
import type { Group } from './group.js';

export type OwnEntryParts = {
  readonly clock: Pick<Clock, 'wallMs'>;
  readonly maps: { readonly featureLevel: number };
};

/** Returns undefined if the group accepts no proposal now. */
export function proposeOwn(
  { clock, maps }: OwnEntryParts,
  group: Group,
  commands: Command[],
): { readonly index: number; readonly term: number } | undefined {
  if (group.isHeld) return undefined;
  const { featureLevel } = maps;
  const data = encodeCommandBatch({ timeStampMs: clock.wallMs(), featureLevel, sessions: [], commands });
  const proposed = group.spans.propose(group.raft, data, featureLevel);
  return typeof proposed === 'string' ? undefined : proposed;
}
