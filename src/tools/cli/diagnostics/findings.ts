/** The messages for health findings about a cluster and its nodes. */

import { assertNever, systemShardId } from '../../../base/index.js';
import { formatAge, formatBytes, formatList, formatShortList, pluralize } from '../../../base/text/index.js';
import { notReadyText } from '../../../protocol/health/index.js';
import {
  expiryMessage,
  type LastBackup,
  type Liveness,
  openLeafPortWarning,
  slowDiskMessage,
  subjectConflictText,
} from '../../../protocol/wire/index.js';
import {
  type ClusterFinding,
  type HealthFinding,
  type LastContact,
  type NodeFinding,
  outOfReachPhrases,
} from '../../health/index.js';
import type { Colors } from '../../terminal/index.js';
import { natsFindingText } from './nats-findings.js';
import { differenceText } from './replica-differences.js';
import { strayText } from './stray-findings.js';

type UnhealthyNode = Extract<ClusterFinding, { readonly type: 'nodeUnwell' }>;
type PartlyReachable = Extract<NodeFinding, { readonly type: 'heardBySome' }>;

const livenessTexts: Readonly<Record<Liveness, string>> = {
  alive: 'alive',
  suspect: 'missing heartbeats',
  dead: 'unreachable',
  left: 'stopped',
  unknown: 'unknown to the manager',
};

/** Completes the sentence "n1 is ...". */
export const livenessText = (liveness: Liveness): string => livenessTexts[liveness];

function unhealthyText({ node, condition, liveness, lastHeardAgoMs, isBeingReplaced }: UnhealthyNode): string {
  if (liveness === 'alive') return `${node} responds again, but is still marked ${condition} in the cluster map`;
  const lastSeenText = lastHeardAgoMs === null ? 'never seen' : `last seen ${formatAge(lastHeardAgoMs)} ago`;
  const state = livenessText(liveness);
  return `${node} is ${state}${isBeingReplaced ? ' and being replaced' : ''} (${lastSeenText})`;
}

function noLeaderText(ids: readonly number[]): string {
  const verb = ids.length === 1 ? 'has' : 'have';
  return `${pluralize(ids.length, 'shard')} ${verb} no leader: ${formatShortList(ids)}`;
}

/** Names the system shard apart, because no other count of shards includes it. */
function shardsText(ids: readonly number[]): string {
  const count = ids.filter((id) => id !== systemShardId).length;
  return formatList([
    ...(count > 0 ? [pluralize(count, 'shard')] : []),
    ...(count < ids.length ? ['the system shard'] : []),
  ]);
}

const lastContactText = ({ heardAgoMs }: LastContact): string =>
  heardAgoMs === null ? 'no contact yet' : `last contact ${formatAge(heardAgoMs)} ago`;

function partlyReachableText({ node, hearing, deaf }: PartlyReachable): string {
  const unreachedText = deaf.map((contact) => `${contact.by} (${lastContactText(contact)})`).join(', ');
  return `messages from ${node} reach ${hearing.join(', ')}, but not ${unreachedText}. Check the network and the NATS routes between them`;
}

function diskRollbackText({ node, rebuilding }: Extract<NodeFinding, { readonly type: 'olderDisk' }>): string {
  const progress =
    rebuilding === 0
      ? 'no replicas remain to be rebuilt. See its log for the outcome of each shard'
      : `${pluralize(rebuilding, 'replica')} still to be rebuilt from the other nodes. Keep them running, because the rebuild requires a majority`;
  return `${node} was started from an older copy of its disk: ${progress}`;
}

const freeSpaceText = (freeBytes: number | null): string =>
  freeBytes === null ? 'little space' : formatBytes(freeBytes);

function backupText(backup: LastBackup | null): string {
  if (backup === null) return 'last good backup: none recorded';
  const { kind, ageMs, location } = backup;
  return `last good backup: ${formatAge(ageMs)} ago, ${kind === 'archive' ? 'archived ' : ''}in ${JSON.stringify(location)}`;
}

export function findingText(finding: HealthFinding): string {
  switch (finding.type) {
    case 'nodeUnwell':
      return unhealthyText(finding);
    case 'noLeader':
      return noLeaderText(finding.shards);
    case 'shardsDiffer': {
      const shards = pluralize(finding.count, 'shard');
      return `the replicas of ${shards} led by ${finding.node} differ. Run \`kvctl status\` for details`;
    }
    case 'shardDiverged':
      return `shard ${finding.shardId} is inconsistent: ${differenceText(finding.difference)}`;
    case 'majorityLost': {
      const nodes = finding.silent.join(',');
      const verb = finding.shards.length === 1 ? 'has' : 'have';
      return `${shardsText(finding.shards)} ${verb} no majority without ${finding.needed.join(', ')}. Start these nodes with their data. If the data is lost or rolled back, stop them and run \`kvctl cluster recover --lost ${nodes}\``;
    }
    case 'rangesLost':
      return `no replica of shard ${formatShortList(finding.shards)} survived, so these keys are unavailable. Run \`kvctl cluster recover --empty --yes\` to continue without them, then restore them from a backup`;
    case 'tooFewNodes':
      return `data is not fully replicated until there are ${finding.replication} nodes. Add ${finding.replication - finding.nodes} more, with empty data directories`;
    case 'locksHeld':
      return `after the recovery, no lock is granted until ${new Date(finding.untilMs).toISOString()}. Once all earlier lock holders have stopped, run \`kvctl cluster recover --release-locks\``;
    case 'replicasExcluded': {
      const countText = finding.count === 1 ? '' : ` (${finding.count} of its replicas are affected)`;
      return `${finding.node} is not ready: ${notReadyText(finding.reason)}${countText}`;
    }
    case 'failureDomain':
    case 'shareWithheld':
    case 'reported':
      return finding.text;
    case 'lastBackup':
      return backupText(finding.backup);
    default:
      return nodeFindingText(finding);
  }
}

function nodeFindingText(finding: NodeFinding): string {
  switch (finding.type) {
    case 'diskFull':
      return `the disk of ${finding.node} is full (${freeSpaceText(finding.freeBytes)} left): the node refuses writes until you free disk space`;
    case 'diskNearlyFull':
      return `the disk of ${finding.node} is nearly full: ${freeSpaceText(finding.freeBytes)} left. Free disk space or enlarge the disk`;
    case 'logFull':
      return `${finding.node} cannot write its log because the disk is full. Free disk space or enlarge the disk`;
    case 'diskStalled':
    case 'diskSlow':
      return slowDiskMessage(finding.node, finding.speed);
    case 'heardBySome':
      return partlyReachableText(finding);
    case 'heardByNobody':
      return `${finding.node} responds to kvctl, but its messages reach no other node. Check the network and the NATS routes`;
    case 'copiesDiffer':
      return `${finding.node} found that the leaderless replicas of ${pluralize(finding.shards, 'shard')} differ. Run \`kvctl shard check\` for details`;
    case 'copiesIncomplete':
      return `${finding.node} has ${pluralize(finding.copies, 'leaderless replica')} to fill, and has completed none for ${formatAge(finding.forMs)}. Check that the nodes with the other replicas are up`;
    case 'guestsWaiting':
      return `${finding.node} holds leaderless writes of ${pluralize(finding.copies, 'shard')} for other nodes, and could not hand them off for ${formatAge(finding.forMs)}. Check that those nodes are up`;
    case 'overloaded':
      return `${finding.node} is overloaded, so requests fail with BUSY: send fewer, batch them, or add CPU time or nodes. \`kvctl hot\` shows the busiest keys`;
    case 'clockWrong':
      return `the clock of ${finding.node} is ${formatAge(Math.abs(finding.errorMs))} ${finding.errorMs > 0 ? 'ahead of' : 'behind'} the cluster's: check its time synchronization`;
    case 'credentialExpires': {
      const expiryText = finding.leftMs < 0 ? 'so new connections fail' : `in ${formatAge(finding.leftMs)}`;
      return `${expiryMessage(finding)}, ${expiryText} (used by ${formatShortList(finding.users)})`;
    }
    case 'credentialUnreadable':
      return `cannot read the expiry date in ${finding.source}: ${finding.reason} (used by ${formatShortList(finding.users)})`;
    case 'subjectConflict':
      return subjectConflictText(finding);
    case 'strays':
      return strayText(finding);
    case 'leafPortOpen':
      return `${formatShortList(finding.users)}: ${openLeafPortWarning(finding.url)}`;
    case 'leafUnusable':
      return `${formatShortList(finding.users)} cannot serve JetStream consumers: ${finding.problem}`;
    case 'apiUnserved':
      return `${formatShortList(finding.users)} ${finding.users.length === 1 ? 'does' : 'do'} not serve ${finding.text}`;
    case 'memoryFull':
      return `${finding.node} has reached its memory limit, and refuses some writes. Raise the limit, or send less`;
    case 'damageRepaired':
      return `${finding.node} has rebuilt damaged data. Check its log and its disk${finding.areFilesKept ? ', and then delete state.damaged in its data directory' : ''}`;
    case 'seenElsewhere':
      return `${finding.node} responds only through another nats-server, ${finding.server}`;
    case 'replicasDamaged':
      return `${finding.node} does not serve ${finding.shards.length === 1 ? 'shard' : 'shards'} ${formatShortList(finding.shards)}: ${finding.damage ?? 'damaged'}`;
    case 'mirrorFailing':
      return `mirror ${finding.bucket}: ${finding.problem}`;
    case 'olderDisk':
      return diskRollbackText(finding);
    case 'natsServerBroken':
    case 'natsRouteBroken':
    case 'natsRouteToNodesBroken':
      return natsFindingText(finding);
    case 'nodeOutOfReach':
      return `${finding.node} ${outOfReachPhrases[0]}. Check the NATS routes and the load of the node, or connect to another server`;
    case 'aliveButSilent':
      return `${finding.node} does not respond to kvctl, although the manager reports it alive. If this persists, check its load and the NATS routes`;
    case 'deadButAnswering':
      return `${finding.node} responds to kvctl, but the manager cannot reach it. If this persists, check the network and the NATS routes`;
    default:
      return assertNever(finding);
  }
}

/** Formats one line per warning. */
export const warningLines = (warnings: readonly string[], colors: Colors): string =>
  warnings.map((warning) => `${colors.yellow('warning:')} ${warning}\n`).join('');
