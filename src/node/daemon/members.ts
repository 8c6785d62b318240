/**
 * Determines the nodes that one kvd runs: the first one, named by `--node`, and its siblings `<first>-p2`, `<first>-p3`
 * and so on.
 *
 * Invariants:
 * 1. The first node has the same id and directory as it would have alone.
 * 2. A sibling that has joined the cluster runs until it has left it, even if fewer processes are requested.
 */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { isNodeId, type NodeId, RingraftError } from '../../base/index.js';
import type { ClusterConfig } from '../../protocol/config/index.js';
import type { DaemonFlags } from './flags.js';
import { shareOfMemory } from './memory-plan.js';
import { SiblingMarkers } from './sibling-markers.js';
import { namesIn } from './state-directory.js';

export type Member = {
  readonly nodeId: NodeId;
  readonly directory: string;
  /**
   * A sibling is `founding` if the configuration names it, `new` if it has not joined yet, `joined` if it has, and
   * `leaving` if it is no longer requested.
   */
  readonly role: 'first' | 'founding' | 'new' | 'joined' | 'leaving';
  /** For a sibling: the first node, and the host name to assign to that node if the cluster knows none. */
  readonly first?: { readonly nodeId: NodeId; readonly host: string };
  /** The node's share of the memory limit. Undefined if there is no limit. */
  readonly memoryBytes: number | undefined;
};

const refusal = (message: string): RingraftError => new RingraftError('CONFIG', message);

export const firstDirectory = (flags: DaemonFlags, config: ClusterConfig): string =>
  flags.data ?? join(config.dataDirectory, flags.node);

/** Returns the first node followed by its siblings. Throws CONFIG. */
export async function membersOf(
  flags: DaemonFlags,
  config: ClusterConfig,
  cores = availableParallelism(),
): Promise<readonly [Member, ...Member[]]> {
  const own = config.nodes.find(({ id }) => id === flags.node);
  if (own === undefined) {
    const known = config.nodes.map(({ id }) => id).join(', ');
    throw refusal(
      `node ${flags.node} is not in the configuration, which lists ${known}. Use one of these, or add a new node with --join`,
    );
  }
  const processes = config.processes === 'cores' ? cores : config.processes;
  // `--data` may be the root of a volume, so siblings go inside it, not beside it.
  const root = flags.data ?? config.dataDirectory;
  const marked = await markedNumbers(root, own.id);
  const asked = Array.from({ length: processes - 1 }, (_, at) => at + 2);
  const numbers = [...asked, ...marked.filter((number) => number > processes)];
  if (numbers.length > 0 && flags.faults !== undefined)
    throw refusal('--faults cannot be used with more than one process');
  const memoryBytes = shareOfMemory(config, 1 + numbers.length);
  const first = { nodeId: own.id, host: own.host ?? own.id };
  const siblings = numbers.map((number): Member => {
    const nodeId = `${own.id}-p${number}`;
    if (!isNodeId(nodeId))
      throw refusal(`processes: the node id ${nodeId} would exceed 63 characters. Use a shorter --node`);
    const named = config.nodes.find(({ id }) => id === nodeId);
    const member = { nodeId, directory: join(root, nodeId), first, memoryBytes };
    if (named === undefined)
      return { ...member, role: number > processes ? 'leaving' : marked.includes(number) ? 'joined' : 'new' };
    if (number > processes)
      throw refusal(
        `processes: with fewer processes, ${nodeId} would leave the cluster. Remove it from "nodes" in the configuration first`,
      );
    if (named.host === undefined || named.host !== own.host)
      throw refusal(
        `processes: ${nodeId} is also a node in the configuration. If it runs on this machine, give it the same "host" as ${own.id}`,
      );
    return { ...member, role: 'founding' };
  });
  return [{ nodeId: own.id, directory: firstDirectory(flags, config), role: 'first', memoryBytes }, ...siblings];
}

/**
 * The numbers of the siblings that earlier starts left here, in ascending order. Read errors are left for the first
 * node to report.
 */
async function markedNumbers(root: string, first: NodeId): Promise<readonly number[]> {
  const pattern = new RegExp(`^${first}-p([1-9]\\d*)$`);
  const numbers: number[] = [];
  for (const name of await namesIn(root).catch(() => [])) {
    const [, digits] = pattern.exec(name) ?? [];
    if (digits !== undefined && (await new SiblingMarkers(join(root, name)).has('sibling')))
      numbers.push(Number(digits));
  }
  return numbers.sort((a, b) => a - b);
}
