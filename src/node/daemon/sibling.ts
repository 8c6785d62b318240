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
import {
  assert,
  type Clock,
  isRingraftError,
  type Logger,
  levelFor,
  RingraftError,
  retryUntilAvailable,
  supports,
} from '../../base/index.js';
import {
  type ClusterMap,
  clusterIdOf,
  levelOf,
  type ManagerAnswer,
  type ManagerRequest,
  type MapNode,
} from '../../protocol/wire/index.js';
import type { NodeMetadata } from '../../storage/state-machine/index.js';
import { decodeSavedMap, type Origin } from '../cluster/index.js';
import type { Member } from './members.js';
import { type Marker, SiblingMarkers } from './sibling-markers.js';
import { retryWhileDiskIsFull } from './start-space.js';

const retryMs = 500;

export type ManagerClient = { manage(request: ManagerRequest): Promise<ManagerAnswer>; close(): Promise<void> };

export type SiblingParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stopping: AbortSignal;
  readonly notebook: Pick<NodeMetadata, 'savedMap'>;
  /** The cluster id in the sibling's data directory, or else in the first node's. */
  readonly clusterId: () => Promise<string | undefined>;
  readonly connect: () => Promise<ManagerClient>;
};

const joiningAs = ({ id: _id, condition: _condition, ...standing }: MapNode): Origin => ({ type: 'join', ...standing });
const nodeIn = (map: ClusterMap | undefined, nodeId: string): MapNode | undefined =>
  map?.nodes.find(({ id }) => id === nodeId);

async function mapFrom(manager: ManagerClient): Promise<ClusterMap> {
  const answer = await manager.manage({ op: 'map' });
  assert('map' in answer, 'the response to a map request must contain a map');
  return answer.map;
}

export class Sibling {
  private readonly marks: SiblingMarkers;
  private isStopped = false;

  constructor(
    private readonly parts: SiblingParts,
    private readonly member: Member,
  ) {
    this.marks = new SiblingMarkers(member.directory);
  }

  /**
   * Determines how the node enters the cluster. Resolves with undefined if it has nothing to serve or was stopped.
   * Rejects with CONFIG if its name is taken.
   */
  async origin(founding: () => Origin): Promise<Origin | undefined> {
    const { role, nodeId } = this.member;
    if (role === 'founding') {
      await this.mark('sibling');
      return founding();
    }
    const bytes = await this.parts.notebook.savedMap();
    const saved = bytes === undefined ? undefined : decodeSavedMap(bytes);
    const own = nodeIn(saved, nodeId);
    // A leaving node starts as a bootstrap node, because such a node does not ask to rejoin once the map has dropped
    // it.
    if (role === 'leaving') return saved && own && { type: 'found', map: saved };
    if (own !== undefined && (await this.marks.has('sibling'))) return joiningAs(own);
    const first = await this.until('join', (manager) => this.firstWithHost(manager));
    if (first === undefined) return undefined;
    await this.mark('sibling');
    return joiningAs(first);
  }

  /**
   * Decommissions the node if it is no longer requested, or cancels an earlier decommission if it is requested again.
   */
  async followWish(onLeft: () => void): Promise<void> {
    const { logger } = this.parts;
    const { role, nodeId: node, directory } = this.member;
    if (role === 'leaving') {
      await this.mark('leaving');
      if ((await this.until('leave', (manager) => this.leave(manager))) === undefined) return;
      await this.marks.clear('sibling');
      await this.marks.clear('leaving');
      logger.info({ directory }, 'this node has left the cluster: its directory can be deleted');
      onLeft();
    } else if (await this.marks.has('leaving')) {
      const answer = await this.until('rejoin', (manager) => manager.manage({ op: 'recommission', node }));
      if (answer !== undefined) await this.marks.clear('leaving');
    }
  }

  /** Stops retrying, because this incarnation of the node is ending. */
  stop(): void {
    this.isStopped = true;
  }

  private async mark(mark: Marker): Promise<void> {
    await retryWhileDiskIsFull(() => this.marks.set(mark), { ...this.parts, directory: this.member.directory });
  }

  private async firstWithHost(manager: ManagerClient): Promise<MapNode> {
    const { nodeId, first: given } = this.member;
    assert(given !== undefined, 'a sibling process must know the first node');
    let map = await mapFrom(manager);
    if (!supports(levelOf(map), 'hostsAndRegions'))
      throw new RingraftError(
        'BUSY',
        `--processes requires feature level ${levelFor('hostsAndRegions')}, but the cluster is at ${levelOf(map)}: finish upgrading the nodes`,
      );
    if (nodeIn(map, given.nodeId)?.host === undefined) {
      await manager.manage({ op: 'setNode', node: given.nodeId, host: given.host });
      map = await mapFrom(manager);
    }
    const first = nodeIn(map, given.nodeId);
    if (first?.host === undefined)
      throw new RingraftError(
        'BUSY',
        `the cluster does not know the host of ${given.nodeId} yet; if this lasts, set it with \`kvctl node set\``,
      );
    const namesake = nodeIn(map, nodeId);
    if (namesake === undefined || namesake.host === first.host) return first;
    throw new RingraftError(
      'CONFIG',
      `processes: the cluster already has a node ${nodeId} that is not on host ${first.host}. Decommission it, or use another --node`,
    );
  }

  /** The manager responds with BUSY while the node is being drained. */
  private async leave(manager: ManagerClient): Promise<true> {
    const { nodeId: node } = this.member;
    if (nodeIn(await mapFrom(manager), node) !== undefined) await manager.manage({ op: 'decommission', node });
    return true;
  }

  /** Retries until the attempt succeeds, and logs each new reason for failure. Resolves with undefined if stopped. */
  private async until<T>(what: string, attempt: (manager: ManagerClient) => Promise<T>): Promise<T | undefined> {
    const { clock, logger, stopping, connect, clusterId } = this.parts;
    const ask = async (): Promise<T | undefined> => {
      if (this.isStopped) return undefined;
      const manager = await connect();
      try {
        if (clusterIdOf(await mapFrom(manager)) !== (await clusterId()))
          throw new RingraftError(
            'BUSY',
            "the cluster that responds does not have the cluster id of this machine's data directory; if this lasts, check that this node connects to the right NATS servers",
          );
        return await attempt(manager);
      } finally {
        await manager.close();
      }
    };
    const isFinal = (error: unknown): boolean => isRingraftError(error, 'CONFIG');
    return retryUntilAvailable(ask, {
      clock,
      logger,
      stopping,
      what: `the cluster to let this node ${what}`,
      isFinal,
      isExpected: ({ code }) => code !== 'DENIED',
      pauseMs: retryMs,
    });
  }
}
