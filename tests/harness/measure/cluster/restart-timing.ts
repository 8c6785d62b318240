/** One restart of nodes, timed from the start of their processes. */
import type { RingraftClient } from '../../../../src/client/core/index.js';
import { bucket, type MeasurementContext, operationTimeoutMs } from '../runner/program.js';
import { type ClusterSurvey, NotYet, preferredLeaderOf } from './measured-cluster.js';

const pollIntervalMs = 20;
const readIntervalMs = 10;
const readTimeoutMs = 1000;

export type RestartTiming = {
  readonly node: string;
  readonly how: 'SIGTERM' | 'SIGKILL';
  /** The time from the signal to the exit of the process. After a SIGKILL it is the kernel's time alone. */
  readonly stopMs: number;
  readonly servingMs: number;
  /** The time until the node leads again and has served a linearizable read. NaN if the leaders are packed on another node. */
  readonly firstAnswerMs: number;
  readonly caughtUpMs: number;
  /** The time until all its leaderships are back. */
  readonly settledMs: number;
  readonly residentBytes: number;
};

export type FullRestartTiming = {
  readonly servingMs: number;
  readonly firstReadMs: number;
  readonly ledMs: number;
  /** The time until every shard has served a linearizable read. */
  readonly allReadMs: number;
  readonly settledMs: number;
};

/** Reads keys in an open loop until the work is done. */
async function whileReading<T>(client: RingraftClient, keys: readonly string[], task: () => Promise<T>): Promise<T> {
  let nextIndex = 0;
  const timer = setInterval(() => {
    const key = keys[nextIndex++ % keys.length] as string;
    client.get(bucket, key, { timeoutMs: readTimeoutMs }).catch(() => {});
  }, readIntervalMs);
  try {
    return await task();
  } finally {
    clearInterval(timer);
  }
}

/** Stops one node, lets `whileDown` write what it will lack, and starts it again. */
export async function restartOne<Options>(
  { measuredCluster }: MeasurementContext<Options>,
  client: RingraftClient,
  how: RestartTiming['how'],
  node: string,
  tags: readonly string[],
  whileDown: () => Promise<void>,
): Promise<RestartTiming> {
  const { map } = await measuredCluster.survey(client);
  const stoppedMs = performance.now();
  if (how === 'SIGTERM') await measuredCluster.stopCleanly(node);
  else {
    measuredCluster.kill(node);
    await measuredCluster.waitForExit(node);
  }
  const stopMs = performance.now() - stoppedMs;
  await whileDown();

  const { startedMs, servingMs } = measuredCluster.start(node);
  const sinceStartMs = (atMs: number): number => atMs - startedMs;
  const pollFirstResponse = async (): Promise<number> => {
    const { counters } = await client.nodeStatus(node, readTimeoutMs);
    if ((counters.gets ?? 0) > (counters.inflightOperations ?? 0)) return sinceStartMs(performance.now());
    const { map: currentMap } = await client.map(readTimeoutMs);
    if (!currentMap.shards.some((_, index) => preferredLeaderOf(currentMap, index) === node)) return Number.NaN;
    throw new NotYet('it answered nothing');
  };
  const ledTags = tags.filter((_, index) => preferredLeaderOf(map, index) === node);
  const [firstAnswerMs, caughtUpMs] = await Promise.all([
    whileReading(client, ledTags.length > 0 ? ledTags : tags, () =>
      measuredCluster.waitUntil(`${node} answers`, pollFirstResponse, pollIntervalMs),
    ),
    measuredCluster.waitUntilCaughtUp(client, pollIntervalMs).then(() => sinceStartMs(performance.now())),
  ]);
  const settled = await measuredCluster.waitUntilSettled(client);
  const settledMs = sinceStartMs(performance.now());
  const residentBytes = residentBytesOf(settled, node);
  return {
    node,
    how,
    stopMs,
    servingMs: sinceStartMs(await servingMs),
    firstAnswerMs,
    caughtUpMs,
    settledMs,
    residentBytes,
  };
}

/** Kills all nodes at once, and then starts them all at once. */
export async function restartAll<Options>(
  { measuredCluster }: MeasurementContext<Options>,
  client: RingraftClient,
  tags: readonly string[],
): Promise<FullRestartTiming> {
  for (const id of measuredCluster.nodeIds) measuredCluster.kill(id);
  await Promise.all(measuredCluster.nodeIds.map((id) => measuredCluster.waitForExit(id)));
  const startedMs = performance.now();
  const sinceStartMs = (): number => performance.now() - startedMs;
  const servingTimes = measuredCluster.nodeIds.map((id) => measuredCluster.start(id).servingMs);
  let firstReadMs = Number.POSITIVE_INFINITY;
  const read = async (tag: string): Promise<void> => {
    await measuredCluster.waitUntil(
      `a read of ${tag} is answered`,
      () => client.get(bucket, tag, { timeoutMs: operationTimeoutMs }),
      pollIntervalMs,
    );
    firstReadMs = Math.min(firstReadMs, sinceStartMs());
  };
  const pollLeaders = async (): Promise<number> => {
    const { map, leaders } = await client.map(readTimeoutMs);
    const leaderlessCount = map.shards.filter(
      (_, index) => leaders[index] === null || leaders[index] === undefined,
    ).length;
    if (leaderlessCount > 0) throw new NotYet(`${leaderlessCount} shards have no leader`);
    return sinceStartMs();
  };
  const [ledMs, allReadMs] = await Promise.all([
    measuredCluster.waitUntil('every shard has a leader', pollLeaders, pollIntervalMs),
    Promise.all(tags.map(read)).then(sinceStartMs),
  ]);
  const servingMs = Math.max(...(await Promise.all(servingTimes))) - startedMs;
  await measuredCluster.waitUntilSettled(client);
  return { servingMs, firstReadMs, ledMs, allReadMs, settledMs: sinceStartMs() };
}

export const residentBytesOf = ({ statuses }: ClusterSurvey, node: string): number =>
  statuses.find(({ nodeId }) => nodeId === node)?.memory.residentBytes ?? Number.NaN;
