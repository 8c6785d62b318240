/** Health checks for nodes, from their own status, their peers' reports and the manager's view. Pure. */
import type { NodeId } from '../../base/index.js';
import type { ClusterView, NodeStatus } from '../../protocol/wire/index.js';
import { judgeCredentials } from './credentials.js';
import { judgeFreeSpace, judgeSpeed } from './disks.js';
import type { NodeFinding } from './finding.js';
import { judgeCopies, waitingCopiesOf } from './leaderless-replicas.js';
import { judgeLeafPorts } from './leaf-ports.js';
import { judgeLinks } from './links.js';
import { judgeStrays } from './strays.js';
import type { SurveyedNode } from './survey.js';

/** Reports a node on whose liveness the manager and this client disagree. */
function disagreements({ id, state }: SurveyedNode, view: ClusterView | undefined): readonly NodeFinding[] {
  const liveness = view?.nodes.find((node) => node.id === id)?.liveness;
  if (liveness === 'alive' && state !== 'up') return [{ type: 'aliveButSilent', severity: 'warning', node: id }];
  if (liveness === 'dead' && state === 'up') return [{ type: 'deadButAnswering', severity: 'warning', node: id }];
  return [];
}

export const judgeClock = (node: NodeId, errorMs = 0): readonly NodeFinding[] =>
  errorMs === 0 ? [] : [{ type: 'clockWrong', severity: 'warning', node, errorMs }];

export const judgeRollback = (node: NodeId, rebuilding: number, rollbacksFound = 0): readonly NodeFinding[] =>
  rollbacksFound === 0 ? [] : [{ type: 'olderDisk', severity: 'warning', node, rebuilding }];

/** Counts the replicas that wait to be replaced, and the new ones that do not vote yet. */
export const rebuildingOf = ({ shards }: NodeStatus): number =>
  shards.filter(({ role }) => role === 'damaged' || role === 'learner').length;

/** `view` is undefined if no manager responds. */
export const judgeNodes = (nodes: readonly SurveyedNode[], view: ClusterView | undefined): readonly NodeFinding[] => [
  ...judgeStrays(nodes),
  ...judgeLinks(nodes),
  ...nodes.flatMap(({ id, status }) => judgeFreeSpace(id, status?.disk, status?.wal.isFull === true)),
  ...nodes.flatMap(({ id, status }) => judgeSpeed(id, status?.diskSpeed)),
  ...nodes.flatMap(({ id, status }) => judgeCopies(id, status && waitingCopiesOf(status))),
  ...nodes.flatMap(({ id, status }) => judgeClock(id, status?.counters.clockErrorMs)),
  ...judgeLeafPorts(nodes.map(({ id, status }) => ({ id, ...status }))),
  ...judgeCredentials(nodes.map(({ id, status }) => ({ id, credentials: status?.credentials }))),
  ...nodes.flatMap(({ id, status }) =>
    status ? judgeRollback(id, rebuildingOf(status), status.counters.rollbacksFound) : [],
  ),
  ...nodes.flatMap((node) => disagreements(node, view)),
];
