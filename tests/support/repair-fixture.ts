/** For tests that damage a real node: writes that must survive, and waiting until its replicas are rebuilt. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RingraftClient } from '../../src/client/core/index.js';
import type { NodeStatus, ShardStatus } from '../../src/protocol/wire/index.js';
import type { TestCluster } from './cluster.js';
import { until } from './until.js';

export const shards = 4;
/** The minimum segment size, so that a few thousand keys fill many segments. */
export const settings = { wal: { segmentBytes: 65_536 } };
const writerPauseMs = 10;
const filler = 'x'.repeat(160);

export type Written = Map<string, string>;

export async function load(
  client: RingraftClient,
  written: Written,
  prefix: string,
  count: number,
  bucket = 'default',
): Promise<void> {
  const pairs = Array.from({ length: count }, (_, at) => [`${prefix}${at}`, `${prefix}${at} ${filler}`] as const);
  for (let from = 0; from < count; from += 500) {
    const some = pairs.slice(from, from + 500);
    for (const [at, settled] of (await client.putMany(bucket, some)).entries()) {
      const [key, value] = some[at] as (typeof some)[number];
      if (!settled.ok) throw settled.error;
      written.set(key, value);
    }
  }
}

/** Writes one key after another until told to stop; the acknowledged ones are added to `written`. */
export function keepWriting(client: RingraftClient, written: Written, prefix: string): () => Promise<number> {
  let running = true;
  let acknowledged = 0;
  const writer = async (name: string): Promise<void> => {
    for (let at = 0; running; at++) {
      const key = `${name}/${at}`;
      await client.put('default', key, key);
      written.set(key, key);
      acknowledged++;
      await sleep(writerPauseMs);
    }
  };
  const writers = Promise.all([1, 2, 3, 4].map((at) => writer(`${prefix}${at}`)));
  return async () => {
    running = false;
    await writers;
    return acknowledged;
  };
}

/** Polls until the status satisfies the predicate. */
export function untilStatus(
  cluster: TestCluster,
  client: RingraftClient,
  node: string,
  isWanted: (status: NodeStatus) => boolean,
): Promise<NodeStatus> {
  return until(`${node} has the wanted status`, async () => {
    const status = await client.nodeStatus(node, 2000);
    if (isWanted(status)) return status;
    throw new Error(`${JSON.stringify(status.shards, null, 1)}\n${cluster.logOf(node)}`);
  });
}

export const isVoting = ({ role, leaderNode }: ShardStatus): boolean =>
  (role === 'leader' || role === 'follower') && leaderNode !== null;

/** Every replica, that of the system shard included, votes, knows a leader, and has none of these ids. */
export const areRebuilt =
  (old: ReadonlySet<number>) =>
  (status: NodeStatus): boolean =>
    status.shards.length === shards + 1 && status.shards.every((shard) => isVoting(shard) && !old.has(shard.replicaId));

export const replicaIds = ({ shards }: NodeStatus): Set<number> => new Set(shards.map(({ replicaId }) => replicaId));

export const logOf = (cluster: TestCluster, node: string): string => join(cluster.directory, 'data', node, 'log');
