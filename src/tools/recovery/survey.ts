/** Collects the maps and replicas of the surviving nodes. It needs no manager and no leader. */
import {
  Backoff,
  type Clock,
  hasCode,
  isRingraftError,
  levelFor,
  type NodeId,
  noResponseCodes,
  pause,
  RingraftError,
  supports,
} from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import {
  type ClusterMap,
  generationOf,
  levelOf,
  type RecoveryAnswer,
  type RecoveryRequest,
  type SurveyedReplica,
} from '../../protocol/wire/index.js';

const attemptMs = 1000;
const pauseMs = 100;

export type SurveyParts = {
  readonly client: Pick<RingraftClient, 'map' | 'askForRecovery'>;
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

export type Survey = {
  /** The newest map that any survivor has. */
  readonly map: ClusterMap;
  readonly survivors: readonly Survivor[];
};

/** Retries the request while the node is unreachable or busy. Every step of a recovery is idempotent. */
export async function askSurvivor(
  { client, clock, signal, timeoutMs }: SurveyParts,
  nodeId: NodeId,
  request: RecoveryRequest,
): Promise<RecoveryAnswer> {
  const deadlineMs = clock.nowMs() + timeoutMs;
  for (let retries = 0; ; retries++) {
    if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
    try {
      return await client.askForRecovery(nodeId, request, new Backoff(attemptMs, timeoutMs).delayMs(retries));
    } catch (error) {
      if (!hasCode(error, noResponseCodes, 'BUSY', 'NO_LEADER')) throw error;
      if (clock.nowMs() < deadlineMs) await pause(clock, pauseMs);
      else if (!hasCode(error, noResponseCodes)) throw error;
      else
        throw new RingraftError('UNREACHABLE', `${nodeId} does not respond. Start it, or add it to --lost`, {
          cause: error,
        });
    }
  }
}

/** Throws CONFLICT if a node named as lost responds, even with an error. */
export async function checkSilent({ client }: SurveyParts, lost: readonly NodeId[]): Promise<void> {
  const answers = async (nodeId: NodeId): Promise<boolean> => {
    for (let tries = 0; tries < 2; tries++) {
      try {
        await client.askForRecovery(nodeId, { op: 'recovery', step: 'map' }, attemptMs);
        return true;
      } catch (error) {
        if (isRingraftError(error, 'CLOSED')) throw error;
        if (!hasCode(error, noResponseCodes)) return true;
      }
    }
    return false;
  };
  const answered = await Promise.all(lost.map(answers));
  const running = lost.filter((_, at) => answered[at]);
  if (running.length > 0)
    throw new RingraftError(
      'CONFLICT',
      `--lost names nodes that are still running: ${running.join(', ')}. Stop them, or remove them from --lost`,
    );
}

function checkLevel(map: ClusterMap): void {
  if (supports(levelOf(map), 'forcedRecovery')) return;
  const message =
    `a forced recovery needs feature level ${levelFor('forcedRecovery')}, and the cluster has ${levelOf(map)}: ` +
    'save what is left with `kvctl backup create DIR --consistency one`, and restore it into a new cluster';
  throw new RingraftError('CONFIG', message);
}

async function mapOf(parts: SurveyParts, nodeId: NodeId, known: ClusterMap): Promise<ClusterMap> {
  const answer = await askSurvivor(parts, nodeId, { op: 'recovery', step: 'map' }).catch((error: unknown) => {
    // A node of an older release does not know this request.
    if (isRingraftError(error, 'BAD_REQUEST')) checkLevel(known);
    throw error;
  });
  if ('newestMap' in answer) return answer.newestMap;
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
  parts: SurveyParts,
  lost: readonly NodeId[],
): Promise<{ readonly map: ClusterMap; readonly nodeIds: readonly NodeId[] }> {
  const maps = new Map<NodeId, ClusterMap>();
  const silent = new Map<NodeId, unknown>();
  let { map: newest } = await parts.client.map(parts.timeoutMs);
  for (;;) {
    const nodeIds = newest.nodes.map(({ id }) => id).filter((id) => !lost.includes(id));
    const unasked = nodeIds.filter((id) => !maps.has(id) && !silent.has(id));
    const ask = (id: NodeId): Promise<unknown> =>
      mapOf(parts, id, newest).then(
        (map) => maps.set(id, map),
        (error: unknown) => silent.set(id, error),
      );
    await Promise.all(unasked.map(ask));
    newest = [...maps.values()].sort((a, b) => b.epoch - a.epoch)[0] ?? newest;
    if (unasked.length > 0) continue;
    // Only the nodes in the newest map have to respond.
    for (const id of nodeIds) if (silent.has(id)) throw silent.get(id);
    if (nodeIds.length === 0)
      throw new RingraftError(
        'BAD_REQUEST',
        '--lost names every node, so there is nothing to recover from. Restore a backup into a new cluster',
      );
    checkLevel(newest);
    const behind = nodeIds.filter((id) => generationOf(maps.get(id) as ClusterMap) !== generationOf(newest));
    if (behind.length > 0)
      throw new RingraftError(
        'BUSY',
        `the previous recovery has not reached ${behind.join(', ')} yet. Run the command again shortly`,
      );
    return { map: newest, nodeIds };
  }
}

/** Lists a node's replicas. With `attempt`, the node must have stayed frozen for that attempt. */
export async function surveyNode(parts: SurveyParts, nodeId: NodeId, attempt?: string): Promise<Survivor> {
  const replicas: SurveyedReplica[] = [];
  for (;;) {
    const from = (replicas.at(-1)?.shardId ?? -1) + 1;
    const request = { op: 'recovery', step: 'replicas', from, ...(attempt === undefined ? {} : { attempt }) } as const;
    const answer = await askSurvivor(parts, nodeId, request);
    if (!('replicas' in answer))
      throw new RingraftError(
        'BAD_REQUEST',
        `invalid response from ${nodeId}: the list of replicas is missing. Check that kvctl and the node run the same release`,
      );
    for (const replica of answer.replicas) replicas.push(replica);
    if (!answer.more) return { nodeId, incarnation: answer.incarnation, replicas };
  }
}
