/**
 * Spreads the nodes evenly over the nats-servers, before they know of each other. At random, the busiest of twelve
 * servers would carry three of twelve nodes.
 */

type ListedNode = { readonly id: string; readonly region?: string | undefined };

/**
 * The position in `nats.servers` at which the node connects first, or undefined for a random one. That list has the
 * servers of the node's region. A node that joins lists only itself, so its number counts: `n4` follows three founders.
 * Further processes, such as `n4-p2`, start at the server of their machine.
 */
export function firstServerOf(nodeId: string, nodes: readonly ListedNode[]): number | undefined {
  const firstNodeId = nodeId.replace(/-p\d+$/, '');
  const node = nodes.find(({ id }) => id === nodeId) ?? nodes.find(({ id }) => id === firstNodeId);
  if (node !== undefined && nodes.length > 1) return nodes.filter(({ region }) => region === node.region).indexOf(node);
  const digits = /\d{1,9}$/.exec(firstNodeId)?.[0];
  return digits === undefined || node?.region !== undefined ? undefined : Number(digits) - 1;
}
