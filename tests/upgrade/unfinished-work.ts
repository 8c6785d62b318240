/**
 * Ends a released cluster of three nodes in the midst of its work, and asserts that its directories show that:
 * 1. n3 has received a part of a snapshot.
 * 2. n3 lags. It lacks acknowledged writes that are in the untrimmed logs of the others, so today's build must apply them.
 * 3. The log of one node ends with entries that no other has.
 */
import { randomBytes } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import type { ShardId } from '../../src/base/index.js';
import type { DirectClient } from '../../src/client/direct/index.js';
import { ringHash } from '../../src/protocol/ring/index.js';
import { SystemKind } from '../../src/storage/state-machine/records/keys.js';
import type { TestCluster } from '../support/cluster.js';
import { until } from '../support/until.js';
import { AcknowledgedWrites } from './acknowledged-writes.js';
import { lastIndexOf, logsIn, savedMapIn, systemRecordIn } from './directories.js';
import { connectTo, loadBucket, operationTimeoutMs } from './doors.js';
import { untilReleaseServes } from './released-cluster.js';
import { type Build, isAtLeast } from './releases.js';
import { sendAdminCommand } from './stored-data.js';

/** The signals that end the leader which keeps the uncommitted entries, and its last follower. */
type Endings = { readonly leader: NodeJS.Signals; readonly follower: NodeJS.Signals };

type Site = {
  readonly cluster: TestCluster;
  readonly build: Build;
  readonly client: DirectClient;
  readonly writes: AcknowledgedWrites;
};

const laggingNode = 'n3';
const [ballastTag, tailTag] = ['{ballast}', '{tail}'];
const minSnapshotBytesPerSecond = 65_536;
const tailWriteIntervalMs = 20;

async function shardOf(client: DirectClient, key: string): Promise<ShardId> {
  const position = ringHash(Buffer.from(key));
  const { shards } = (await client.map()).map;
  return shards.find(({ arcStart, arcEnd }) => arcStart <= position && position < arcEnd)?.id as ShardId;
}

export const replicaOf = async (client: DirectClient, node: string, shard: ShardId) =>
  (await client.admin.nodeStatus(node)).shards.find(({ shardId }) => shardId === shard);

/** Makes one shard so large that its snapshot takes most of a minute at the lowest rate. */
export async function storeBallast(client: DirectClient): Promise<void> {
  for (let at = 0; at < 6; at++) await client.put(loadBucket, `${ballastTag}/${at}`, randomBytes(512 * 1024));
}

const hasFileWith = (directory: string, pattern: string, text: string): boolean =>
  globSync(pattern, { cwd: directory }).some((name) => readFileSync(join(directory, name)).includes(text));

/** From release 0.3 on, an empty replica writes a snapshot into its engine. Before, it staged it in a file. */
async function killDuringSnapshot(t: Test, { cluster, build, client }: Site): Promise<void> {
  const directory = cluster.dataDirectoryOf(laggingNode);
  const shard = await shardOf(client, ballastTag);
  const { snapshotBytesPerSecond } = (await client.map()).map.settings;
  await sendAdminCommand(client, { op: 'settings', set: { snapshotBytesPerSecond: minSnapshotBytesPerSecond } });
  for (const id of cluster.nodeIds) {
    await until(`${id} has the lower rate`, async () => {
      const { settings } = await savedMapIn(cluster.dataDirectoryOf(id));
      return settings.snapshotBytesPerSecond === minSnapshotBytesPerSecond;
    });
  }
  await client.admin.rebuildReplica(shard, laggingNode, operationTimeoutMs);
  const isStaged = () => hasFileWith(directory, 'staging/*', '"shardId"');
  const isPreloaded = isAtLeast(build, '0.3');
  await until('a part of the snapshot has arrived', () =>
    isPreloaded ? hasFileWith(directory, 'state/*.log', 'preload') : isStaged(),
  );
  await cluster.signal(laggingNode, 'SIGKILL');
  await sendAdminCommand(client, { op: 'settings', set: { snapshotBytesPerSecond } });
  const recordOf = (kind: SystemKind) => systemRecordIn(directory, shard, kind);
  t.ok(isPreloaded ? String(await recordOf(SystemKind.Installing)) === 'preload' : isStaged(), 'a snapshot has begun');
  t.equal(await recordOf(SystemKind.Position), undefined, 'and is not installed');
}

/** Ends the last follower of a shard while a client writes, and then its leader. */
async function endWithUncommittedTail(site: Site, shard: ShardId, endings: Endings) {
  const { cluster, build, client, writes } = site;
  const writer = await connectTo(cluster.nats.url, build);
  let writeCount = 0;
  try {
    for (;;) {
      const isLeader = async (id: string) => (await replicaOf(client, id, shard))?.role === 'leader';
      const [leader, follower] = await until('the shard has a leader', async () =>
        (await isLeader('n1')) ? (['n1', 'n2'] as const) : (await isLeader('n2')) && (['n2', 'n1'] as const),
      );
      const write = () => writes.put(writer, `${tailTag}/${writeCount++}`, 'tail');
      await write();
      const timer = setInterval(() => write().catch(() => {}), tailWriteIntervalMs);
      try {
        await cluster.signal(follower, endings.follower);
        const sharedIndex = lastIndexOf((await logsIn(cluster.dataDirectoryOf(follower))).get(shard));
        const hasTail = await until('the leader has appended an entry, or stepped down', async () => {
          const { lastIndex = 0, role } = (await replicaOf(client, leader, shard)) ?? {};
          return lastIndex > sharedIndex ? 'yes' : role !== 'leader' && 'no';
        });
        if (hasTail === 'yes') {
          await until('the entry is durable', async () => {
            return lastIndexOf((await logsIn(cluster.dataDirectoryOf(leader))).get(shard)) > sharedIndex;
          });
          clearInterval(timer);
          await cluster.signal(leader, endings.leader);
          return { leader, follower };
        }
      } finally {
        clearInterval(timer);
      }
      // On a busy machine, the leader can step down before a write reaches it.
      cluster.startNode(follower);
      await untilReleaseServes(cluster, build, [follower]);
    }
  } finally {
    await writer.close();
  }
}

/** `client` is the release's. Returns the check to run after the upgrade, with today's client. */
export async function endAmidWork(
  t: Test,
  { cluster, build, client }: Omit<Site, 'writes'>,
  endings: Endings,
): Promise<(reader: DirectClient) => Promise<void>> {
  const writes = new AcknowledgedWrites(loadBucket);
  const site = { cluster, build, client, writes };
  const tailShard = await shardOf(client, tailTag);
  const rebuiltShard = await shardOf(client, ballastTag);
  await killDuringSnapshot(t, site);
  await writes.writeEveryKind(client, 'logged');
  const { leader, follower } = await endWithUncommittedTail(site, tailShard, endings);

  const logsOf = (id: string) => logsIn(cluster.dataDirectoryOf(id));
  const [leaderLogs, followerLogs, laggingLogs] = [
    await logsOf(leader),
    await logsOf(follower),
    await logsOf(laggingNode),
  ];
  const sharedIndex = Math.max(...[followerLogs, laggingLogs].map((logs) => lastIndexOf(logs.get(tailShard))));
  t.ok(lastIndexOf(leaderLogs.get(tailShard)) > sharedIndex, `only ${leader} has the last entries of a shard`);
  const swappedKeys = writes.keys.filter((key) => key.endsWith('/swapped'));
  const loggedKeys = (logs: typeof leaderLogs) =>
    swappedKeys.filter((key) => logs.values().some(({ entries }) => entries.some(({ data }) => data.includes(key))));
  t.strictSame(loggedKeys(laggingLogs), [], `${laggingNode} lags`);
  for (const logs of [leaderLogs, followerLogs])
    t.strictSame(loggedKeys(logs), swappedKeys, 'the acknowledged writes are in an untrimmed log');
  const replayedShards = [...laggingLogs].filter(
    ([shard, log]) =>
      ![0, rebuiltShard].includes(shard) &&
      [leaderLogs, followerLogs].every((logs) => {
        const other = logs.get(shard);
        return other !== undefined && other.snapshot.index <= lastIndexOf(log) && lastIndexOf(log) < lastIndexOf(other);
      }),
  );
  t.ok(replayedShards.length > 0, `from which ${laggingNode} can catch up without a snapshot`);

  return async (reader) => {
    t.strictSame(await writes.differences(reader), [], 'every acknowledged write is there, with its revision');
    for (const [shard] of replayedShards) await reader.admin.transferLeader(shard, laggingNode, operationTimeoutMs);
    t.strictSame(await writes.differences(reader), [], `also on ${laggingNode}, which has only now applied them`);
    t.equal(await reader.count(loadBucket, { prefix: Buffer.from(ballastTag) }), 6);
  };
}
