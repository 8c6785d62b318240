/**
 * Goal: this build finishes a split that a release has begun, by the rules of that release, and loses nothing.
 * Method: a shard's followers are paused, while the system shard keeps its majority. The map then gets both halves, and the
 * split's entry stays uncommitted in the log of the shard's preferred leader, which normally commits it after the upgrade.
 */
import t from '#tap';
import type { DirectClient } from '../../src/client/direct/index.js';
import { defaultSplitPosition, type MapShard } from '../../src/protocol/wire/index.js';
import type { TestCluster } from '../support/cluster.js';
import { collect } from '../support/collect.js';
import { until } from '../support/until.js';
import { AcknowledgedWrites } from './acknowledged-writes.js';
import { logsIn } from './directories.js';
import { connectTo, operationTimeoutMs } from './doors.js';
import { startPresent, startRelease } from './released-cluster.js';
import { isAtLeast, releasedBuild, releases, spreadLeaders } from './releases.js';
import { sendAdminCommand } from './stored-data.js';
import { replicaOf } from './unfinished-work.js';

const leaderlessKeys = Array.from({ length: 40 }, (_, at) => `key-${10 + at}`);

const nodesOf = ({ replicas }: MapShard): readonly string[] => replicas.map(({ nodeId }) => nodeId);

const isSplitting = async (client: DirectClient): Promise<boolean> =>
  (await client.map()).map.shards.some((shard) => shard.isSplitting);

/** One of the followers that this pauses has no replica of the system shard. */
async function beginSplit(cluster: TestCluster, client: DirectClient) {
  for (;;) {
    const { map } = await client.map();
    const isInSystem = (id: string): boolean => nodesOf(map.system).includes(id);
    const shard = map.shards.find((each) => !nodesOf(each).slice(1).every(isInSystem)) as MapShard;
    const [leader = '', ...followers] = nodesOf(shard);
    await client.admin.transferLeader(shard.id, leader, operationTimeoutMs);
    await client.admin.transferLeader(map.system.id, leader, operationTimeoutMs);
    const signalFollowers = (signal: NodeJS.Signals): void => {
      for (const id of followers) cluster.nodeOf(id).child.kill(signal);
    };
    const entry = `"into":${map.shards.length + 1}`;
    const hasEntry = async (id: string) =>
      (await logsIn(cluster.dataDirectoryOf(id))).get(shard.id)?.entries.some(({ data }) => data.includes(entry));
    signalFollowers('SIGSTOP');
    await sendAdminCommand(client, { op: 'split', shard: shard.id, at: defaultSplitPosition(shard) });
    await until(
      'the leader has appended the split, or stepped down',
      async () => (await hasEntry(leader)) || (await replicaOf(client, leader, shard.id))?.role !== 'leader',
    );
    if (await hasEntry(leader)) return { leader, followers, hasEntry, shardCount: map.shards.length + 1 };
    // On a busy machine, the leader can step down before it hears of the split.
    signalFollowers('SIGCONT');
    await until('that split is finished', async () => !(await isSplitting(client)));
  }
}

for (const release of releases.filter((each) => isAtLeast(each, '0.2'))) {
  t.test(`a split that release ${release.version} has begun is finished`, async (t) => {
    const build = await releasedBuild(release);
    // A shard cannot be split or compared while it moves.
    const settings = { management: { ...spreadLeaders(build).management, rebalance: false } };
    const cluster = await startRelease(t, build, { nodes: 4, shards: 4, settings });
    const client = await connectTo(cluster.nats.url, build);
    t.teardown(() => client.close());
    const writes = new AcknowledgedWrites('default');
    await writes.writeEveryKind(client, 'before');
    await sendAdminCommand(client, {
      op: 'createBucket',
      name: 'carts',
      mode: 'leaderless',
      merge: 'newest',
      writeQuorum: 3,
    });
    await Promise.all(leaderlessKeys.map((key) => client.put('carts', key, key)));
    const { leader, followers, hasEntry, shardCount } = await beginSplit(cluster, client);
    await until('the map has a split that is not finished', () => isSplitting(client));
    await client.close();
    await Promise.all(cluster.nodeIds.map((id) => cluster.signal(id, 'SIGKILL')));
    t.same(
      await Promise.all([leader, ...followers].map(hasEntry)),
      [true, false, false],
      "only the leader's log has the split",
    );

    startPresent(cluster);
    await cluster.untilSettled();
    const reader = await cluster.client();
    await until('the split is finished', async () => !(await isSplitting(reader)));
    t.equal((await reader.map()).map.shards.length, shardCount);
    t.strictSame(await writes.differences(reader), [], 'every acknowledged write is there');
    t.strictSame(
      (await collect(reader.scan('carts'))).map(({ value }) => String(value)),
      leaderlessKeys,
      'and every leaderless key',
    );
    t.equal(await cluster.output('shard', 'check'), 'the replicas of every shard match\n');
  });
}
