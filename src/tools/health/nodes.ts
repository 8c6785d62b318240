/** Health checks for nodes, from their own status, their peers' reports and the manager's view. Pure. */
import type { NodeId } from '../../base/index.js';
import type { ClusterView } from '../../protocol/wire/index.js';
import { type CredentialUser, checkCredentialExpiry } from './credentials.js';
import { checkDiskSpeed, checkFreeSpace } from './disks.js';
import type { NodeFinding } from './finding.js';
import { checkLeaderlessReplicas, replicaBacklogOf } from './leaderless-replicas.js';
import { checkLeafPorts } from './leaf-ports.js';
import { checkLinks } from './links.js';
import { checkNatsPaths } from './nats-paths.js';
import { checkStrays, checkSubjectConflicts } from './strays.js';
import type { SurveyedNode } from './survey.js';
import { checkUnservedApis } from './unserved.js';

/** Reports a node on whose liveness this client disagrees with the manager or the node's peers. */
function livenessDisagreements(
  { id, state, status, isHeardByPeers }: SurveyedNode,
  view: ClusterView | undefined,
): readonly NodeFinding[] {
  if (isHeardByPeers) return [{ type: 'nodeOutOfReach', severity: 'warning', node: id }];
  if (status?.seenThrough !== undefined)
    return [{ type: 'seenElsewhere', severity: 'warning', node: id, server: status.seenThrough }];
  const liveness = view?.nodes.find((node) => node.id === id)?.liveness;
  if (liveness === 'alive' && state !== 'up') return [{ type: 'aliveButSilent', severity: 'warning', node: id }];
  if (liveness === 'dead' && state === 'up') return [{ type: 'deadButAnswering', severity: 'warning', node: id }];
  return [];
}

const checkClock = (node: NodeId, errorMs = 0): readonly NodeFinding[] =>
  errorMs === 0 ? [] : [{ type: 'clockWrong', severity: 'warning', node, errorMs }];

const checkLoad = (node: NodeId, isOverloaded = 0): readonly NodeFinding[] =>
  isOverloaded === 0 ? [] : [{ type: 'overloaded', severity: 'warning', node }];

const checkMemory = (node: NodeId, isFull = 0): readonly NodeFinding[] =>
  isFull === 0 ? [] : [{ type: 'memoryFull', severity: 'warning', node }];

/** `view` is undefined if no manager responds. */
export const checkNodeHealth = (
  nodes: readonly SurveyedNode[],
  view: ClusterView | undefined,
  programs: readonly CredentialUser[] = [],
): readonly NodeFinding[] => [
  ...checkStrays(nodes),
  ...checkSubjectConflicts(nodes),
  ...checkUnservedApis(nodes),
  ...checkNatsPaths(nodes),
  ...checkLinks(nodes),
  ...nodes.flatMap(({ id, status }) => checkFreeSpace(id, status?.disk, status?.wal.isFull === true)),
  ...nodes.flatMap(({ id, status }) => checkDiskSpeed(id, status?.diskSpeed)),
  ...nodes.flatMap(({ id, status }) => checkLeaderlessReplicas(id, status && replicaBacklogOf(status))),
  ...nodes.flatMap(({ id, status }) => checkClock(id, status?.counters.clockErrorMs)),
  ...nodes.flatMap(({ id, status }) => checkLoad(id, status?.counters.apiOverloaded)),
  ...nodes.flatMap(({ id, status }) => checkMemory(id, status?.counters.memoryFull)),
  ...checkLeafPorts(nodes.map(({ id, status }) => ({ id, ...status }))),
  ...checkCredentialExpiry([...nodes.map(({ id, status }) => ({ id, credentials: status?.credentials })), ...programs]),
  ...nodes.flatMap((node) => livenessDisagreements(node, view)),
];
