/** Proposes entries that originate from the shard's leader itself, not from a client. */
import type { Clock } from '../../../base/index.js';
import { encodeCommandBatch, type LogCommand } from '../../../protocol/wire/index.js';
import type { RaftGroup } from './group.js';

export type InternalProposalDeps = {
  readonly clock: Pick<Clock, 'wallMs'>;
  readonly localMap: { readonly featureLevel: number };
};

/** Returns undefined if the group accepts no proposal now. */
export function proposeInternal(
  { clock, localMap }: InternalProposalDeps,
  group: RaftGroup,
  commands: LogCommand[],
): { readonly index: number; readonly term: number } | undefined {
  if (group.areWritesPaused) return undefined;
  const { featureLevel } = localMap;
  const data = encodeCommandBatch({ timeStampMs: clock.wallMs(), featureLevel, sessions: [], commands });
  const proposeResult = group.spanOpener.propose(group.raft, data);
  return typeof proposeResult === 'string' ? undefined : proposeResult;
}
