/** The messages for the results of the health model, which kvctl and a node's `/readyz` share. */
import { assertNever, systemShardId } from '../../base/index.js';
import { counted, formatBytes, formatCount, listed } from '../../base/text/index.js';
import type { ClusterHealth, Needed, NotReadyReason } from './cluster-health.js';

const nameOf = (shard: number): string => (shard === systemShardId ? 'the system shard' : `shard ${shard}`);

/** Completes the sentence "n1 is not ready: ...". */
export function notReadyText(reason: NotReadyReason): string {
  switch (reason.type) {
    case 'silent':
      return 'it does not respond';
    case 'notInMap':
      return 'it is not a member of the cluster';
    case 'diskFull':
      return 'its disk is full';
    case 'logFull':
      return 'its disk has no space for the log';
    case 'incompleteCopies':
      return reason.copies === 1
        ? 'one of its leaderless replicas is still being filled'
        : `${formatCount(reason.copies)} of its leaderless replicas are still being filled`;
    case 'noLeader':
      return `${nameOf(reason.shard)} has no leader`;
    case 'missing':
      return `it has no replica of ${nameOf(reason.shard)}`;
    case 'damaged':
      return `its replica of ${nameOf(reason.shard)} is damaged`;
    case 'learner':
      return `its replica of ${nameOf(reason.shard)} does not vote yet`;
    case 'leaderUnknown':
      return `it knows of no leader of ${nameOf(reason.shard)}`;
    case 'cutOff':
      return `the leader of ${nameOf(reason.shard)} receives no messages from it`;
    case 'snapshot':
      return `its replica of ${nameOf(reason.shard)} needs a snapshot to catch up`;
    case 'lacksBytes':
      return `it is ${formatBytes(reason.bytes)} behind the log of ${nameOf(reason.shard)}`;
    case 'lacksEntries':
      return `it is ${formatCount(reason.entries)} ${reason.entries === 1 ? 'entry' : 'entries'} behind the log of ${nameOf(reason.shard)}`;
    default:
      return assertNever(reason);
  }
}

export function neededText({ type, shard, others }: Needed): string {
  const reasons = others.map(({ node, reason }) => `${node}: ${notReadyText(reason)}`);
  const why = reasons.length === 0 ? '' : ` (${reasons.join('; ')})`;
  if (type === 'majority') return `without it ${nameOf(shard)} would have no majority${why}`;
  if (type === 'space') return `without it ${nameOf(shard)} would refuse writes${why}`;
  return `without it leaderless buckets would miss their quorum in ${nameOf(shard)}${why}`;
}

/** Says how many shards lack their full margin, and why. Undefined if none does. */
export function shortfallText({ underReplicated, shortOfSpace, map }: ClusterHealth): string | undefined {
  const short = underReplicated.length > 0 ? underReplicated : shortOfSpace;
  const { length } = short;
  if (length === 0) return undefined;
  const count = short.filter(({ shard }) => shard.id !== systemShardId).length;
  const shards = listed([
    ...(count > 0 ? [counted(count, 'shard')] : []),
    ...(count < length ? ['the system shard'] : []),
  ]);
  const lack = map.replication === 1 ? 'no caught-up replica' : `fewer than ${map.replication} caught-up replicas`;
  return `${shards} ${length === 1 ? 'has' : 'have'} ${short === underReplicated ? lack : 'too few replicas with free disk space'}`;
}

export const marginText = (margin: number): string =>
  margin > 0
    ? `the cluster survives ${counted(margin, 'node failure')}`
    : 'the cluster has no margin: one node failure can make keys unavailable';
