/** The messages for health findings about a cluster and its nodes. */

import { assertNever, systemShardId } from '../../../base/index.js';
import { counted, formatAge, formatBytes, listed, shortList } from '../../../base/text/index.js';
import { notReadyText } from '../../../protocol/health/index.js';
import { expiryWords, type LastBackup, openLeafPortWarning, slowDiskWords } from '../../../protocol/wire/index.js';
import type { BackupFinding, ClusterFinding, LastContact, NodeFinding } from '../../health/index.js';
import type { Colors } from '../../terminal/index.js';
import { strayText } from './stray-findings.js';

type Finding = BackupFinding | ClusterFinding | NodeFinding;
type UnhealthyNode = Extract<ClusterFinding, { readonly type: 'nodeUnwell' }>;
type PartlyReachable = Extract<NodeFinding, { readonly type: 'heardBySome' }>;

function unwellText({ node, condition, liveness, lastHeardAgoMs, isBeingReplaced }: UnhealthyNode): string {
  if (liveness === 'alive') return `${node} is ${condition} in the map, but alive`;
  const heard = lastHeardAgoMs === null ? 'never heard' : `heard ${formatAge(lastHeardAgoMs)} ago`;
  const what = { suspect: 'suspect', dead: 'dead', left: 'stopped', unknown: 'not known to the manager' }[liveness];
  return `${node} is ${what}${isBeingReplaced ? ' and being replaced' : ''} (${heard})`;
}

function noLeaderText(ids: readonly number[]): string {
  const verb = ids.length === 1 ? 'has' : 'have';
  return `${counted(ids.length, 'shard')} ${verb} no leader: ${shortList(ids)}`;
}

/** Names the system shard apart, because no other count of shards includes it. */
function shardsText(ids: readonly number[]): string {
  const count = ids.filter((id) => id !== systemShardId).length;
  return listed([...(count > 0 ? [counted(count, 'shard')] : []), ...(count < ids.length ? ['the system shard'] : [])]);
}

const since = ({ heardAgoMs }: LastContact): string =>
  heardAgoMs === null ? 'never' : `not for ${formatAge(heardAgoMs)}`;

function heardBySomeText({ node, hearing, deaf }: PartlyReachable): string {
  const told = deaf.map((heard) => `${heard.by} does not (${since(heard)})`).join(', ');
  const verb = hearing.length > 1 ? 'hear' : 'hears';
  return `${hearing.join(', ')} ${verb} ${node}, ${told}: a link that works one way only?`;
}

function olderDiskText({ node, rebuilding }: Extract<NodeFinding, { readonly type: 'olderDisk' }>): string {
  const progress =
    rebuilding === 0
      ? 'no replica is left to rebuild. Its log says what became of each shard'
      : `${counted(rebuilding, 'replica')} still to be rebuilt from the other nodes, which takes a majority without it`;
  return `${node} was started from an older copy of its disk: ${progress}`;
}

const leftText = (freeBytes: number | null): string => (freeBytes === null ? 'little' : formatBytes(freeBytes));

function backupText(backup: LastBackup | null): string {
  if (backup === null) return 'last good backup: none recorded';
  const { kind, ageMs, location } = backup;
  return `last good backup: ${formatAge(ageMs)} ago, ${kind === 'archive' ? 'a point of the archive ' : ''}in ${JSON.stringify(location)}`;
}

export function findingText(finding: Finding): string {
  switch (finding.type) {
    case 'nodeUnwell':
      return unwellText(finding);
    case 'noLeader':
      return noLeaderText(finding.shards);
    case 'shardsDiffer': {
      const shards = counted(finding.count, 'shard');
      return `the replicas of ${shards} that ${finding.node} leads do not hold the same: \`kvctl status\` says which`;
    }
    case 'majorityLost': {
      const nodes = finding.silent.join(',');
      const verb = finding.shards.length === 1 ? 'has' : 'have';
      return `${shardsText(finding.shards)} ${verb} no majority without ${finding.silent.join(', ')}. Start these nodes with their data; if it is lost or rolled back, stop them and see \`kvctl cluster recover --lost ${nodes}\``;
    }
    case 'rangesLost':
      return `no replica of shard ${shortList(finding.shards)} survived, so these keys are unavailable: \`kvctl cluster recover --empty --yes\` lets them begin empty`;
    case 'tooFewNodes':
      return `data are not fully replicated until there are ${finding.replication} nodes: start ${finding.replication - finding.nodes} more, empty`;
    case 'locksHeld':
      return `no lock is granted until ${new Date(finding.untilMs).toISOString()}, or until \`kvctl cluster recover --release-locks\``;
    case 'shareWithheld':
    case 'reported':
      return finding.text;
    case 'diskFull':
      return `the disk of ${finding.node} is full (${leftText(finding.freeBytes)} left): it takes no writes until there is room`;
    case 'diskNearlyFull':
      return `the disk of ${finding.node} is nearly full: ${leftText(finding.freeBytes)} left`;
    case 'logFull':
      return `the disk of ${finding.node}'s log is full`;
    case 'diskSlow':
      return slowDiskWords(finding.node, finding.speed);
    case 'heardBySome':
      return heardBySomeText(finding);
    case 'heardByNobody':
      return `${finding.node} answers here, but no other node hears it`;
    case 'copiesDiffer':
      return `the leaderless copies of ${counted(finding.shards, 'shard')} do not hold the same, as ${finding.node} found: \`kvctl shard check\` says which`;
    case 'copiesIncomplete':
      return `${finding.node} has ${counted(finding.copies, 'leaderless replica')} to fill, and none got done for ${formatAge(finding.forMs)}: is another replica there?`;
    case 'guestsWaiting':
      return `${finding.node} keeps leaderless data of ${counted(finding.copies, 'shard')} for other nodes, and could give none back for ${formatAge(finding.forMs)}: are they away?`;
    case 'clockWrong':
      return `the clock of ${finding.node} is ${formatAge(Math.abs(finding.errorMs))} ${finding.errorMs > 0 ? 'ahead of' : 'behind'} the cluster's: check its time synchronization`;
    case 'credentialExpires': {
      const when = finding.leftMs < 0 ? 'so new connections fail' : `in ${formatAge(finding.leftMs)}`;
      return `${expiryWords(finding)}, ${when} (used by ${shortList(finding.users)})`;
    }
    case 'credentialUnreadable':
      return `cannot read the expiry date in ${finding.source}: ${finding.reason} (used by ${shortList(finding.users)})`;
    case 'strays':
      return strayText(finding);
    case 'leafPortOpen':
      return `${shortList(finding.users)}: ${openLeafPortWarning(finding.url)}`;
    case 'leafUnusable':
      return `${shortList(finding.users)} cannot serve JetStream consumers: ${finding.problem}`;
    case 'replicasExcluded': {
      const more = finding.count === 1 ? '' : ` (${finding.count} of its replicas are affected)`;
      return `${finding.node} is not ready: ${notReadyText(finding.reason)}${more}`;
    }
    case 'lastBackup':
      return backupText(finding.backup);
    case 'olderDisk':
      return olderDiskText(finding);
    case 'aliveButSilent':
      return `${finding.node} is alive to the manager, but does not answer here`;
    case 'deadButAnswering':
      return `${finding.node} answers here, but is dead to the manager`;
    default:
      return assertNever(finding);
  }
}

/** Formats one line per warning. */
export const warningLines = (warnings: readonly string[], colors: Colors): string =>
  warnings.map((warning) => `${colors.yellow('warning:')} ${warning}\n`).join('');
