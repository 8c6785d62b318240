/** Parses `--add` and `--remove` of `kvctl ring plan`. */
import { closest, isNodeId, type NodeId, RingraftError } from '../../../base/index.js';
import { parseNodeId, parseWeight, parseZone } from '../../../base/text/index.js';
import { type PlacementNode, regionsOf } from '../../../protocol/ring/index.js';

const wrong = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

/** Values are separated by commas. `run` joins a repeated option into such a list. */
const listOf = (given: string | undefined): readonly string[] => given?.split(',') ?? [];

const numberPattern = /^\d+(\.\d+)?$/;

/** Parses the `host=m1` and `region=eu` parts of a node specification. */
function parseLocation(parts: readonly string[], given: string): Pick<PlacementNode, 'host' | 'region'> {
  const named: { host?: string; region?: string } = {};
  for (const part of parts) {
    const kind = part.slice(0, part.indexOf('='));
    if ((kind !== 'host' && kind !== 'region') || kind in named) {
      throw wrong(`invalid ${part} in --add ${given}: only host=NAME and region=NAME are allowed, each once`);
    }
    named[kind] = parseZone(part.slice(kind.length + 1), `--add ${given}`, kind);
  }
  return named;
}

/**
 * Parses `n4:z4`, `n4:z4:2` or `n4:2:z4`. With three parts, a number in the middle is the weight unless the last part
 * is a number too.
 */
function parseNode(given: string): PlacementNode {
  const parts = given.split(':');
  const [id = '', second = '', third, ...rest] = parts.filter((part) => !part.includes('='));
  const isWeightFirst = third !== undefined && numberPattern.test(second) && !numberPattern.test(third);
  const [zone, weightText] = isWeightFirst ? [third, second] : [second, third ?? '1'];
  if (zone === '' || rest.length > 0) {
    throw wrong(`--add must be node:zone, node:zone:weight or node:weight:zone, not ${given}`);
  }
  return {
    id: parseNodeId(id, '--add'),
    zone: parseZone(zone, `--add ${given}`),
    weight: parseWeight(weightText, `--add ${given}`),
    ...parseLocation(
      parts.filter((part) => part.includes('=')),
      given,
    ),
  };
}

export type Changes = { readonly added: readonly PlacementNode[]; readonly removed: readonly NodeId[] };

export function parseChanges(add: string | undefined, remove: string | undefined): Changes {
  const added = listOf(add).map(parseNode);
  const removed = listOf(remove).map((id) => {
    if (!isNodeId(id)) throw wrong(`--remove: invalid node name ${JSON.stringify(id)}`);
    return id;
  });
  const seen = new Set<string>();
  for (const id of [...added.map((node) => node.id), ...removed]) {
    if (seen.has(id)) throw wrong(`${id} is given more than once`);
    seen.add(id);
  }
  return { added, removed };
}

/** Validates the changes and returns the resulting list of nodes. */
export function changedNodes(nodes: readonly PlacementNode[], { added, removed }: Changes): readonly PlacementNode[] {
  const known = nodes.map(({ id }): string => id);
  for (const { id } of added) if (known.includes(id)) throw wrong(`--add: node ${id} already exists`);
  const unnamed = added.find(({ region }) => region === undefined);
  if (unnamed !== undefined && regionsOf(nodes).length > 0) {
    throw wrong(
      `--add: the cluster has regions, so ${unnamed.id} needs one: ${unnamed.id}:${unnamed.zone}:region=${nodes[0]?.region}`,
    );
  }
  for (const id of removed) {
    if (known.includes(id)) continue;
    const guess = closest(id, known);
    throw wrong(`--remove: node ${id} not found${guess === undefined ? '' : `; did you mean ${guess}?`}`);
  }
  return [...nodes.filter(({ id }) => !removed.includes(id)), ...added];
}
