/** The messages for the results of the health model, which kvctl and a node's `/readyz` share. */
import { assertNever, systemShardId } from '../../base/index.js';
import { formatBytes, formatCount, formatList, pluralize } from '../../base/text/index.js';
import type { ClusterHealth, NotReadyReason, StopBlocker } from './cluster-health.js';

const shardName = (shard: number): string => (shard === systemShardId ? 'the system shard' : `shard ${shard}`);

/** Completes the sentence "n1 is not ready: ...". */
export function notReadyText(reason: NotReadyReason): string {
  switch (reason.type) {
    case 'silent':
      return 'it does not respond';
    case 'notInMap':
      return 'it is not a member of the cluster';
    case 'diskFull':
      return 'its disk is full';
    case 'diskStalled':
      return 'its disk does not respond';
    case 'logFull':
      return 'its disk has no space for the log';
    case 'incompleteCopies':
      return reason.copies === 1
        ? 'one of its leaderless replicas is still being filled'
        : `${formatCount(reason.copies)} of its leaderless replicas are still being filled`;
    case 'noLeader':
      return `${shardName(reason.shard)} has no leader`;
    case 'missing':
      return `it has no replica of ${shardName(reason.shard)}`;
    case 'damaged':
      return `its replica of ${shardName(reason.shard)} is damaged`;
    case 'learner':
      return `its replica of ${shardName(reason.shard)} does not vote yet`;
    case 'leaderUnknown':
      return `it knows of no leader of ${shardName(reason.shard)}`;
    case 'cutOff':
      return `the leader of ${shardName(reason.shard)} receives no messages from it`;
    case 'snapshot':
      return `its replica of ${shardName(reason.shard)} needs a snapshot to catch up`;
    case 'lacksBytes':
      return `it is ${formatBytes(reason.bytes)} behind the log of ${shardName(reason.shard)}`;
    case 'lacksEntries':
      return `it is ${formatCount(reason.entries)} ${reason.entries === 1 ? 'entry' : 'entries'} behind the log of ${shardName(reason.shard)}`;
    default:
      return assertNever(reason);
  }
}

export function stopBlockerText({ type, shard, others: exclusions }: StopBlocker): string {
  const reasons = exclusions.map(({ node, reason }) => `${node}: ${notReadyText(reason)}`);
  const reasonsText = reasons.length === 0 ? '' : ` (${reasons.join('; ')})`;
  if (type === 'majority') return `without it ${shardName(shard)} would have no majority${reasonsText}`;
  if (type === 'space') return `without it ${shardName(shard)} would refuse writes${reasonsText}`;
  return `without it leaderless buckets would miss their quorum in ${shardName(shard)}${reasonsText}`;
}

/** Says how many shards lack their full margin, and why. Undefined if none does. */
export function shortfallText({ underReplicatedShards, shardsShortOfSpace, map }: ClusterHealth): string | undefined {
  const affectedShards = underReplicatedShards.length > 0 ? underReplicatedShards : shardsShortOfSpace;
  const { length } = affectedShards;
  if (length === 0) return undefined;
  const dataShardCount = affectedShards.filter(({ shard }) => shard.id !== systemShardId).length;
  const shards = formatList([
    ...(dataShardCount > 0 ? [pluralize(dataShardCount, 'shard')] : []),
    ...(dataShardCount < length ? ['the system shard'] : []),
  ]);
  const shortfall = map.replication === 1 ? 'no caught-up replica' : `fewer than ${map.replication} caught-up replicas`;
  return `${shards} ${length === 1 ? 'has' : 'have'} ${affectedShards === underReplicatedShards ? shortfall : 'too few replicas with free disk space'}`;
}

export const marginText = (margin: number): string =>
  margin > 0
    ? `the cluster survives ${pluralize(margin, 'node failure')}`
    : 'the cluster has no margin: one node failure can make keys unavailable';
