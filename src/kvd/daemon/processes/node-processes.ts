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
import { isNodeId, type NodeId, RingraftError } from '../../../base/index.js';
import type { ClusterConfig } from '../../../protocol/config/index.js';
import { listDirectory } from '../data-directory/state-directory.js';
import type { DaemonFlags } from '../flags.js';
import { memoryLimitPerNode } from '../memory/memory-plan.js';
import { SiblingMarkers } from './sibling-markers.js';

export type NodeProcessSpec = {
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

const configError = (message: string): RingraftError => new RingraftError('CONFIG', message);

export const firstNodeDirectory = (flags: DaemonFlags, config: ClusterConfig): string =>
  flags.data ?? join(config.dataDirectory, flags.node);

/** Returns the first node followed by its siblings. Throws CONFIG. */
export async function planNodeProcesses(
  flags: DaemonFlags,
  config: ClusterConfig,
  cores = availableParallelism(),
): Promise<readonly [NodeProcessSpec, ...NodeProcessSpec[]]> {
  const nodeConfig = config.nodes.find(({ id }) => id === flags.node);
  if (nodeConfig === undefined) {
    const configuredIds = config.nodes.map(({ id }) => id).join(', ');
    throw configError(
      `node ${flags.node} is not in the configuration, which lists ${configuredIds}. Use one of these, or add a new node with --join`,
    );
  }
  const processes = config.processes === 'cores' ? cores : config.processes;
  // `--data` may be the root of a volume, so siblings go inside it, not beside it.
  const rootDirectory = flags.data ?? config.dataDirectory;
  const existingNumbers = await findSiblingNumbers(rootDirectory, nodeConfig.id);
  const requestedNumbers = Array.from({ length: processes - 1 }, (_, index) => index + 2);
  const siblingNumbers = [...requestedNumbers, ...existingNumbers.filter((siblingNumber) => siblingNumber > processes)];
  if (siblingNumbers.length > 0 && flags.faults !== undefined)
    throw configError('--faults cannot be used with more than one process');
  const memoryBytes = memoryLimitPerNode(config, 1 + siblingNumbers.length);
  const first = { nodeId: nodeConfig.id, host: nodeConfig.host ?? nodeConfig.id };
  const siblings = siblingNumbers.map((siblingNumber): NodeProcessSpec => {
    const nodeId = `${nodeConfig.id}-p${siblingNumber}`;
    if (!isNodeId(nodeId))
      throw configError(`processes: the node id ${nodeId} would exceed 63 characters. Use a shorter --node`);
    const siblingConfig = config.nodes.find(({ id }) => id === nodeId);
    const baseSpec = { nodeId, directory: join(rootDirectory, nodeId), first, memoryBytes };
    if (siblingConfig === undefined)
      return {
        ...baseSpec,
        role: siblingNumber > processes ? 'leaving' : existingNumbers.includes(siblingNumber) ? 'joined' : 'new',
      };
    if (siblingNumber > processes)
      throw configError(
        `processes: with fewer processes, ${nodeId} would leave the cluster. Remove it from "nodes" in the configuration first`,
      );
    if (siblingConfig.host === undefined || siblingConfig.host !== nodeConfig.host)
      throw configError(
        `processes: ${nodeId} is also a node in the configuration. If it runs on this machine, give it the same "host" as ${nodeConfig.id}`,
      );
    return { ...baseSpec, role: 'founding' };
  });
  return [
    { nodeId: nodeConfig.id, directory: firstNodeDirectory(flags, config), role: 'first', memoryBytes },
    ...siblings,
  ];
}

/**
 * The numbers of the siblings that earlier starts left here, in ascending order. Read errors are left for the first
 * node to report.
 */
async function findSiblingNumbers(rootDirectory: string, firstNodeId: NodeId): Promise<readonly number[]> {
  const pattern = new RegExp(`^${firstNodeId}-p([1-9]\\d*)$`);
  const siblingNumbers: number[] = [];
  for (const name of await listDirectory(rootDirectory).catch(() => [])) {
    const [, digits] = pattern.exec(name) ?? [];
    if (digits !== undefined && (await new SiblingMarkers(join(rootDirectory, name)).has('sibling')))
      siblingNumbers.push(Number(digits));
  }
  return siblingNumbers.sort((a, b) => a - b);
}
