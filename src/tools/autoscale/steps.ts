/**
 * Chooses the autoscaler's next step: which node to add or remove. Pure.
 *
 * Invariant: the autoscaler removes only nodes that it has named itself.
 */
import { isNodeId } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import { type ClusterView, isObject, type NodeView } from '../../protocol/wire/index.js';
import { remainingMoveCount } from '../../router/admin-tasks/index.js';
import { type AutoscaleObservation, type LoadTargets, type ScalingAdvice, upNodes } from './advice.js';

export type AutoscalePolicy = {
  readonly minNodes: number;
  readonly maxNodes: number;
  readonly targets: LoadTargets;
  /** New nodes are named `PREFIX-NUMBER`. */
  readonly prefix: string;
  /** The zones for new nodes. If empty, the zones of the existing nodes are used. */
  readonly zones: readonly string[];
  /** How long the need for a step must persist before the step is taken. */
  readonly growAfterMs: number;
  readonly shrinkAfterMs: number;
  /** The timeout for a command to finish, and then again for its node to join. */
  readonly stepTimeoutMs: number;
};

export type AutoscaleStep = {
  /**
   * `await`: the add command has run, and the node has yet to join. `remove`: the node is drained and decommissioned,
   * and then the remove command runs.
   */
  readonly action: 'add' | 'await' | 'remove';
  readonly node: string;
  readonly zone: string;
};

/** `why` explains the step, or why there is none. */
export type StepDecision = { readonly step?: AutoscaleStep; readonly why: string };

const stepActions: readonly unknown[] = ['add', 'await', 'remove'] satisfies AutoscaleStep['action'][];

const isManagedNode = (node: string, { prefix }: AutoscalePolicy): boolean =>
  node.startsWith(`${prefix}-`) && /^\d+$/.test(node.slice(prefix.length + 1));

/**
 * Whether `kvd --processes` runs further nodes beside this one. They would stop with its machine, but are not drained
 * with it.
 */
export const hasSiblingProcesses = (view: ClusterView, node: string): boolean =>
  view.nodes.some(({ id }) => id.startsWith(`${node}-p`));

export const minNodesOf = ({ replication }: AutoscaleObservation, { minNodes }: AutoscalePolicy): number =>
  Math.max(minNodes, replication);

/** Validates a step stored as JSON. Returns undefined unless this autoscaler could have started it. */
export function parseStep(stored: unknown, policy: AutoscalePolicy): AutoscaleStep | undefined {
  if (!isObject(stored)) return undefined;
  const { action, node, zone } = stored;
  // Zone names have the same syntax as node names.
  const isName = (name: unknown): name is string => typeof name === 'string' && isNodeId(name);
  if (!stepActions.includes(action) || !isName(node) || !isName(zone) || !isManagedNode(node, policy)) return undefined;
  return { action: action as AutoscaleStep['action'], node, zone };
}

export const describeStep = ({ action, node, zone }: AutoscaleStep): string =>
  action === 'remove' ? `remove ${node}` : `add ${node} in zone ${zone}`;

const countNodesInZone = (view: ClusterView, zone: string): number =>
  upNodes(view).filter((node) => node.zone === zone).length;

/**
 * Adds a node in the zone with the fewest nodes. Its number is the epoch of the cluster map, so no earlier node had the
 * same name.
 */
function planAddition(view: ClusterView, { prefix, zones }: AutoscalePolicy): AutoscaleStep {
  const candidateZones = zones.length > 0 ? zones : view.nodes.map(({ zone }) => zone);
  const [zone] = candidateZones.toSorted((a, b) => countNodesInZone(view, a) - countNodesInZone(view, b));
  return { action: 'add', node: `${prefix}-${view.epoch}`, zone: zone as string };
}

const planRemoval = ({ id, zone }: NodeView): AutoscaleStep => ({ action: 'remove', node: id, zone });

/**
 * Chooses the newest node in the zone with the most nodes. The last node of a zone stays if replicas would otherwise
 * have to share zones.
 */
function chooseNodeToRemove(
  { view, replication }: AutoscaleObservation,
  policy: AutoscalePolicy,
): NodeView | undefined {
  const activeNodes = upNodes(view);
  const hasSpareZones = new Set(activeNodes.map(({ zone }) => zone)).size > replication;
  const [bestCandidate] = activeNodes
    .filter(
      ({ id, zone }) =>
        isManagedNode(id, policy) &&
        !hasSiblingProcesses(view, id) &&
        (hasSpareZones || countNodesInZone(view, zone) > 1),
    )
    .sort(
      (a, b) =>
        countNodesInZone(view, b.zone) - countNodesInZone(view, a.zone) ||
        b.id.localeCompare(a.id, 'en', { numeric: true }),
    );
  return bestCandidate;
}

function planScaleIn(observation: AutoscaleObservation, policy: AutoscalePolicy, reason: string): StepDecision {
  const [problem] = observation.view.problems;
  if (problem !== undefined) return { why: `no node is removed while there is a problem: ${problem}` };
  const node = chooseNodeToRemove(observation, policy);
  if (node !== undefined) return { step: planRemoval(node), why: reason };
  return { why: `${reason}, but no node named ${policy.prefix}-NUMBER can be removed` };
}

export function nextStep(
  observation: AutoscaleObservation,
  policy: AutoscalePolicy,
  { nodes, wantedNodes }: ScalingAdvice,
): StepDecision {
  const { view } = observation;
  const minNodes = minNodesOf(observation, policy);
  const nodesUpText = `${pluralize(nodes, 'node')} up`;
  // The minimum is checked first, because pending replica moves may be waiting for the missing node.
  if (nodes < minNodes)
    return { step: planAddition(view, policy), why: `${nodesUpText}, and ${minNodes} is the minimum` };
  if (remainingMoveCount(view) > 0 || view.nodes.some(({ condition }) => condition === 'draining'))
    return { why: `${nodesUpText}; replicas are being moved` };
  if (!view.load.isComplete) return { why: `${nodesUpText}; the manager is still collecting load reports` };
  const reason = `${nodesUpText}, and the load needs ${wantedNodes}`;
  if (wantedNodes > nodes && nodes < policy.maxNodes) return { step: planAddition(view, policy), why: reason };
  const deadNode = view.nodes.find(
    ({ id, condition, replicas }) =>
      isManagedNode(id, policy) && !hasSiblingProcesses(view, id) && condition === 'down' && replicas === 0,
  );
  if (deadNode !== undefined)
    return {
      step: planRemoval(deadNode),
      why: `${deadNode.id} is down, and its replicas have been rebuilt on other nodes`,
    };
  if (wantedNodes > nodes) return { why: `${nodesUpText}; the load needs more, but ${policy.maxNodes} is the maximum` };
  if (wantedNodes === nodes) return { why: `${nodesUpText}, which matches the load` };
  return nodes > minNodes ? planScaleIn(observation, policy, reason) : { why: `${nodesUpText}, which is the minimum` };
}
