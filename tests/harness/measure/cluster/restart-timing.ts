/** One restart of a node, timed from the start of its process. */

import type { DirectClient } from '../../../../src/client/direct/index.js';
import { bucket, type MeasurementContext } from '../runner/program.js';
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

/** Reads keys in an open loop until the work is done. */
async function whileReading<T>(client: DirectClient, keys: readonly string[], task: () => Promise<T>): Promise<T> {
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
  client: DirectClient,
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
    const { counters } = await client.admin.nodeStatus(node, readTimeoutMs);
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

const residentBytesOf = ({ statuses }: ClusterSurvey, node: string): number =>
  statuses.find(({ nodeId }) => nodeId === node)?.memory.residentBytes ?? Number.NaN;
