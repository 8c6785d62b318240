/**
 * Determines which side of a fault a client is on: beside a node that can reach a majority, or beside one that cannot.
 */
import { brokerOf, type FaultSpec, linkEffectsOf } from '../../../src/tools/faults/index.js';
import type { FaultSide } from './availability.js';

/**
 * A node's side depends on how many nodes' brokers have a two-way link with its own, because messages travel over one
 * link and are never relayed. With fewer replicas than nodes, a shard's own majority may be on the other side.
 */
export function sidesOf(spec: FaultSpec, nodes: readonly string[]): Readonly<Record<string, FaultSide>> {
  const cutLinks = new Set(cutLinksOf(spec, nodes));
  const canReach = (from: string, to: string): boolean => from === to || !cutLinks.has(`${from} ${to}`);
  return Object.fromEntries(
    nodes.map((node) => {
      const reachableCount = nodes.filter((peer) => canReach(node, peer) && canReach(peer, node)).length;
      const isBrokerDown = spec.kind === 'broker-restart' && spec.node === node;
      return [node, !isBrokerDown && reachableCount > nodes.length / 2 ? 'majority' : 'minority'];
    }),
  );
}

function cutLinksOf(spec: FaultSpec, nodes: readonly string[]): readonly string[] {
  switch (spec.kind) {
    case 'split':
    case 'isolate':
    case 'bridge':
    case 'majorities-ring':
    case 'one-way': {
      const nodeByBroker = new Map(nodes.map((node) => [brokerOf(node), node]));
      const cutEffects = linkEffectsOf(spec, nodes).filter(({ effect }) => effect.cut === true);
      return cutEffects.map(({ from, to }) => `${nodeByBroker.get(from)} ${nodeByBroker.get(to)}`);
    }
    default:
      return [];
  }
}
