/**
 * Chooses the autoscaler's next step: which node to add or remove. Pure.
 *
 * Invariant: the autoscaler removes only nodes that it has named itself.
 */
import { isNodeId } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import { movesLeft } from '../../client/admin/index.js';
import { type ClusterView, isObject, type NodeView } from '../../protocol/wire/index.js';
import { type Advice, type Seen, type Targets, upNodes } from './advice.js';

export type Policy = {
  readonly minNodes: number;
  readonly maxNodes: number;
  readonly targets: Targets;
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

export type Step = {
  /**
   * `await`: the add command has run, and the node has yet to join. `remove`: the node is drained and decommissioned,
   * and then the remove command runs.
   */
  readonly action: 'add' | 'await' | 'remove';
  readonly node: string;
  readonly zone: string;
};

/** `why` explains the step, or why there is none. */
export type Choice = { readonly step?: Step; readonly why: string };

const actions: readonly unknown[] = ['add', 'await', 'remove'] satisfies Step['action'][];

const isOwn = (node: string, { prefix }: Policy): boolean =>
  node.startsWith(`${prefix}-`) && /^\d+$/.test(node.slice(prefix.length + 1));

/**
 * Whether `kvd --processes` runs further nodes beside this one. They would stop with its machine, but are not drained
 * with it.
 */
export const hasSiblings = (view: ClusterView, node: string): boolean =>
  view.nodes.some(({ id }) => id.startsWith(`${node}-p`));

export const minNodesOf = ({ replication }: Seen, { minNodes }: Policy): number => Math.max(minNodes, replication);

/** Validates a step stored as JSON. Returns undefined unless this autoscaler could have started it. */
export function stepIn(kept: unknown, policy: Policy): Step | undefined {
  if (!isObject(kept)) return undefined;
  const { action, node, zone } = kept;
  // Zone names have the same syntax as node names.
  const isName = (name: unknown): name is string => typeof name === 'string' && isNodeId(name);
  if (!actions.includes(action) || !isName(node) || !isName(zone) || !isOwn(node, policy)) return undefined;
  return { action: action as Step['action'], node, zone };
}

export const stepWords = ({ action, node, zone }: Step): string =>
  action === 'remove' ? `remove ${node}` : `add ${node} in zone ${zone}`;

const nodesIn = (view: ClusterView, zone: string): number => upNodes(view).filter((node) => node.zone === zone).length;

/**
 * Adds a node in the zone with the fewest nodes. Its number is the epoch of the cluster map, so no earlier node had the
 * same name.
 */
function addition(view: ClusterView, { prefix, zones }: Policy): Step {
  const known = zones.length > 0 ? zones : view.nodes.map(({ zone }) => zone);
  const [zone] = known.toSorted((a, b) => nodesIn(view, a) - nodesIn(view, b));
  return { action: 'add', node: `${prefix}-${view.epoch}`, zone: zone as string };
}

const removal = ({ id, zone }: NodeView): Step => ({ action: 'remove', node: id, zone });

/**
 * Chooses the newest node in the zone with the most nodes. The last node of a zone stays if replicas would otherwise
 * have to share zones.
 */
function leaver({ view, replication }: Seen, policy: Policy): NodeView | undefined {
  const up = upNodes(view);
  const hasSpareZones = new Set(up.map(({ zone }) => zone)).size > replication;
  const [first] = up
    .filter(({ id, zone }) => isOwn(id, policy) && !hasSiblings(view, id) && (hasSpareZones || nodesIn(view, zone) > 1))
    .sort((a, b) => nodesIn(view, b.zone) - nodesIn(view, a.zone) || b.id.localeCompare(a.id, 'en', { numeric: true }));
  return first;
}

function fewer(seen: Seen, policy: Policy, why: string): Choice {
  const [problem] = seen.view.problems;
  if (problem !== undefined) return { why: `no node is removed while there is a problem: ${problem}` };
  const node = leaver(seen, policy);
  if (node !== undefined) return { step: removal(node), why };
  return { why: `${why}, but no node named ${policy.prefix}-NUMBER can be removed` };
}

export function nextStep(seen: Seen, policy: Policy, { nodes, wantedNodes }: Advice): Choice {
  const { view } = seen;
  const minNodes = minNodesOf(seen, policy);
  const there = `${counted(nodes, 'node')} up`;
  // The minimum is checked first, because pending replica moves may be waiting for the missing node.
  if (nodes < minNodes) return { step: addition(view, policy), why: `${there}, and ${minNodes} is the minimum` };
  if (movesLeft(view) > 0 || view.nodes.some(({ condition }) => condition === 'draining'))
    return { why: `${there}; replicas are being moved` };
  if (view.load?.isComplete !== true) return { why: `${there}; the manager is still collecting load reports` };
  const why = `${there}, and the load needs ${wantedNodes}`;
  if (wantedNodes > nodes && nodes < policy.maxNodes) return { step: addition(view, policy), why };
  const lost = view.nodes.find(
    ({ id, condition, replicas }) =>
      isOwn(id, policy) && !hasSiblings(view, id) && condition === 'down' && replicas === 0,
  );
  if (lost !== undefined)
    return { step: removal(lost), why: `${lost.id} is down, and its replicas have been rebuilt on other nodes` };
  if (wantedNodes > nodes) return { why: `${there}; the load needs more, but ${policy.maxNodes} is the maximum` };
  if (wantedNodes === nodes) return { why: `${there}, which matches the load` };
  return nodes > minNodes ? fewer(seen, policy, why) : { why: `${there}, which is the minimum` };
}
