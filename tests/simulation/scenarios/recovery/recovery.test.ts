/**
 * Goal: a forced recovery keeps what the survivors had, and never revives the lost history.
 * Method: simulated scenarios (`cluster-scenario.ts`) in which machines are lost for good.
 */
import test from '#ava';
import { isRingraftError, type NodeId, nodeId, orderedPrefix } from '../../../../src/base/index.js';
import type { RaftGroup } from '../../../../src/node/multiraft/groups/group.js';
import type { Host } from '../../../../src/node/multiraft/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { defaultSplitPosition, generationOf, type MapShard, maxFrozenMs } from '../../../../src/protocol/wire/index.js';
import {
  createUniqueIndex,
  type DuplicateIndexValues,
  describeDuplicates,
} from '../../../../src/router/admin-tasks/index.js';
import { findUniqueIndexViolations } from '../../../../src/tools/recovery/index.js';
import { RecoveryMapBuilder } from '../../../../src/tools/recovery/recovery-map.js';
import { validatePair } from '../../store/checkers/pairs.js';
import { Timeline } from '../../store/oracle/oracle.js';
import type { SimNode } from '../../world/sim-node.js';
import { clusterScenario } from '../cluster-scenario.js';
import { replicasOf, shard1, takeDiskImage } from '../disks/older-disk-scenarios.js';
import {
  expectKeys,
  fillKeys,
  loseNodes,
  nodeIds,
  recover,
  recoveryOf,
  rejoinEmpty,
  seeds,
  shardHasKey,
  trackRecovery,
} from './recovery-steps.js';

test(
  'the last of three nodes serves what it had, under revisions above those that are lost',
  clusterScenario({ shards: 2, seeds }, async (t, s) => {
    await s.start();
    const kept = await fillKeys(s, 'kept');
    await s.untilSettled('all replicas have the keys');
    s.isolate(['n1']);
    await s.wait(s.client.raw.admin.manage({ op: 'createBucket', name: 'forgotten' }, 20_000));
    const forgotten = await fillKeys(s, 'forgotten');
    const lostId = s.map.buckets.find(({ name }) => name === 'forgotten')?.id as number;
    const lost = nodeIds('n2', 'n3');
    loseNodes(s, lost);
    const { shards } = await recover(s, lost);
    t.deepEqual(
      shards.map(({ outcome }) => outcome),
      ['forced', 'forced', 'forced'],
    );
    await expectKeys(t, s, kept.keys());
    t.falsy(await s.wait(s.client.raw.get('default', 'forgotten-0')));
    for (const [key, revision] of await fillKeys(s, 'forgotten')) t.true(revision > (forgotten.get(key) as number));
    await s.manage({ op: 'createBucket', name: 'later' });
    t.true((s.map.buckets.find(({ name }) => name === 'later')?.id as number) > lostId);
    t.false((await s.wait(recoveryOf(s, lost).plan())).isNeeded);

    for (const id of lost) s.cluster.revive(s.node(id));
    await s.until(() => lost.every((id) => s.node(id).isRetired), 5000, 'the lost nodes stop');
    t.is(s.traceLines.filter((line) => /n[23] +refused to start.*recovered without/.test(line)).length, 2);
    s.isolate(lost);
    for (const id of lost) s.cluster.revive(s.node(id));
    await s.until(() => lost.every((id) => s.node(id).isRetired), 5000, 'they remember it where no survivor answers');
    s.healPartitions();
    await rejoinEmpty(s, lost);
    await expectKeys(t, s, kept.keys());
  }),
);

test(
  'three of five nodes are lost: each shard keeps its majority, is recovered by force, or waits for --empty',
  clusterScenario({ founders: 5, shards: 10, seeds }, async (t, s) => {
    await s.start();
    const keys = [...(await fillKeys(s, 'key')).keys()];
    await s.untilSettled('all replicas have the keys');
    const doomed = s.map.shards.find((shard) => keys.some((key) => shardHasKey(shard, key))) as MapShard;
    const lost = doomed.replicas.map((replica) => replica.nodeId);
    loseNodes(s, lost);
    const { shards } = await recover(s, lost);
    t.deepEqual([...new Set(shards.slice(1).map(({ outcome }) => outcome))].sort(), ['forced', 'lost', 'majority']);
    const isGone = (key: string): boolean =>
      shards.some(({ shard, outcome }) => outcome === 'lost' && shardHasKey(shard, key));
    await expectKeys(
      t,
      s,
      keys.filter((key) => !isGone(key)),
    );
    const gone = keys.find(isGone) as string;
    await t.throwsAsync(s.wait(s.client.raw.get('default', gone, { timeoutMs: 500 })));
    // The node that the map assigns it to neither bootstraps nor requests it.
    const home = s.node(s.cluster.shardOf(doomed.id).replicas[0]?.nodeId as NodeId).host as Host;
    t.false(home.status.shards.some(({ shardId }) => shardId === doomed.id));
    await recover(s, [], true);
    t.falsy(await s.wait(s.client.raw.get('default', gone)));
    await rejoinEmpty(s, lost);
    await expectKeys(
      t,
      s,
      keys.filter((key) => !isGone(key)),
    );
    await expectKeys(t, s, (await fillKeys(s, 'key')).keys());
  }),
);

test(
  'a survivor that has the map of three splits and none of their entries splits again',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    const kept = await fillKeys(s, 'kept');
    await s.untilSettled('all replicas have the keys');
    const survivor = s.node('n3');
    s.isolate([survivor.id]);
    for (const id of [1, 1, 2]) {
      await s.manage({ op: 'split', shard: id, at: defaultSplitPosition(s.cluster.shardOf(id as MapShard['id'])) });
      await s.until(() => s.map.shards.every(({ isSplitting }) => !isSplitting), 20_000, 'the split is done');
    }
    survivor.host?.adoptMap(s.map);
    const lost = nodeIds('n1', 'n2');
    loseNodes(s, lost);
    await recover(s, lost);
    t.is(s.map.shards.length, 4);
    await expectKeys(t, s, kept.keys());
    await rejoinEmpty(s, lost);
    await expectKeys(t, s, kept.keys());
  }),
);

test(
  "a split that is in a survivor's log but in no surviving map is undone, and later writes stay",
  clusterScenario({ founders: 5, shards: 5, seeds }, async (t, s) => {
    await s.start();
    const ofSystem = s.map.system.replicas.map((replica) => replica.nodeId);
    const isApart = ({ nodeId }: MapShard['replicas'][number]): boolean => !ofSystem.includes(nodeId);
    const shard = s.map.shards.find(({ replicas }) => replicas.slice(1).some(isApart)) as MapShard;
    const survivor = s.node(shard.replicas.slice(1).find(isApart)?.nodeId as NodeId);
    const before = await fillKeys(s, 'before');
    await s.untilSettled('all replicas have the keys');
    const host = survivor.host as Host;
    host.adoptMap = () => false;
    host.confirmMap = () => false;
    await s.manage({ op: 'split', shard: shard.id, at: shard.arcEnd - 2 ** 16 });
    await s.until(() => s.map.shards.every(({ isSplitting }) => !isSplitting), 20_000, 'the split is done');
    const behind = await fillKeys(s, 'behind');
    await s.runFor(200);
    const lost = s.cluster.nodes.filter((node) => node !== survivor).map(({ id }) => id);
    loseNodes(s, lost);
    await recover(s, lost, true);
    t.is(s.map.shards.length, 5);
    await expectKeys(
      t,
      s,
      [...before.keys(), ...behind.keys()].filter((key) => shardHasKey(shard, key)),
    );
    await rejoinEmpty(s, lost);
  }),
);

test(
  'a half that survives on one node is kept when its parent, which lagged on another, splits again',
  clusterScenario({ spares: 1, shards: 1, management: { rebalance: false }, seeds }, async (t, s) => {
    await s.start();
    s.node('n4').start();
    await s.untilSettled('n4 has joined', 20_000, () => s.map.nodes.length === 4);
    const before = await fillKeys(s, 'before');
    await s.untilSettled('all replicas have the keys');
    s.node('n3').crash(false);
    s.cluster.wasShardMoved = true;
    await s.manage({ op: 'settings', set: { downAfterMs: 600_000 } });
    await s.manage({ op: 'split', shard: 1, at: 2 ** 31 });
    await s.until(() => s.map.shards.every(({ isSplitting }) => !isSplitting), 20_000, 'the split is done');
    await s.manage({ op: 'move', shard: 2, from: 'n3', to: 'n4' });
    await s.until(() => s.movingShards().length === 0, 20_000, 'the half has moved');
    const half = s.map.shards[1] as MapShard;
    const later = [...(await fillKeys(s, 'later')).keys()].filter((key) => shardHasKey(half, key));
    await s.runFor(200);
    const lost = nodeIds('n1', 'n2');
    loseNodes(s, lost);
    s.node('n3').start();
    await recover(s, lost);
    await expectKeys(t, s, [...before.keys(), ...later]);
    await rejoinEmpty(s, lost);
    await expectKeys(t, s, [...before.keys(), ...later]);
  }),
);

test(
  'no lock is granted or renewed after a recovery until the operator allows it',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    const [old, fresh] = ['{job}/lock/0123456789abcdef', '{job}/lock/fedcba9876543210'];
    for (const name of [old, '{session}/lease']) await s.wait(raw.grant('default', name, 600_000));
    await s.untilSettled('all replicas have the leases');
    const lost = nodeIds('n2', 'n3');
    loseNodes(s, lost);
    await recover(s, lost);
    const isHeld = { message: /no lock is granted or renewed/ };
    await t.throwsAsync(s.wait(raw.grant('default', fresh, 1000)), isHeld);
    await t.throwsAsync(s.wait(raw.renew('default', old)), isHeld);
    await t.throwsAsync(s.wait(raw.put('default', old, '{}', { lease: old })), isHeld);
    await t.throwsAsync(
      s.wait(raw.put('default', '{session}/owner', 'me', { lease: '{session}/lease', ifAbsent: true })),
      isHeld,
    );
    await s.wait(raw.renew('default', '{session}/lease'));
    await s.wait(raw.put('default', '{session}/address', 'here', { lease: '{session}/lease' }));
    await s.manage({ op: 'releaseLocks' });
    await s.wait(raw.grant('default', fresh, 1000));
    await rejoinEmpty(s, lost);
  }),
);

for (const afterMs of [0, 2, 4, 8, 32]) {
  test(
    `a recovery ${afterMs} ms into a split keeps every key, and reuses no revision of an ordered bucket`,
    clusterScenario({ shards: 1, seeds }, async (t, s) => {
      await s.start();
      const ringTag = [1, 2, 3, 4, 5, 6, 7, 8].find((tag) => ringHash(orderedPrefix(tag)) >= 2 ** 31) as number;
      await s.manage({ op: 'createBucket', name: 'upper', ordered: true, ringTag });
      await s.wait(s.client.raw.put('upper', 'key', 'before'));
      const kept = await fillKeys(s, 'kept');
      await s.untilSettled('all replicas have the keys');
      s.sendCommand({ op: 'split', shard: 1, at: 2 ** 31 });
      await s.runFor(afterMs);
      const lost = nodeIds('n1', 'n2', 'n3').filter((id) => id !== s.cluster.manager.id);
      loseNodes(s, lost);
      await recover(s, lost);
      await expectKeys(t, s, kept.keys());
      const { revision } = await s.wait(s.client.raw.put('upper', 'key', 'after'));
      t.true(revision > (s.map.recovery?.revision as number), `revision ${revision}`);
      await rejoinEmpty(s, lost);
    }),
  );
}

test(
  'a survivor that crashes before the commit gets the generation from the other one',
  clusterScenario({ founders: 4, shards: 4, seeds }, async (t, s) => {
    await s.start();
    const kept = await fillKeys(s, 'kept');
    await s.untilSettled('all replicas have the keys');
    const lost = nodeIds('n1', 'n2');
    loseNodes(s, lost);
    await recover(s, lost, false, () => {
      s.node('n4').crash(true);
      s.world.schedule(200, () => s.node('n4').start());
    });
    await expectKeys(t, s, kept.keys());
    await rejoinEmpty(s, lost);
  }),
);

test(
  'a recovery is refused while a named node responds or another one is silent, and an abandoned one unfreezes',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    await s.fill(4);
    s.node('n3').crash(false);
    await t.throwsAsync(s.wait(recoveryOf(s, nodeIds('n2', 'n3')).plan()), { message: /still running: n2\./ });
    s.node('n2').crash(false);
    await t.throwsAsync(s.wait(recoveryOf(s, nodeIds('n2')).plan()), { message: /^n3 does not respond/ });
    await t.throwsAsync(s.wait(recoveryOf(s, nodeIds('n2', 'n3', 'n9')).plan()), { message: /has no node n9/ });
    const control = new AbortController();
    const recovery = recoveryOf(s, nodeIds('n2', 'n3'), false, control.signal);
    const abandoned = recovery.execute(await s.wait(recovery.plan()), () => control.abort());
    t.true(isRingraftError(await t.throwsAsync(s.wait(abandoned)), 'CLOSED'));
    await s.runFor(maxFrozenMs + 100);
    t.is(s.logCount('restarting without it'), 1);
    t.is(generationOf(s.map), 0);
  }),
);

test(
  'a survivor that starts from a disk copy older than the recovery is rebuilt, and does not lead alone again',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    const lost = nodeIds('n2', 'n3');
    const survivor = s.node('n1');
    await s.untilSettled('all replicas are equal');
    loseNodes(s, lost);
    const old = replicasOf(survivor);
    const putBack = takeDiskImage(s, survivor);
    await recover(s, lost);
    await rejoinEmpty(s, lost);
    const later = await fillKeys(s, 'later');
    putBack();
    survivor.start();
    await s.until(() => survivor.host !== undefined, 10_000, 'the survivor runs');
    t.deepEqual(
      replicasOf(survivor).filter((replica) => old.includes(replica)),
      [],
    );
    await s.untilSettled('the survivor is rebuilt');
    t.is(replicasOf(survivor).length, old.length);
    await expectKeys(t, s, later.keys());
  }),
);

test(
  'a read of the last replica of a strict leaderless bucket does not claim to overlap every write',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    await s.manage({ op: 'createBucket', name: 'strict', mode: 'leaderless', merge: 'newest', strict: true });
    await s.untilSettled('the bucket is there');
    await s.wait(raw.put('strict', 'key', 'old'));
    await s.runFor(1500);
    s.isolate(['n1'], 0);
    await s.wait(raw.put('strict', 'key', 'new'));
    const lost = nodeIds('n2', 'n3');
    loseNodes(s, lost);
    await recover(s, lost);
    await t.throwsAsync(s.wait(raw.get('strict', 'key')), { code: 'NO_QUORUM' });
    const read = await s.wait(raw.get('strict', 'key', { consistency: 'one' }));
    t.deepEqual([String(read?.value), read?.maybeStale], ['old', true]);
    await rejoinEmpty(s, lost);
  }),
);

test(
  'a unique value that a lost write released and a surviving write took is listed',
  clusterScenario({ shards: 2, seeds }, async (t, s) => {
    await s.start();
    const { raw: client, process } = s.client;
    const deps = { client, clock: process.clock, signal: new AbortController().signal, timeoutMs: 5000 };
    await s.wait(createUniqueIndex(client, { name: 'default', index: 'email', on: '$.email' }, deps));
    const names = Array.from({ length: 16 }, (_, at) => `user-${at}`);
    const [first, second] = s.map.shards.map((shard) => names.find((name) => shardHasKey(shard, name))) as [
      string,
      string,
    ];
    await s.wait(client.put('default', first, '{"email":"a@x"}'));
    await s.untilSettled('all replicas have the first key');
    t.deepEqual(await s.wait(findUniqueIndexViolations(client, s.map)), []);
    // From here on the survivor hears nothing of the first key's shard.
    const survivor = s.cluster.founders.find((node) => node !== s.cluster.leaderOf(shard1)) as SimNode;
    const deaf = [...(survivor.host as Host).replicas()].find(({ shardId }) => shardId === shard1);
    (deaf as RaftGroup).raft.step = () => {};
    await s.wait(client.delete('default', first));
    await s.wait(client.put('default', second, '{"email":"a@x"}'));
    await s.runFor(500);
    const lost = s.cluster.founders.filter((node) => node !== survivor).map(({ id }) => id);
    loseNodes(s, lost);
    await recover(s, lost);
    await s.wait(client.map());
    const found = await s.wait(findUniqueIndexViolations(client, s.map));
    t.like(found, [{ bucket: 'default', index: 'email', count: 1 }]);
    for (const key of [first, second]) t.true(describeDuplicates(found[0] as DuplicateIndexValues).includes(key));
    await rejoinEmpty(s, lost);
  }),
);

test(
  'a named node that responds after the plan was shown stops the recovery, and so does a later attempt',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    await s.fill(4);
    for (const id of ['n2', 'n3']) s.node(id).crash(false);
    const recovery = recoveryOf(s, nodeIds('n2', 'n3'));
    const plan = await s.wait(recovery.plan());
    const sendRequest = (request: object) =>
      s.wait(s.client.raw.admin.askForRecovery(nodeId('n1'), { op: 'recovery', ...request } as never, 1000));
    const { incarnation } = (await sendRequest({ step: 'map' })) as { incarnation: number };
    const next = new RecoveryMapBuilder(plan, s.world.fork()).build(0);
    const commit = { step: 'commit', attempt: 'first', incarnation, map: next };
    await t.throwsAsync(sendRequest(commit), { code: 'CONFLICT' });
    await sendRequest({ step: 'freeze', attempt: 'first', generation: 0 });
    await t.throwsAsync(sendRequest({ ...commit, incarnation: incarnation + 1 }), { code: 'CONFLICT' });
    await t.throwsAsync(sendRequest({ ...commit, map: { ...next, cluster: 'other' } }), { code: 'BAD_REQUEST' });
    await t.throwsAsync(sendRequest({ ...commit, map: plan.survey.map }), { code: 'BAD_REQUEST' });
    await sendRequest({ step: 'freeze', attempt: 'second', generation: 0 });
    await t.throwsAsync(sendRequest(commit), { code: 'CONFLICT' });

    s.node('n2').start();
    await s.until(() => s.node('n2').isServing, 10_000, 'n2 runs');
    await t.throwsAsync(s.wait(recovery.execute(plan, () => {})), {
      message: /still running: n2\..*Nothing was recovered/,
    });
    await s.runFor(maxFrozenMs + 100);
    t.is(generationOf(s.node('n1').lastMap ?? next), 0);
  }),
);

test(
  'lost nodes that do not learn of the recovery get no Raft traffic from a survivor',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    await s.fill(4);
    const lost = nodeIds('n2', 'n3');
    loseNodes(s, lost);
    await recover(s, lost);
    const { peers } = (s.node('n1').host as Host)['components'];
    for (const node of nodeIds('n2', 'n9')) peers.add(node);
    t.deepEqual(
      s.node('n1').host?.status.peers?.map(({ nodeId }) => nodeId),
      ['n9'],
    );
    await rejoinEmpty(s, lost);
  }),
);

test(
  'a shard that lost the rule of a unique index refuses a duplicate from its first write on',
  clusterScenario({ shards: 1, seeds }, async (t, s) => {
    await s.start();
    const client = s.client.raw;
    const survivor = s.cluster.founders.find((node) => node !== s.cluster.leaderOf(shard1)) as SimNode;
    s.isolate([survivor.id]);
    const index = { name: 'default', index: 'email' };
    await s.wait(
      client.admin.manage(
        { op: 'createIndex', ...index, on: '$.email', unique: true, onDuplicates: 'withdraw' },
        20_000,
      ),
    );
    await s.until(() => s.map.buckets[0]?.indexes?.[0]?.unique === 'kept', 20_000, 'the index is unique');
    survivor.host?.adoptMap(s.map);
    const lost = s.cluster.founders.filter((node) => node !== survivor).map(({ id }) => id);
    loseNodes(s, lost);
    const recovery = recoveryOf(s, lost);
    await s.wait(recovery.execute(await s.wait(recovery.plan()), () => trackRecovery(s)));
    const leads = (): boolean =>
      generationOf(survivor.host?.localMap.current ?? {}) > 0 && !!s.cluster.leaderOf(shard1);
    await s.until(leads, 10_000, 'the survivor leads');
    await s.wait(client.put('default', 'anna', '{"email":"a@x"}'));
    await t.throwsAsync(s.wait(client.put('default', 'bob', '{"email":"a@x"}')), { code: 'NOT_UNIQUE' });
    await rejoinEmpty(s, lost);
  }),
);

test(
  'a transaction that the survivor has in only one of its shards is applied in part, and the checker allows only that',
  clusterScenario({ shards: 2, seeds }, async (t, s) => {
    await s.start();
    const keys = s.map.shards.map((shard) => [...'abcdefgh'].find((key) => shardHasKey(shard, key)) as string);
    const issuedMs = new Map<string, number>();
    const write = async (pair: number): Promise<readonly string[]> => {
      const puts = keys.map((key) => ({ op: 'put', key, value: JSON.stringify({ key, pair }) }) as const);
      for (const { value } of puts) issuedMs.set(value, s.world.nowMs);
      await s.wait(s.client.raw.transact('default', { do: puts }));
      await s.world.runUntil(s.world.nowMs + 20);
      return puts.map(({ value }) => value);
    };
    const read = async (): Promise<readonly string[]> =>
      (await s.wait(s.client.raw.getTogether('default', keys))).map((found) => String(found?.value));
    const [first, second] = [await write(1), await write(2)];
    await s.untilSettled('all replicas have the keys');
    const lost = s.map.shards.map(({ id }) => s.cluster.leaderOf(id)?.id) as [NodeId, NodeId];
    const survivor = s.cluster.members.find(({ id }) => !lost.includes(id)) as SimNode;
    s.cluster.network.cutLink(lost[0], survivor.id, Number.POSITIVE_INFINITY);
    const third = await write(3);
    loseNodes(s, lost);
    const recovery = { atMs: s.world.nowMs, keptTimeline: new Timeline() };
    await recover(s, lost);
    const halves = await read();
    t.deepEqual(halves, [second[0], third[1]]);
    const fourth = await write(4);
    t.deepEqual(await read(), fourth);
    await rejoinEmpty(s, lost);

    for (const value of [...first, ...second, ...halves]) recovery.keptTimeline.values.add(value);
    t.is(validatePair(halves, [recovery], issuedMs), undefined);
    t.is(validatePair(halves, [], issuedMs), 'a pair has halves of transactions 2 and 3');
    t.is(validatePair([first[0], second[1]], [recovery], issuedMs), 'a pair has halves of transactions 1 and 2');
    t.is(validatePair([second[0], fourth[1]], [recovery], issuedMs), 'a pair has halves of transactions 2 and 4');
  }),
);
