/** Joining an existing cluster: a new node repeats its request to the manager until it is in the map. */
import {
  isRingraftError,
  isServedLevel,
  lowestServedLevel,
  type NodeId,
  noMajorityCodes,
  pause,
  RingraftError,
  waitLogLevel,
} from '../../../base/index.js';
import { type BusRuntime, NodeCalls } from '../../../protocol/transport/index.js';
import {
  type ClusterMap,
  clusterIdHeader,
  featureLevelOf,
  isForeignMap,
  type MapNode,
  managerSubject,
  type NodeResponse,
} from '../../../protocol/wire/index.js';
import type { NameClaim } from '../node-names/name-claim.js';
import { subjectInScope } from './directory-marks.js';

const requestIntervalMs = 250;
const firstLogDelayMs = 2000;
const logIntervalMs = 10_000;

/** The attributes that a node reports when it joins. */
export type NodeAttributes = Pick<MapNode, 'zone' | 'weight' | 'host' | 'region'>;

export type JoiningDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly cluster: string;
  readonly node: { readonly id: NodeId; readonly level: number } & NodeAttributes;
  readonly nameClaim: Pick<NameClaim, 'acquire' | 'release'>;
  /** A directory with a cluster id joins only that cluster. */
  readonly directory?: { readonly clusterId?: string | undefined };
  /** The id of the cluster to join, unless it has none yet. */
  readonly scope?: string | undefined;
  readonly stopSignal?: AbortSignal;
};

/**
 * Resolves with a map that includes the node, waiting for a manager as long as it takes. Rejects if the node is
 * refused, and with CLOSED if `stopSignal` is aborted.
 */
export async function joinCluster({
  bus,
  clock,
  logger,
  cluster,
  node,
  nameClaim,
  directory,
  scope = directory?.clusterId,
  stopSignal,
}: JoiningDeps): Promise<ClusterMap> {
  using calls = new NodeCalls({ bus, clock });
  let outcome: ClusterMap | RingraftError | undefined;
  const ownClusterId = directory?.clusterId;
  const subject = subjectInScope(managerSubject(cluster), scope);
  const headers = ownClusterId === undefined ? undefined : { [clusterIdHeader]: ownClusterId };
  const noManagerReason = ownClusterId === undefined ? noManagerMessage : noOwnManagerMessage(ownClusterId);
  let blocker = noManagerReason;
  const isOwnCluster = (map: ClusterMap): boolean => ownClusterId === undefined || !isForeignMap(map, ownClusterId);
  const onJoinResponse = (response: NodeResponse): void => {
    const result = response.noResponders ? noManagerReason : joinResultOf(response);
    if (typeof result === 'string') blocker = result;
    else if (isRingraftError(result) || isOwnCluster(result)) outcome ??= result;
  };
  let currentMap: ClusterMap | undefined;
  const onMapResponse = (response: NodeResponse): void => {
    const { map } = response;
    if (map === undefined) onJoinResponse(response);
    else if (!isOwnCluster(map)) return;
    else if (isServedLevel(featureLevelOf(map)) || map.nodes.some(({ id }) => id === node.id)) {
      currentMap = map;
      calls.call(subject, { op: 'join', node }, onJoinResponse, headers);
    } else blocker = notUpgradedMessage;
  };
  const startedMs = clock.nowMs();
  for (let nextLogMs = startedMs + firstLogDelayMs; outcome === undefined;) {
    // The manager defers a name until gossip declares its node dead. If that node still runs, waiting is pointless.
    if (currentMap !== undefined) {
      await nameClaim.acquire(currentMap);
      nameClaim.release();
    }
    calls.call(subject, { op: 'map' }, onMapResponse, headers);
    await pause(clock, requestIntervalMs);
    if (stopSignal?.aborted === true)
      throw new RingraftError('CLOSED', 'stopped before the node had joined the cluster');
    if (outcome === undefined && clock.nowMs() >= nextLogMs) {
      nextLogMs += logIntervalMs;
      logger[waitLogLevel(clock.nowMs() - startedMs)](
        { cluster, obstacle: blocker },
        'not admitted to the cluster yet: retrying',
      );
    }
  }
  if (isRingraftError(outcome)) throw outcome;
  return outcome;
}

export const noManagerMessage = 'the cluster has no manager at the moment, or no cluster has that name';
/** A new member would wait at the upgrade barrier, while the manager moved replicas to it. */
const notUpgradedMessage = `the cluster is below feature level ${lowestServedLevel}: start all its nodes with this release first`;
const noOwnManagerMessage = (id: string): string =>
  `the data directory belongs to the cluster with id ${id}, which has no manager: to join another one, start the node empty`;

/** A string describes a transient obstacle, so the request should be repeated. */
function joinResultOf({ map, error, problem }: NodeResponse): ClusterMap | RingraftError | string {
  if (map !== undefined) return map;
  if (error === undefined) return `the response of the manager ${problem ?? 'contains no cluster map'}`;
  const { code, message } = error;
  const isTransient = [...noMajorityCodes, 'NOT_LEADER', 'BUSY'].includes(code);
  return isTransient ? message : new RingraftError(code, `the cluster refuses this node: ${message}`);
}
