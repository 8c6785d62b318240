/** Health checks for nodes, from their own status, their peers' reports and the manager's view. Pure. */
import type { NodeId } from '../../base/index.js';
import type { ClusterView, NodeStatus } from '../../protocol/wire/index.js';
import { checkCredentialExpiry } from './credentials.js';
import { checkDiskSpeed, checkFreeSpace } from './disks.js';
import type { NodeFinding } from './finding.js';
import { checkLeaderlessReplicas, replicaBacklogOf } from './leaderless-replicas.js';
import { checkLeafPorts } from './leaf-ports.js';
import { checkLinks } from './links.js';
import { checkStrays } from './strays.js';
import type { SurveyedNode } from './survey.js';

/** Reports a node on whose liveness the manager and this client disagree. */
function livenessDisagreements({ id, state }: SurveyedNode, view: ClusterView | undefined): readonly NodeFinding[] {
  const liveness = view?.nodes.find((node) => node.id === id)?.liveness;
  if (liveness === 'alive' && state !== 'up') return [{ type: 'aliveButSilent', severity: 'warning', node: id }];
  if (liveness === 'dead' && state === 'up') return [{ type: 'deadButAnswering', severity: 'warning', node: id }];
  return [];
}

export const checkClock = (node: NodeId, errorMs = 0): readonly NodeFinding[] =>
  errorMs === 0 ? [] : [{ type: 'clockWrong', severity: 'warning', node, errorMs }];

export const checkDiskRollback = (node: NodeId, rebuilding: number, rollbacksFound = 0): readonly NodeFinding[] =>
  rollbacksFound === 0 ? [] : [{ type: 'olderDisk', severity: 'warning', node, rebuilding }];

/** Counts the replicas that wait to be replaced, and the new ones that do not vote yet. */
const countRebuilding = ({ shards }: NodeStatus): number =>
  shards.filter(({ role }) => role === 'damaged' || role === 'learner').length;

/** `view` is undefined if no manager responds. */
export const checkNodeHealth = (
  nodes: readonly SurveyedNode[],
  view: ClusterView | undefined,
): readonly NodeFinding[] => [
  ...checkStrays(nodes),
  ...checkLinks(nodes),
  ...nodes.flatMap(({ id, status }) => checkFreeSpace(id, status?.disk, status?.wal.isFull === true)),
  ...nodes.flatMap(({ id, status }) => checkDiskSpeed(id, status?.diskSpeed)),
  ...nodes.flatMap(({ id, status }) => checkLeaderlessReplicas(id, status && replicaBacklogOf(status))),
  ...nodes.flatMap(({ id, status }) => checkClock(id, status?.counters.clockErrorMs)),
  ...checkLeafPorts(nodes.map(({ id, status }) => ({ id, ...status }))),
  ...checkCredentialExpiry(nodes.map(({ id, status }) => ({ id, credentials: status?.credentials }))),
  ...nodes.flatMap(({ id, status }) =>
    status ? checkDiskRollback(id, countRebuilding(status), status.counters.rollbacksFound) : [],
  ),
  ...nodes.flatMap((node) => livenessDisagreements(node, view)),
];
