/** The list of findings that `kvctl status`, `kvctl cluster status` and the console show. Pure. */
import { type ClusterHealth, shortfallText } from '../../protocol/health/index.js';
import type { ClusterView } from '../../protocol/wire/index.js';
import { checkExcludedReplicas, checkManagerView, checkPlacement, shardsWithoutLeader } from './cluster.js';
import type { CredentialUser } from './credentials.js';
import { isDiskReportedIn } from './disks.js';
import { failureDomainWarnings } from './failure-domains.js';
import type { HealthFinding } from './finding.js';
import { checkBackupAge, lastBackupOf } from './last-backup.js';
import { checkNodeHealth } from './nodes.js';
import { shardsInUnknownState } from './out-of-reach.js';
import { checkRecovery } from './recovery.js';
import { checkDamage, checkDiskRollbacks, checkDivergence, checkMirrors, checkRepairedDamage } from './replicas.js';

/** Omits what the manager has heard from a node that reports the same itself, more recently and in more detail. */
function managerFindingsOf(health: ClusterHealth, view: ClusterView | undefined): readonly HealthFinding[] {
  const { nodes } = health;
  if (view === undefined) return nodes.flatMap(({ status }) => checkPlacement(status?.placement));
  const unknownShards = shardsInUnknownState(health);
  const leaderlessShards = shardsWithoutLeader(health).filter((id) => !unknownShards.includes(id));
  return checkManagerView(view, leaderlessShards).filter((finding) => {
    const node = 'node' in finding ? nodes.find(({ id }) => id === finding.node) : undefined;
    if (node === undefined) return true;
    if (finding.type === 'diskFull' || finding.type === 'diskNearlyFull') return node.status?.disk === undefined;
    return finding.type !== 'shardsDiffer' || checkDivergence(node).length === 0;
  });
}

/**
 * `view` is undefined if the manager was not asked or does not respond. The credentials of `programs` are checked with
 * those of the nodes.
 */
export function findingsOf(
  health: ClusterHealth,
  view: ClusterView | undefined,
  wallMs: number,
  programs: readonly CredentialUser[] = [],
): readonly HealthFinding[] {
  const { map, nodes } = health;
  return [
    ...checkBackupAge(lastBackupOf(nodes.map(({ status }) => status))),
    ...checkRecovery(health, wallMs),
    ...managerFindingsOf(health, view),
    ...checkExcludedReplicas(health),
    ...checkNodeHealth(nodes, view, programs).filter((finding) => !isDiskReportedIn(view, finding)),
    ...checkDiskRollbacks(health),
    ...nodes.flatMap(checkDivergence),
    ...nodes.flatMap(checkMirrors),
    ...nodes.flatMap(checkDamage),
    ...nodes.flatMap(checkRepairedDamage),
    ...failureDomainWarnings(map).map((text) => ({ type: 'failureDomain', severity: 'warning', text }) as const),
  ];
}

/** Scripts rely on the exit code of `kvctl cluster status`, so any other problem is a warning there. */
const managementProblemTypes: readonly HealthFinding['type'][] = [
  'majorityLost',
  'rangesLost',
  'tooFewNodes',
  'nodeUnwell',
  'diskFull',
  'diskStalled',
  'noLeader',
  'shardsDiffer',
  'shardDiverged',
  'replicasExcluded',
  'reported',
];

/** The findings that fail `kvctl cluster status`. An under-replicated shard always yields one. */
export function managementProblemsOf(
  findings: readonly HealthFinding[],
  health: ClusterHealth,
): readonly HealthFinding[] {
  const problems = findings.filter(({ type }) => managementProblemTypes.includes(type));
  const text = shortfallText(health);
  if (problems.length > 0 || (text === undefined && shardsInUnknownState(health).length === 0)) return problems;
  const outOfReach = findings.filter(({ type }) => type === 'nodeOutOfReach');
  return outOfReach.length > 0 || text === undefined ? outOfReach : [{ type: 'reported', severity: 'problem', text }];
}
