/**
 * Goal: a shard splits while it serves, and all state of a key moves with the key.
 * Method: simulated scenarios (`cluster-scenario.ts`). `cluster-seeds.test.ts` has splits amid random faults.
 */

import test from '#ava';
import { isRingraftError, type ShardId } from '../../../../src/base/index.js';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { defaultSplitPosition, type MapShard } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import { scenarioBucket as bucket } from '../../../simulation/scenarios/scenario-client.js';
import { retentionLimits, trimLimits } from '../../../simulation/world/retention.js';
import { setReadonly } from '../../../support/patching.js';

const first = 1 as ShardId;
const middle = 2 ** 31;
const isUpper = (key: string): boolean => ringHash(Buffer.from(key)) >= middle;
const numbered = (name: (number: number) => string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => name(at));
/** One name from each half of the ring. */
const ofBothHalves = (name: (number: number) => string): readonly string[] => {
  const all = numbered(name, 40);
  return [all.find((key) => !isUpper(key)), all.find(isUpper)] as string[];
};

const counted = (s: ClusterScenario, name: string): number =>
  s.cluster.members.reduce((sum, { host }) => sum + (host?.status.counters[name] ?? 0), 0);

async function splitFirst(s: ClusterScenario): Promise<void> {
  await s.manage({ op: 'split', shard: first, at: middle });
  await s.until(() => s.changesOf('splitDone').length === 1, 10_000, 'the split is done');
}

const refusalOf = (s: ClusterScenario, shard: number, at: number): Promise<string> =>
  s.manage({ op: 'split', shard, at }).then(
    () => 'done',
    (error: unknown) => (isRingraftError(error) ? `${error.code} ${error.message}` : String(error)),
  );

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

test(
  'two shards become eight under load: no operation fails, and no data move',
  clusterScenario({ shards: 2 }, async (t, s) => {
    await s.start();
    await s.fill();
    const workload = s.startWorkload({ thinkMs: 5 });
    await s.runFor(300);
    await s.manage({ op: 'settings', set: { minShards: 8 } });
    const isSplit = (): boolean => s.map.shards.filter(({ isSplitting }) => !isSplitting).length === 8;
    await s.until(isSplit, 60_000, 'there are eight shards');
    await s.runFor(2000);
    workload.stop();
    await s.untilSettled('the replicas are equal');
    t.deepEqual(
      s.map.shards.map(({ arcStart, arcEnd }) => arcEnd - arcStart),
      Array(8).fill(2 ** 29),
    );
    t.true(workload.counts.ok > 100);
    t.deepEqual([workload.counts.failed, workload.counts.unknown], [0, 0]);
    t.deepEqual([counted(s, 'splitsApplied'), counted(s, 'snapshotBytesSent')], [18, 0]);
    await s.expectFilled(t);
  }),
);

test(
  'request ids, revisions, leases, TTLs and indexes follow their keys, also across a restart',
  clusterScenario({ shards: 1 }, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    await s.manage({ op: 'createIndex', name: bucket, index: 'colour', on: '$.colour' });
    const things = numbered((at) => `thing-${at}`, 20);
    for (const key of things) await s.wait(raw.put(bucket, key, '{"colour":"red"}'));
    const counters = ofBothHalves((at) => `counter-${at}`);
    const count = (key: string) => s.wait(raw.incr(bucket, key, 1, { requestId: key }));
    const answers = [];
    for (const key of counters) answers.push(await count(key));
    const tags = ofBothHalves((at) => `{tag-${at}}`);
    for (const tag of tags) {
      const { revision } = await s.wait(raw.grant(bucket, `${tag}lease`, 20_000));
      await s.wait(raw.put(bucket, `${tag}held`, 'mine', { lease: `${tag}lease`, leaseRevision: revision }));
    }
    let newest = 0;
    for (const tag of tags)
      newest = (await s.wait(raw.put(bucket, `${tag}short`, 'soon gone', { ttlMs: 1000 }))).revision;

    await splitFirst(s);
    for (const isRestarted of [false, true]) {
      for (const [at, key] of counters.entries()) t.deepEqual(await count(key), answers[at]);
      for (const tag of tags) {
        await s.wait(raw.renew(bucket, `${tag}lease`));
        t.true((await s.wait(raw.put(bucket, `${tag}new`, ''))).revision > newest);
      }
      const found = await s.wait(all(raw.find(bucket, { colour: 'red' })));
      t.deepEqual(found.map(({ key }) => String(key)).sort(), things.toSorted());
      if (isRestarted) break;
      await s.until(() => counted(s, 'expiredReclaimed') >= 2, 5000, 'both halves remove what has expired');
      for (const node of s.cluster.members) node.crash(true);
      for (const node of s.cluster.members) node.start();
      await s.untilSettled('all are back');
    }
    for (const tag of tags) t.truthy(await s.wait(raw.get(bucket, `${tag}held`)));
    await s.runFor(22_000);
    for (const tag of tags) t.is(await s.wait(raw.get(bucket, `${tag}held`)), undefined);
  }),
);

test(
  'a scan that began before a split has every key once',
  clusterScenario({ shards: 1 }, async (t, s) => {
    await s.start();
    const keys = numbered((at) => `key-${String(at).padStart(4, '0')}`, 2500);
    await s.wait(
      s.client.raw.putMany(
        bucket,
        keys.map((key) => [key, ''] as const),
      ),
    );
    const scan = s.client.raw.scan(bucket, { keysOnly: true })[Symbol.asyncIterator]();
    const { value: begun } = await s.wait(scan.next());
    await splitFirst(s);
    await s.put('zz', 'the client hears of the split');
    const rest = await s.wait(all({ [Symbol.asyncIterator]: () => scan }));
    t.deepEqual(
      [begun, ...rest].map(({ key }) => String(key)),
      [...keys, 'zz'],
    );
  }),
);

test(
  'a half gets a leader although one node skips the split by a snapshot and another node is down',
  clusterScenario(
    { shards: 1, limits: { ...retentionLimits(0), ...trimLimits(2000) }, management: { downAfterMs: 600_000 } },
    async (t, s) => {
      await s.start();
      const [leader, gone, late] = replicaNodesOf(s.cluster.shardOf(first)).map((id) => s.node(id));
      late?.crash(false);
      await splitFirst(s);
      await s.fill(60, 2000);
      await s.runFor(2000);
      gone?.crash(false);
      late?.start();
      await s.expectFilled(t, 60, 2000);
      t.true((late?.host?.status.counters.snapshotsInstalled ?? 0) >= 2);
      t.deepEqual(
        [leader, late].map((node) => node?.host?.status.counters.splitsApplied),
        [1, 0],
      );
    },
  ),
);

test(
  'a half counts on the vote of a replica that is discarded before it has applied the split',
  clusterScenario({ shards: 1, management: { downAfterMs: 600_000 } }, async (t, s) => {
    await s.start();
    await s.fill();
    const [, gone, stuck] = replicaNodesOf(s.cluster.shardOf(first)).map((id) => s.node(id));
    const { store, host, process } = stuck as ReturnType<ClusterScenario['node']>;
    const { apply } = store as NonNullable<typeof store>;
    let isStuck = true;
    setReadonly(store as NonNullable<typeof store>, 'apply', (...asked) =>
      isStuck && asked[0] === first ? undefined : apply(...asked),
    );
    await splitFirst(s);
    await s.runFor(300);
    process?.run(() => store?.damagedShards.markDamaged(first, 'it applies nothing'));
    await s.until(
      () => s.logCount('requesting to join a shard as a new replica') + s.logCount('will be rebuilt') > 0,
      10_000,
      'it gives way',
    );
    isStuck = false;
    await s.until(() => [...(host?.replicas() ?? [])].length === 3, 5000, 'the new half is there');
    t.is(
      Number([...(host?.replicas() ?? [])].find(({ shardId }) => shardId === 2)?.replicaId),
      s.map.nodes.findIndex(({ id }) => id === stuck?.id) + 1,
    );
    await s.untilSettled('all agree');
    gone?.crash(false);
    await s.expectFilled(t);
  }),
);

test(
  'an impossible split is refused with its reason, and a repeated command splits once',
  clusterScenario({ founders: 4, shards: 2, seeds: [1] }, async (t, s) => {
    await s.start();
    t.regex(await refusalOf(s, 0, 5), /^BAD_REQUEST the system shard \(shard 0\) cannot be split/);
    t.regex(await refusalOf(s, 3, 5), /^WRONG_SHARD .*no shard 3/);
    t.is(
      await refusalOf(s, 1, middle),
      'BAD_REQUEST shard 1 can only be split at a ring position from 00010000 to 7fff0000, not at 80000000',
    );
    const moveOf = (shard: MapShard) => {
      const to = s.map.nodes.find(({ id }) => !replicaNodesOf(shard).includes(id))?.id as string;
      return { op: 'move', shard: shard.id, from: replicaNodesOf(shard)[2] as string, to } as const;
    };
    const whole = s.cluster.shardOf(first);
    s.cluster.wasShardMoved = true;
    await s.manage(moveOf(whole));
    t.regex(await refusalOf(s, 1, defaultSplitPosition(whole)), /^BUSY shard 1 is being moved/);
    await s.untilSettled('the move is done');
    t.is(await refusalOf(s, 1, defaultSplitPosition(whole)), 'done');
    await t.throwsAsync(s.manage(moveOf(s.cluster.shardOf(first))), {
      message: 'shard 1 is being split. Retry when the split has finished',
    });
    t.is(await refusalOf(s, 1, defaultSplitPosition(whole)), 'done');
    t.is(s.map.shards.length, 3);
  }),
);
