/**
 * Gives the nodes of one machine the same host, so that placement keeps the replicas of a shard apart. Pure.
 *
 * Invariants:
 * 1. The map holds names and no machine ids, and only running nodes change their host. A machine that restarts with a
 *    new id therefore changes nothing, even if its nodes return one by one.
 * 2. A declared host stays, unless it is named after a node of the machine, which is the default of `kvd --processes`.
 * 3. Nothing changes while all running nodes share one machine, because no placement would be safer than another.
 */
import type { NodeId } from '../../../base/index.js';
import { groupBy } from '../../../protocol/ring/index.js';
import type { ClusterMap, MapNode } from '../../../protocol/wire/index.js';
import type { ChangeDraft } from '../map/map-keeper.js';

/** Undefined if the machine needs no name, because it has only one node. */
function hostFor(members: readonly MapNode[], otherNodes: readonly MapNode[]): string | undefined {
  const declaredHost = members.find(({ host, isHostDetected }) => host !== undefined && !isHostDetected)?.host;
  if (declaredHost !== undefined) return declaredHost;
  const candidates = [
    ...members.flatMap(({ host }) => host ?? []),
    ...(members.length > 1 ? members.map(({ id }) => id) : []),
  ];
  return candidates.find((name) => otherNodes.every(({ host }) => host !== name));
}

function changedNodesOf(members: readonly MapNode[], otherNodes: readonly MapNode[]): readonly MapNode[] {
  const host = hostFor(members, otherNodes);
  const mayChange = (node: MapNode): boolean =>
    node.host === undefined || node.isHostDetected === true || members.some(({ id }) => id === node.host);
  return members
    .filter((node) => node.host !== host && mayChange(node))
    .map(({ host: _host, isHostDetected: _isHostDetected, ...node }) =>
      host === undefined ? node : { ...node, host, isHostDetected: true },
    );
}

/** `machineIdOf` returns undefined for a node that does not run, or has not reported its machine. */
export function draftDetectedHosts(
  map: ClusterMap,
  machineIdOf: (node: NodeId) => string | undefined,
): ChangeDraft | undefined {
  const runningNodes = map.nodes.filter(({ id }) => machineIdOf(id) !== undefined);
  const machines = groupBy(runningNodes, ({ id }) => machineIdOf(id));
  if (machines.length < 2) return undefined;
  const nodes = machines
    .filter((members) => members.length > 1 || members[0]?.isHostDetected)
    .flatMap((members) =>
      changedNodesOf(
        members,
        runningNodes.filter((node) => !members.includes(node)),
      ),
    );
  if (nodes.length === 0) return undefined;
  const summary = nodes.map(
    ({ id, host }) => `${id} runs on ${host === undefined ? 'a machine of its own' : `host ${host}`}`,
  );
  return { kind: 'nodeChanged', summary: summary.join('; '), nodes };
}
