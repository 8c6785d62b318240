/**
 * Spreads the nodes evenly over the nats-servers, before they know of each other. At random, the busiest of twelve
 * servers would carry three of twelve nodes.
 */

/**
 * The position in `nats.servers` at which the node connects first, or undefined for a random one. A node that joins is
 * in no list, so the numbers in its name count: `n4` follows three founders. They are added, because `n1-p2` has two.
 */
export function firstServerOf(nodeId: string, founders: readonly { readonly id: string }[]): number | undefined {
  const position = founders.findIndex(({ id }) => id === nodeId);
  if (position >= 0 && founders.length > 1) return position;
  const numbers = nodeId.match(/\d{1,9}/g);
  return numbers?.reduce((sum, digits) => sum + Number(digits), -1);
}
