/** Collects the maps and replicas of the surviving nodes. It needs no manager and no leader. */
import {
  Backoff,
  type Clock,
  hasCode,
  isRingraftError,
  type NodeId,
  noResponseCodes,
  pause,
  RingraftError,
} from '../../base/index.js';
import type { ClusterMaps, WithAdmin } from '../../protocol/calls/index.js';
import {
  type ClusterMap,
  generationOf,
  type RecoveryAnswer,
  type RecoveryRequest,
  type SurveyedReplica,
} from '../../protocol/wire/index.js';

const attemptTimeoutMs = 1000;
/** Leaves time to log in at a distant nats-server. */
const lastAttemptTimeoutMs = 3000;
const retryPauseMs = 100;

export type SurveyDeps = {
  readonly client: Pick<ClusterMaps, 'map'> & WithAdmin<'askForRecovery'>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** The timeout of one request to a survivor, including its retries. */
  readonly timeoutMs: number;
};

export type Survivor = {
  readonly nodeId: NodeId;
  readonly incarnation: number;
  readonly replicas: readonly SurveyedReplica[];
};

export type SurvivorSurvey = {
  /** The newest map that any survivor has. */
  readonly map: ClusterMap;
  readonly survivors: readonly Survivor[];
};

/** Retries the request while the node is unreachable or busy. Every step of a recovery is idempotent. */
export async function requestFromSurvivor(
  { client, clock, signal, timeoutMs }: SurveyDeps,
  nodeId: NodeId,
  request: RecoveryRequest,
): Promise<RecoveryAnswer> {
  const deadlineMs = clock.nowMs() + timeoutMs;
  for (let retries = 0; ; retries++) {
    if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
    try {
      return await client.admin.askForRecovery(
        nodeId,
        request,
        new Backoff(attemptTimeoutMs, timeoutMs).delayMs(retries),
      );
    } catch (error) {
      if (!hasCode(error, noResponseCodes, 'BUSY', 'NO_LEADER')) throw error;
      if (clock.nowMs() < deadlineMs) await pause(clock, retryPauseMs);
      else if (!hasCode(error, noResponseCodes)) throw error;
      else
        throw new RingraftError('UNREACHABLE', `${nodeId} does not respond. Start it, or add it to --lost`, {
          cause: error,
        });
    }
  }
}

/** Throws CONFLICT if a node named as lost responds through any server that the client knows, even with an error. */
export async function checkLostNodesDown(client: SurveyDeps['client'], lost: readonly NodeId[]): Promise<void> {
  const isResponding = async (nodeId: NodeId): Promise<boolean> => {
    for (const timeoutMs of [attemptTimeoutMs, lastAttemptTimeoutMs]) {
      try {
        await client.admin.askForRecovery(nodeId, { op: 'recovery', step: 'map' }, timeoutMs);
        return true;
      } catch (error) {
        if (isRingraftError(error, 'CLOSED')) throw error;
        if (!hasCode(error, noResponseCodes)) return true;
      }
    }
    return false;
  };
  const hasResponded = await Promise.all(lost.map(isResponding));
  const runningNodes = lost.filter((_, index) => hasResponded[index]);
  if (runningNodes.length > 0)
    throw new RingraftError(
      'CONFLICT',
      `--lost names nodes that are still running: ${runningNodes.join(', ')}. Stop them, or remove them from --lost. If a partition divides the nats-servers, repair it, or see --ignore-other-side`,
    );
}

async function fetchNodeMap(deps: SurveyDeps, nodeId: NodeId): Promise<ClusterMap> {
  const response = await requestFromSurvivor(deps, nodeId, { op: 'recovery', step: 'map' });
  if ('newestMap' in response) return response.newestMap;
  throw new RingraftError(
    'BAD_REQUEST',
    `invalid response from ${nodeId}: the cluster map is missing. Check that kvctl and the node run the same release`,
  );
}

/**
 * Finds the newest map and its surviving nodes. It iterates, because a newer map may list more nodes, which may have a
 * still newer map. Throws BUSY while a recovery has reached only some survivors.
 */
export async function findSurvivors(
  deps: SurveyDeps,
  lost: readonly NodeId[],
): Promise<{ readonly map: ClusterMap; readonly nodeIds: readonly NodeId[] }> {
  const maps = new Map<NodeId, ClusterMap>();
  const errorByNode = new Map<NodeId, unknown>();
  let { map: newestMap } = await deps.client.map(deps.timeoutMs);
  for (;;) {
    const nodeIds = newestMap.nodes.map(({ id }) => id).filter((id) => !lost.includes(id));
    const unqueriedNodes = nodeIds.filter((id) => !maps.has(id) && !errorByNode.has(id));
    const queryNode = (id: NodeId): Promise<unknown> =>
      fetchNodeMap(deps, id).then(
        (map) => maps.set(id, map),
        (error: unknown) => errorByNode.set(id, error),
      );
    await Promise.all(unqueriedNodes.map(queryNode));
    newestMap = [...maps.values()].sort((a, b) => b.epoch - a.epoch)[0] ?? newestMap;
    if (unqueriedNodes.length > 0) continue;
    // Only the nodes in the newest map have to respond.
    for (const id of nodeIds) if (errorByNode.has(id)) throw errorByNode.get(id);
    if (nodeIds.length === 0)
      throw new RingraftError(
        'BAD_REQUEST',
        '--lost names every node, so there is nothing to recover from. Restore a backup into a new cluster',
      );
    const laggingNodes = nodeIds.filter((id) => generationOf(maps.get(id) as ClusterMap) !== generationOf(newestMap));
    if (laggingNodes.length > 0)
      throw new RingraftError(
        'BUSY',
        `the previous recovery has not reached ${laggingNodes.join(', ')} yet. Run the command again shortly`,
      );
    return { map: newestMap, nodeIds };
  }
}

/** Lists a node's replicas. With `attempt`, the node must have stayed frozen for that attempt. */
export async function surveyNode(deps: SurveyDeps, nodeId: NodeId, attempt?: string): Promise<Survivor> {
  const replicas: SurveyedReplica[] = [];
  for (;;) {
    const from = (replicas.at(-1)?.shardId ?? -1) + 1;
    const request = { op: 'recovery', step: 'replicas', from, ...(attempt === undefined ? {} : { attempt }) } as const;
    const response = await requestFromSurvivor(deps, nodeId, request);
    if (!('replicas' in response))
      throw new RingraftError(
        'BAD_REQUEST',
        `invalid response from ${nodeId}: the list of replicas is missing. Check that kvctl and the node run the same release`,
      );
    for (const replica of response.replicas) replicas.push(replica);
    if (!response.more) return { nodeId, incarnation: response.incarnation, replicas };
  }
}
