/** Parses `--add` and `--remove` of `kvctl ring plan`. */
import { closestName, isNodeId, type NodeId, RingraftError } from '../../../../base/index.js';
import { parseNodeId, parseWeight, parseZone } from '../../../../base/text/index.js';
import { type PlacementNode, regionsOf } from '../../../../protocol/ring/index.js';

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

const numberPattern = /^\d+(\.\d+)?$/;

/** Parses the `host=m1` and `region=eu` parts of a node specification. */
function parseLocation(parts: readonly string[], spec: string): Pick<PlacementNode, 'host' | 'region'> {
  const location: { host?: string; region?: string } = {};
  for (const part of parts) {
    const kind = part.slice(0, part.indexOf('='));
    if ((kind !== 'host' && kind !== 'region') || kind in location) {
      throw badRequest(`invalid ${part} in --add ${spec}: only host=NAME and region=NAME are allowed, each once`);
    }
    location[kind] = parseZone(part.slice(kind.length + 1), `--add ${spec}`, kind);
  }
  return location;
}

/**
 * Parses `n4:z4`, `n4:z4:2` or `n4:2:z4`. With three parts, a number in the middle is the weight unless the last part
 * is a number too.
 */
function parseNode(spec: string): PlacementNode {
  const parts = spec.split(':');
  const [id = '', second = '', third, ...extraParts] = parts.filter((part) => !part.includes('='));
  const isWeightFirst = third !== undefined && numberPattern.test(second) && !numberPattern.test(third);
  const [zone, weightText] = isWeightFirst ? [third, second] : [second, third ?? '1'];
  if (zone === '' || extraParts.length > 0) {
    throw badRequest(`--add must be node:zone, node:zone:weight or node:weight:zone, not ${spec}`);
  }
  return {
    id: parseNodeId(id, '--add'),
    zone: parseZone(zone, `--add ${spec}`),
    weight: parseWeight(weightText, `--add ${spec}`),
    ...parseLocation(
      parts.filter((part) => part.includes('=')),
      spec,
    ),
  };
}

export type RingNodeChanges = { readonly added: readonly PlacementNode[]; readonly removed: readonly NodeId[] };

export function parseChanges(add: readonly string[], remove: readonly string[]): RingNodeChanges {
  const added = add.map(parseNode);
  const removed = remove.map((id) => {
    if (!isNodeId(id)) throw badRequest(`--remove: invalid node name ${JSON.stringify(id)}`);
    return id;
  });
  const seenIds = new Set<string>();
  for (const id of [...added.map((node) => node.id), ...removed]) {
    if (seenIds.has(id)) throw badRequest(`${id} is given more than once`);
    seenIds.add(id);
  }
  return { added, removed };
}

/** Validates the changes and returns the resulting list of nodes. */
export function applyNodeChanges(
  nodes: readonly PlacementNode[],
  { added, removed }: RingNodeChanges,
): readonly PlacementNode[] {
  const existingIds = nodes.map(({ id }): string => id);
  for (const { id } of added) if (existingIds.includes(id)) throw badRequest(`--add: node ${id} already exists`);
  const nodeWithoutRegion = added.find(({ region }) => region === undefined);
  if (nodeWithoutRegion !== undefined && regionsOf(nodes).length > 0) {
    throw badRequest(
      `--add: the cluster has regions, so ${nodeWithoutRegion.id} needs one: ${nodeWithoutRegion.id}:${nodeWithoutRegion.zone}:region=${nodes[0]?.region}`,
    );
  }
  for (const id of removed) {
    if (existingIds.includes(id)) continue;
    const suggestion = closestName(id, existingIds);
    throw badRequest(
      `--remove: node ${id} not found${suggestion === undefined ? '' : `; did you mean ${suggestion}?`}`,
    );
  }
  return [...nodes.filter(({ id }) => !removed.includes(id)), ...added];
}
