/** Determines the map that a node starts from: its saved one, the founding map, or that of the cluster it joins. */
import { type NodeId, newestFeatureLevel, type Random } from '../../../base/index.js';
import { type ClusterMap, joiningSubject } from '../../../protocol/wire/index.js';
import type { NodeMetadata } from '../../../storage/state-machine/index.js';
import type { DirectoryLevel } from '../../multiraft/index.js';
import { decodeSavedMap, encodeSavedMap } from '../map/map-subscriber.js';
import type { NameClaim } from '../node-names/name-claim.js';
import { enterGeneration, exclusionError, GenerationCheck } from '../recovery/generations.js';
import { clusterIdOrNone } from '../strays/census.js';
import { chooseClusterToJoin } from '../strays/cluster-chooser.js';
import type { StrayOptions } from '../strays/precedence.js';
import { markAsNeverServed } from '../strays/subject-gate.js';
import { checkNotReplaced, type WithdrawalDeps, waitWhileStray } from '../strays/withdrawal.js';
import { type BootstrapResult, decideBootstrap } from './bootstrap.js';
import { markDirectoryForMap } from './directory-marks.js';
import { checkConfigMatchesCluster } from './founding-map.js';
import { joinCluster, type NodeAttributes } from './joining.js';
import { respondWhileStarting, stateWithoutMap } from './startup-responder.js';
import { passUpgradeBarrier } from './upgrade-barrier.js';

/** How a node without data starts: by bootstrapping a cluster or by joining one. */
export type NodeOrigin =
  /** `map` is the founding map from the node's configuration, and includes the node. */
  { readonly type: 'found'; readonly map: ClusterMap } | ({ readonly type: 'join' } & NodeAttributes);

export type StartupDeps = WithdrawalDeps & {
  readonly random: Random;
  readonly nodeMetadata: NodeMetadata;
  readonly nameClaim: Pick<NameClaim, 'acquire' | 'release'>;
  /** The node's log has data, even if its state is empty. */
  readonly hasData?: boolean;
  readonly directoryLevel: DirectoryLevel;
};

export type StartupOptions = StrayOptions & { readonly cluster: string; readonly origin: NodeOrigin };

type StartupContext = StartupDeps & StartupOptions & { readonly directory: DirectoryLevel };

/**
 * Waits for other nodes where necessary. Rejects with CONFIG if the configuration contradicts the existing cluster, with
 * LOCKED if another process has the node's name, and with CLOSED if `stopSignal` is aborted.
 */
export async function resolveStartupMap(deps: StartupDeps, options: StartupOptions): Promise<BootstrapResult> {
  const { nodeMetadata, directoryLevel: directory, nameClaim } = deps;
  const context = { ...deps, ...options, directory };
  const bytes = await nodeMetadata.savedMap();
  const storedMap = bytes && decodeSavedMap(bytes);
  checkNotReplaced(directory.clusterId ?? (storedMap && clusterIdOrNone(storedMap)), options);
  const savedMap = storedMap && (await waitWhileStray(deps, options, () => latestGenerationMap(context, storedMap)));
  const result = await chooseMap(context, savedMap);
  const { map } = result;
  await nameClaim.acquire(map);
  await passUpgradeBarrier(context, map);
  if (savedMap === undefined) await markAsNeverServed(nodeMetadata);
  // A founding map is saved too, so that a later change of the configuration is detected.
  const save = map === savedMap ? undefined : () => nodeMetadata.saveMap(encodeSavedMap(map));
  await markDirectoryForMap(map, directory, save);
  return result;
}

async function chooseMap(context: StartupContext, savedMap: ClusterMap | undefined): Promise<BootstrapResult> {
  const { nodeId, origin, directory } = context;
  const firstStartPhase = await context.nodeMetadata.firstStartStage();
  if (origin.type === 'join') {
    if (savedMap === undefined) return join(context, origin);
    if (hasNode(savedMap, nodeId)) return { map: savedMap, mayBootstrap: false };
    // The node was decommissioned. It joins anew, but only the cluster of its map.
    await markDirectoryForMap(savedMap, directory);
    return join(context, origin);
  }
  if (savedMap !== undefined) {
    checkConfigMatchesCluster(origin.map, savedMap);
    return { map: savedMap, mayBootstrap: savedMap.epoch === 0 && firstStartPhase !== 'done' };
  }
  const bootstrap = await decideBootstrap({ ...context, firstStartPhase, foundingMap: origin.map });
  checkConfigMatchesCluster(origin.map, bootstrap.map);
  const { recovery } = bootstrap.map;
  if (recovery?.lost.includes(nodeId) !== true || hasNode(bootstrap.map, nodeId)) return bootstrap;
  if (context.hasData === true) throw exclusionError(nodeId, bootstrap.map, recovery.generation);
  // A founding node that a forced recovery removed returns empty, with its old configuration, and joins anew.
  return join(context, origin.map.nodes.find(({ id }) => id === nodeId) as NodeAttributes);
}

const hasNode = ({ nodes }: ClusterMap, nodeId: NodeId): boolean => nodes.some(({ id }) => id === nodeId);

async function join(context: StartupContext, { zone, weight, host, region }: NodeAttributes): Promise<BootstrapResult> {
  const { cluster, nodeId: id, directory, hasData } = context;
  const location = { ...(host === undefined ? {} : { host }), ...(region === undefined ? {} : { region }) };
  const node = { id, zone, weight, ...location, level: newestFeatureLevel };
  // The node may replace a lost member, for which the others wait at the upgrade barrier.
  const stopResponding = respondWhileStarting(context, joiningSubject(cluster, id), {
    founding: () => stateWithoutMap(directory, hasData),
    waitReason: () => 'this node is still starting, and waits for a manager to admit it',
  });
  try {
    const scope = directory.clusterId ?? (await chooseClusterToJoin(context, cluster));
    return { map: await joinCluster({ ...context, scope, node }), mayBootstrap: false };
  } finally {
    stopResponding();
  }
}

/** The map to start with. Throws CONFIG if a forced recovery has gone on without this node. */
async function latestGenerationMap(context: StartupContext, savedMap: ClusterMap): Promise<ClusterMap> {
  const { nodeId, nodeMetadata } = context;
  if (savedMap.supersededBy !== undefined) throw exclusionError(nodeId, savedMap, savedMap.supersededBy);
  const laterMap = await new GenerationCheck(context).findLaterMap(savedMap);
  if (laterMap === undefined) return savedMap;
  await enterGeneration(nodeId, savedMap, laterMap, (map) => nodeMetadata.saveMap(encodeSavedMap(map)));
  return laterMap;
}
