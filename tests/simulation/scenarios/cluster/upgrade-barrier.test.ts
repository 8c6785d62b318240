/**
 * Goal: data below the lowest served level opens only when all members run, and then whole, whatever crashes meanwhile.
 * Method: simulated scenarios on disks that `old-data.ts` has rewritten. A node that is down stands for one that runs
 * another kvd. After every event, no node may have started its Raft groups while the directory of a member is unmarked.
 */
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { isServedLevel, newestFeatureLevel, type RingraftError } from '../../../../src/base/index.js';
import { clusterIdOf, featureLevelOf } from '../../../../src/protocol/wire/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { crashAll, servingNodeIds, startAll, startOldCluster } from '../recovery/old-machines.js';
import { type OldDataOptions, type OldFormat, oldDataManagement, oldFormats, stopWithOldData } from './old-data.js';

const options = { shards: 2, management: oldDataManagement };
const keyCount = 10;

const isMarked = ({ machine }: SimNode): boolean => isServedLevel(machine.markedLevel);
const levelOf = ({ host }: SimNode): number | undefined => host && featureLevelOf(host.localMap.current);

/** Starts the nodes, which must neither run their Raft groups nor change a mark, a record or their opened logs. */
async function expectWaiting(t: ExecutionContext, s: ClusterScenario, nodes: readonly SimNode[]): Promise<void> {
  const readState = () => nodes.map(({ machine }) => [machine.markedLevel, machine.engine.dump()]);
  const readChecksums = () => nodes.map(({ machine }) => machine.checksum);
  const state = readState();
  startAll(nodes);
  // Opening the log writes to it. No node can pass the barrier this soon.
  await s.runFor(150);
  const checksums = readChecksums();
  await s.runFor(12_000);
  t.false(nodes.some(({ isServing }) => isServing));
  t.deepEqual([readState(), readChecksums()], [state, checksums]);
}

async function startFilled(s: ClusterScenario): Promise<void> {
  await s.start();
  await s.fill(keyCount);
}

async function stopAtBarrier(s: ClusterScenario, format: OldFormat, oldData?: OldDataOptions): Promise<void> {
  await s.untilSettled('the cluster is at rest');
  await stopWithOldData(s, format, oldData);
  const { world, cluster } = s;
  const { afterEvent } = world;
  const { members } = cluster;
  world.afterEvent = (processName) => {
    afterEvent(processName);
    const unmarkedNode = members.find((node) => !isMarked(node));
    const [servingId] = servingNodeIds(cluster);
    if (unmarkedNode !== undefined && servingId !== undefined)
      throw new Violation('barrier', `${servingId} runs while the directory of ${unmarkedNode.id} is unmarked`);
  };
}

async function expectOpened(t: ExecutionContext, s: ClusterScenario): Promise<void> {
  const { members } = s.cluster;
  startAll(members);
  await s.untilSettled('the data opens', 30_000, () => members.every((node) => levelOf(node) === newestFeatureLevel));
  t.deepEqual(
    members.map(({ directory }) => [directory?.current, directory?.clusterId]),
    members.map(() => [newestFeatureLevel, s.map.lineage?.cluster ?? 'an id']),
  );
  await s.expectFilled(t, keyCount);
}

const waitsForAllNodes = (format: OldFormat) =>
  clusterScenario(options, async (t, s) => {
    await startFilled(s);
    await stopAtBarrier(s, format);
    const clusterId = clusterIdOf(s.map);
    const majority = [s.node('n1'), s.node('n2')];
    await expectWaiting(t, s, majority);
    t.true(s.logCount('waiting for n3 to run this release') >= majority.length);
    await t.throwsAsync(s.wait(s.client.put('early', 'v', { timeoutMs: 1000 })));
    await expectOpened(t, s);
    t.is(await s.get('early'), null);
    if (clusterId !== undefined) t.is(clusterIdOf(s.map), clusterId);
  });

for (const [name, format] of Object.entries(oldFormats)) {
  test(`with a map ${name}, a majority waits for the last node and writes nothing`, waitsForAllNodes(format));

  test(
    `with a map ${name}, the upgrade goes on after all nodes lose power at any of its steps`,
    clusterScenario({ ...options, seeds: [1, 2, 3] }, async (t, s) => {
      await startFilled(s);
      await stopAtBarrier(s, format);
      const { nodes } = s.cluster;
      const steps = {
        'a directory is marked': () => nodes.some(isMarked),
        'all directories are marked': () => nodes.every(isMarked),
        'a node has passed the barrier': () => nodes.some(({ isServing }) => isServing),
        'the map has an id': () => clusterIdOf(s.map) !== undefined,
        'a directory has the newest level': () =>
          nodes.some(({ machine }) => machine.markedLevel === newestFeatureLevel),
        'the map has the newest level': () => s.map.level === newestFeatureLevel,
      };
      for (const [step, isReached] of Object.entries(steps)) {
        startAll(nodes);
        await s.until(isReached, 30_000, step);
        crashAll(nodes);
        const absentNode = s.world.pick(nodes);
        startAll(nodes.filter((node) => node !== absentNode));
        await s.runFor(s.world.between(0, 3000));
      }
      await expectOpened(t, s);
    }),
  );

  test(
    `with a map ${name}, an empty node under the name of a lost one opens the barrier`,
    clusterScenario(options, async (t, s) => {
      await startFilled(s);
      // An empty node takes its incarnation from the clock, which must have passed that of the lost node.
      await s.runFor(2000);
      await stopAtBarrier(s, format);
      s.node('n3').wipe();
      await expectOpened(t, s);
    }),
  );

  test(
    `with a map ${name}, a node that is partitioned during the rise returns after it`,
    clusterScenario(options, async (t, s) => {
      await startFilled(s);
      await stopAtBarrier(s, format);
      startAll(s.cluster.nodes);
      await s.until(() => s.map.level === newestFeatureLevel, 30_000, 'the level rises');
      const lateNode = s.node(s.cluster.manager.id === 'n1' ? 'n2' : 'n1');
      s.isolate([lateNode.name], 0);
      await s.runFor(4000);
      t.false(isServedLevel(levelOf(lateNode) ?? 0));
      // Its next start is from a saved map below the level, beside nodes that have left the plain subjects.
      if (s.seed % 2 === 0) lateNode.crash(true);
      s.healPartitions();
      await expectOpened(t, s);
    }),
  );

  test(
    `machines with a map ${name} that return beside a new cluster do not count its nodes as their own`,
    clusterScenario(options, async (t, s) => {
      const old = await startOldCluster(s);
      await stopWithOldData(s, format, { cluster: old });
      await startFilled(s);
      await expectWaiting(t, s, old.nodes.slice(0, 2));
      await s.expectFilled(t, keyCount);
      old.destroy();
    }),
  );
}

test.serial(
  'with the mutant barrier-needs-majority, a majority starts beside an unmarked directory',
  findsMutant('barrier-needs-majority', /runs while the directory of n3 is unmarked/, waitsForAllNodes(17)),
);

test(
  'a saved map that lists a removed node does not make its node wait for that one',
  clusterScenario({ ...options, founders: 4 }, async (t, s) => {
    await startFilled(s);
    const staleMap = s.map;
    await s.manage({ op: 'drain', node: 'n4' });
    await s.untilSettled('n4 is drained', 60_000, () => s.map.nodes.some(({ condition }) => condition === 'drained'));
    await s.manage({ op: 'decommission', node: 'n4' });
    s.cluster.kill(s.node('n4'), false);
    await stopAtBarrier(s, 14, { staleMaps: { n1: staleMap } });
    await expectOpened(t, s);
  }),
);

test(
  'nodes whose saved maps lack a member wait for it, if one node shows a map with it',
  clusterScenario({ ...options, spares: 1 }, async (t, s) => {
    await startFilled(s);
    const staleMap = s.map;
    s.node('n4').start();
    await s.until(() => s.map.nodes.length === 4, 20_000, 'n4 joins');
    await stopAtBarrier(s, 14, { staleMaps: { n1: staleMap, n2: staleMap } });
    await expectWaiting(t, s, s.cluster.founders);
    await expectOpened(t, s);
  }),
);

test(
  'between the barrier and the rise, clients get BUSY and nothing of theirs is applied',
  clusterScenario(options, async (t, s) => {
    await startFilled(s);
    await s.manage({ op: 'createBucket', name: 'carts', mode: 'leaderless', merge: 'newest' });
    await s.wait(s.client.raw.put('carts', 'stored', 'v'));
    await stopAtBarrier(s, 17);
    const { epoch } = s.map;
    // A client that has seen the map sends no operations, so this one keeps the map that it has.
    s.network.intercept = ({ to, message: { payload } }) =>
      !payload.includes('"op":"featureLevel"') && !(to === s.client.name && payload.includes('"level":17'));
    startAll(s.cluster.nodes);
    await s.until(() => s.map.shards.every(({ id }) => s.cluster.leaderOf(id)), 20_000, 'the shards have leaders');
    for (const { services } of s.cluster.nodes) void services?.start();
    const { raw: client } = s.client;
    const short = { timeoutMs: 1000 };
    const calls: Readonly<Record<string, () => Promise<unknown>>> = {
      put: () => client.put('default', 'early', 'v', short),
      get: () => client.get('default', 'data-0', short),
      'get from one replica': () => client.get('default', 'data-0', { ...short, consistency: 'one' }),
      scan: () => Array.fromAsync(client.scan('default', short)),
      transaction: () => client.transact('default', { do: [{ op: 'put', key: 'early', value: 'v' }] }, short),
      'leaderless put': () => client.put('carts', 'early', 'v', short),
      'admin command': () => client.admin.manage({ op: 'createBucket', name: 'early' }, short.timeoutMs),
    };
    // A read of one replica that every replica refuses ends with TIMEOUT, and quotes their BUSY.
    for (const [name, call] of Object.entries(calls)) {
      const { code, happened, message } = (await t.throwsAsync(s.wait(call()))) as RingraftError;
      t.regex(`${code} ${happened} ${message}`, /^(BUSY|TIMEOUT) no .*serves no clients/, name);
    }
    t.deepEqual([s.map.epoch, s.cluster.nodes.filter(({ services }) => services?.running).length], [epoch, 0]);
    const newClient = s.newClient(2);
    const patientPut = newClient.connect().then(() => newClient.raw.put('default', 'patient', 'v'));
    await s.runFor(1000);
    s.network.intercept = () => true;
    await s.wait(patientPut);
    await expectOpened(t, s);
    t.deepEqual([await s.get('early'), await s.wait(client.get('carts', 'early'))], [null, undefined]);
    await s.until(() => s.cluster.nodes.every(({ services }) => services?.running), 20_000, 'the services start');
  }),
);
