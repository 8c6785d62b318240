/** For tests that damage a real node: writes that must survive, and waiting until its replicas are rebuilt. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type { NodeStatus, ShardStatus } from '../../../src/protocol/wire/index.js';
import type { TestCluster } from '../cluster.js';
import { until } from '../until.js';

export const shards = 4;
/** The minimum segment size, so that a few thousand keys fill many segments. */
export const settings = { wal: { segmentBytes: 65_536 } };
const writerPauseMs = 10;
const filler = 'x'.repeat(160);

export type WrittenValues = Map<string, string>;

export async function loadKeys(
  client: DirectClient,
  written: WrittenValues,
  prefix: string,
  count: number,
  bucket = 'default',
): Promise<void> {
  const pairs = Array.from({ length: count }, (_, at) => [`${prefix}${at}`, `${prefix}${at} ${filler}`] as const);
  for (let from = 0; from < count; from += 500) {
    const batch = pairs.slice(from, from + 500);
    for (const [at, settled] of (await client.putMany(bucket, batch)).entries()) {
      const [key, value] = batch[at] as (typeof batch)[number];
      if (!settled.ok) throw settled.error;
      written.set(key, value);
    }
  }
}

/** Writes one key after another until told to stop; the acknowledged ones are added to `written`. */
export function keepWriting(client: DirectClient, written: WrittenValues, prefix: string): () => Promise<number> {
  let isRunning = true;
  let acknowledgedCount = 0;
  const writer = async (name: string): Promise<void> => {
    for (let at = 0; isRunning; at++) {
      const key = `${name}/${at}`;
      await client.put('default', key, key);
      written.set(key, key);
      acknowledgedCount++;
      await sleep(writerPauseMs);
    }
  };
  const writers = Promise.all([1, 2, 3, 4].map((at) => writer(`${prefix}${at}`)));
  return async () => {
    isRunning = false;
    await writers;
    return acknowledgedCount;
  };
}

/** Polls until the status satisfies the predicate. */
export function untilStatus(
  cluster: TestCluster,
  client: DirectClient,
  node: string,
  predicate: (status: NodeStatus) => boolean,
): Promise<NodeStatus> {
  return until(`${node} has the wanted status`, async () => {
    const status = await client.admin.nodeStatus(node, 2000);
    if (predicate(status)) return status;
    throw new Error(`${JSON.stringify(status.shards, null, 1)}\n${cluster.logOf(node)}`);
  });
}

export const isVoting = ({ role, leaderNode }: ShardStatus): boolean =>
  (role === 'leader' || role === 'follower') && leaderNode !== null;

/** Every replica, that of the system shard included, votes, knows a leader, and has none of these ids. */
export const areRebuilt =
  (oldReplicaIds: ReadonlySet<number>) =>
  (status: NodeStatus): boolean =>
    status.shards.length === shards + 1 &&
    status.shards.every((shard) => isVoting(shard) && !oldReplicaIds.has(shard.replicaId));

export const replicaIds = ({ shards }: NodeStatus): Set<number> => new Set(shards.map(({ replicaId }) => replicaId));

export const logDirectoryOf = (cluster: TestCluster, node: string): string =>
  join(cluster.directory, 'data', node, 'log');
