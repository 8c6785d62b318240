/** Summarizes the local replicas from the log alone, for a start at which their state is not available. */
import type { ShardId } from '../../../base/index.js';
import { type Configuration, decodeConfiguration, EntryType } from '../../../raft/index.js';
import type { RecoveredGroup, Wal } from '../../../storage/wal/index.js';

export type LogSummary = {
  readonly hasReplicas: boolean;
  /** Whether some replica has or may have accepted writes, which means that the cluster is bootstrapped. */
  readonly hasData: boolean;
  /** The shards whose only voter is on this node. */
  readonly soleVoterShardIds: readonly ShardId[];
};

function newestConfiguration({ snapshot, entries }: RecoveredGroup): Configuration {
  const configurationEntry = entries.findLast(({ type }) => type === EntryType.Configuration);
  return configurationEntry === undefined ? snapshot.configuration : decodeConfiguration(configurationEntry.data);
}

function isSoleVoter(group: RecoveredGroup): boolean {
  const { voters, outgoing } = newestConfiguration(group);
  return voters.length > 0 && [...voters, ...outgoing].every((id) => id === group.replicaId);
}

export function summarizeLog({ recoveredGroups, damage }: Pick<Wal, 'recoveredGroups' | 'damage'>): LogSummary {
  const groups = [...recoveredGroups.values()];
  const hasWrites = ({ snapshot, entries }: RecoveredGroup): boolean =>
    snapshot.index > 0 || entries.some(({ type }) => type === EntryType.Normal);
  return {
    hasReplicas: groups.length > 0,
    hasData: damage !== undefined || groups.some(hasWrites),
    soleVoterShardIds: groups.filter(isSoleVoter).map(({ shardId }) => shardId),
  };
}
