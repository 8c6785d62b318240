/**
 * Joins a sibling, which is an additional node of a multi-process kvd, to the cluster, and removes it again.
 *
 * Invariants:
 * 1. A sibling joins only once the map has the first node's host, and with that host. Otherwise two replicas of a shard
 *    could share the machine.
 * 2. It never takes the name of a node on another host.
 * 3. A leaving sibling never joins, and serves until the manager's map no longer contains it.
 * 4. It asks no other cluster of the same name for a change.
 */
import { assert, isRingraftError, RingraftError, type Runtime, retryUntilAvailable } from '../../../base/index.js';
import { decodeSavedMap, type NodeOrigin } from '../../../node/cluster/index.js';
import type { WithAdmin } from '../../../protocol/calls/index.js';
import { type ClusterMap, clusterIdOf, type MapNode } from '../../../protocol/wire/index.js';
import type { NodeMetadata } from '../../../storage/state-machine/index.js';
import { retryWhileDiskIsFull } from '../data-directory/start-space.js';
import type { NodeProcessSpec } from './node-processes.js';
import { type SiblingMarker, SiblingMarkers } from './sibling-markers.js';

const retryMs = 500;

export type ManagerClient = WithAdmin<'manage'> & { close(): Promise<void> };

export type SiblingDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly stopping: AbortSignal;
  readonly nodeMetadata: Pick<NodeMetadata, 'savedMap'>;
  /** The cluster id in the sibling's data directory, or else in the first node's. */
  readonly clusterId: () => Promise<string | undefined>;
  readonly connect: () => Promise<ManagerClient>;
};

const joinOriginOf = ({ id: _id, condition: _condition, ...placement }: MapNode): NodeOrigin => ({
  type: 'join',
  ...placement,
});
const findNode = (map: ClusterMap | undefined, nodeId: string): MapNode | undefined =>
  map?.nodes.find(({ id }) => id === nodeId);

async function fetchMap(manager: ManagerClient): Promise<ClusterMap> {
  const response = await manager.admin.manage({ op: 'map' });
  assert('map' in response, 'the response to a map request must contain a map');
  return response.map;
}

export class SiblingMembership {
  private readonly markers: SiblingMarkers;
  private isStopped = false;

  constructor(
    private readonly deps: SiblingDeps,
    private readonly processSpec: NodeProcessSpec,
  ) {
    this.markers = new SiblingMarkers(processSpec.directory);
  }

  /**
   * Determines how the node enters the cluster. Resolves with undefined if it has nothing to serve or was stopped.
   * Rejects with CONFIG if its name is taken.
   */
  async resolveOrigin(foundingOrigin: () => NodeOrigin): Promise<NodeOrigin | undefined> {
    const { role, nodeId } = this.processSpec;
    if (role === 'founding') {
      await this.setMarker('sibling');
      return foundingOrigin();
    }
    const savedMapBytes = await this.deps.nodeMetadata.savedMap();
    const savedMap = savedMapBytes === undefined ? undefined : decodeSavedMap(savedMapBytes);
    const ownNode = findNode(savedMap, nodeId);
    // A leaving node starts as a bootstrap node, because such a node does not ask to rejoin once the map has dropped
    // it.
    if (role === 'leaving') return savedMap && ownNode && { type: 'found', map: savedMap };
    if (ownNode !== undefined && (await this.markers.has('sibling'))) return joinOriginOf(ownNode);
    const firstNode = await this.retryWithManager('join', (manager) => this.ensureFirstNodeHost(manager));
    if (firstNode === undefined) return undefined;
    await this.setMarker('sibling');
    return joinOriginOf(firstNode);
  }

  /**
   * Decommissions the node if it is no longer requested, or cancels an earlier decommission if it is requested again.
   */
  async reconcileMembership(onLeft: () => void): Promise<void> {
    const { logger } = this.deps;
    const { role, nodeId: node, directory } = this.processSpec;
    if (role === 'leaving') {
      await this.setMarker('leaving');
      if ((await this.retryWithManager('leave', (manager) => this.requestDecommission(manager))) === undefined) return;
      await this.markers.clear('sibling');
      await this.markers.clear('leaving');
      logger.info({ directory }, 'this node has left the cluster: its directory can be deleted');
      onLeft();
    } else if (await this.markers.has('leaving')) {
      const response = await this.retryWithManager('rejoin', (manager) =>
        manager.admin.manage({ op: 'recommission', node }),
      );
      if (response !== undefined) await this.markers.clear('leaving');
    }
  }

  /** Stops retrying, because this incarnation of the node is ending. */
  stop(): void {
    this.isStopped = true;
  }

  private async setMarker(marker: SiblingMarker): Promise<void> {
    await retryWhileDiskIsFull(() => this.markers.set(marker), { ...this.deps, directory: this.processSpec.directory });
  }

  private async ensureFirstNodeHost(manager: ManagerClient): Promise<MapNode> {
    const { nodeId, first: firstSpec } = this.processSpec;
    assert(firstSpec !== undefined, 'a sibling process must know the first node');
    let map = await fetchMap(manager);
    if (findNode(map, firstSpec.nodeId)?.host === undefined) {
      await manager.admin.manage({ op: 'setNode', node: firstSpec.nodeId, host: firstSpec.host });
      map = await fetchMap(manager);
    }
    const firstNode = findNode(map, firstSpec.nodeId);
    if (firstNode?.host === undefined)
      throw new RingraftError(
        'BUSY',
        `the cluster does not know the host of ${firstSpec.nodeId} yet; if this lasts, set it with \`kvctl node set\``,
      );
    const sameNameNode = findNode(map, nodeId);
    if (sameNameNode === undefined || sameNameNode.host === firstNode.host) return firstNode;
    throw new RingraftError(
      'CONFIG',
      `processes: the cluster already has a node ${nodeId} that is not on host ${firstNode.host}. Decommission it, or use another --node`,
    );
  }

  /** The manager responds with BUSY while the node is being drained. */
  private async requestDecommission(manager: ManagerClient): Promise<true> {
    const { nodeId: node } = this.processSpec;
    if (findNode(await fetchMap(manager), node) !== undefined) await manager.admin.manage({ op: 'decommission', node });
    return true;
  }

  /** Retries until the attempt succeeds, and logs each new reason for failure. Resolves with undefined if stopped. */
  private async retryWithManager<T>(
    actionName: string,
    attempt: (manager: ManagerClient) => Promise<T>,
  ): Promise<T | undefined> {
    const { clock, logger, stopping: stopSignal, connect, clusterId } = this.deps;
    const runAttempt = async (): Promise<T | undefined> => {
      if (this.isStopped) return undefined;
      const manager = await connect();
      try {
        if (clusterIdOf(await fetchMap(manager)) !== (await clusterId()))
          throw new RingraftError(
            'BUSY',
            "the cluster that responds does not have the cluster id of this machine's data directory; if this lasts, check that this node connects to the right NATS servers",
          );
        return await attempt(manager);
      } finally {
        await manager.close();
      }
    };
    const isPermanent = (error: unknown): boolean => isRingraftError(error, 'CONFIG');
    return retryUntilAvailable(runAttempt, {
      clock,
      logger,
      stopSignal,
      dependencyName: `the cluster to let this node ${actionName}`,
      isPermanent,
      isExpected: ({ code }) => code !== 'DENIED',
      pauseMs: retryMs,
    });
  }
}
