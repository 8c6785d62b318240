/**
 * Goal: every declaration of a unique index gets a true answer, whatever other instances and the cluster do meanwhile.
 * Method: simulated scenarios. Those that a mutant must break are also run with that mutant.
 */
import test from '#ava';
import { shardId } from '../../../../src/base/index.js';
import type { Host } from '../../../../src/node/multiraft/index.js';
import { type ClusterMap, defaultSplitPosition } from '../../../../src/protocol/wire/index.js';
import {
  createUniqueIndex,
  enforceUniqueIndex,
  type IndexClient,
  UniqueCheck,
} from '../../../../src/router/admin-tasks/index.js';
import { removePatch } from '../../../support/patching.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { crashAll, replaceLostCluster, returnRunning, smallClusterOptions } from '../recovery/old-machines.js';
import { loseNodes, recover, rejoinEmpty } from '../recovery/recovery-steps.js';
import {
  command,
  declare,
  deleteUser,
  indexNames,
  indexOf,
  outcomeOf,
  propagationMs,
  putUser,
  startWithUsers,
  timeoutMs,
  waitOptions,
} from './unique-declarations.js';

const oneNode = { founders: 1, replication: 1, shards: 2 };
const threeNodes = { shards: 3, seeds: [1] };
const twins = ['anna', 'ben'];
/** A patch lasts until its test ends, so each seed must wrap the original and not the previous seed's patch. */
const { advance } = UniqueCheck.prototype;

const removeConstraint = (s: ClusterScenario) => s.manage({ op: 'setUnique', ...indexNames, unique: 'none' });
const untilChecking = (s: ClusterScenario) =>
  s.until(() => indexOf(s.map)?.unique === 'checking', 10_000, 'the check has begun');

test.serial(
  'instances that declare a unique index together all get the verdict',
  clusterScenario({ shards: 2 }, async (t, s) => {
    await startWithUsers(s, twins);
    const declareTogether = (gapMs: number) =>
      s.wait(Promise.allSettled([0, 1, 2, 3].map((n) => s.world.sleep(n * gapMs).then(() => declare(s)))));
    for (const gapMs of [0, 20, 60, 150]) {
      for (const outcome of await declareTogether(gapMs))
        t.like(outcome, { reason: { code: 'NOT_UNIQUE', fields: { index: 'email', keys: [twins] } } });
      t.deepEqual(Object.keys(indexOf(s.map) ?? {}), ['name', 'on', 'id']);
    }
    const verdict = await s.wait(enforceUniqueIndex(s.client.raw, command, waitOptions(s)));
    t.deepEqual([verdict?.duplicates?.named, indexOf(s.map)?.unique], [[twins], 'checking']);
    t.is(await putUser(s, 'carl'), 'NOT_UNIQUE');
    await deleteUser(s, 'ben');
    for (const outcome of await declareTogether(20)) t.is(outcome.status, 'fulfilled');
    t.is(await putUser(s, 'ben'), 'NOT_UNIQUE');
  }),
);

test.serial(
  'a dead follower does not block a unique index, and a shard without a majority ends the wait',
  clusterScenario({ ...threeNodes, management: { downAfterMs: 600_000 } }, async (t, s) => {
    await startWithUsers(s, ['anna']);
    const [first, second] = s.cluster.founders.filter((node) => node !== s.cluster.manager) as [SimNode, SimNode];
    first.process?.pause();
    t.is(await s.wait(outcomeOf(declare(s))), 'ok');
    t.is(await putUser(s, 'ben'), 'NOT_UNIQUE');
    await s.manage({ op: 'dropIndex', ...indexNames });
    const declaration = declare(s);
    await untilChecking(s);
    second.crash(false);
    await t.throwsAsync(s.wait(declaration, 3 * timeoutMs), { code: 'TIMEOUT', message: /not unique yet/ });
  }),
);

test.serial(
  'a program can remove a confirmed constraint',
  clusterScenario({ ...oneNode, seeds: [1] }, async (t, s) => {
    await startWithUsers(s, ['anna']);
    await s.wait(declare(s));
    await removeConstraint(s);
    t.is(indexOf(s.map)?.unique, undefined);
  }),
);

/** The node keeps its leaderships, and adopts only the maps that the scenario gives it. */
function holdBackMaps(node: SimNode) {
  const host = node.host as Host;
  const adopt = host.adoptMap.bind(host);
  host.adoptMap = () => false;
  host.confirmMap = () => false;
  const rafts = Array.from(host.replicas(), ({ raft }) => raft);
  for (const raft of rafts) raft.transferLeadership = () => 'changeInFlight';
  return {
    adopt: (map: ClusterMap) => node.process?.run(() => adopt(map)),
    release(map: ClusterMap): void {
      for (const method of ['adoptMap', 'confirmMap'] as const) removePatch(host, method);
      for (const raft of rafts) removePatch(raft, 'transferLeadership');
      node.process?.run(() => adopt(map));
    },
  };
}

/** A shard's leader still has the rule of a first check during a second one, and only then learns of the withdrawal between them. */
const waitsForLaggingLeader = clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
  await startWithUsers(s, twins);
  await s.wait(enforceUniqueIndex(s.client.raw, command, waitOptions(s)));
  const laggards = s.cluster.founders.filter((node) => node !== s.cluster.manager);
  await s.wait(s.client.raw.admin.transferLeader(1, (laggards[0] as SimNode).id, timeoutMs));
  const adopters = laggards.map(holdBackMaps);
  await removeConstraint(s);
  const withdrawnMap = s.map;
  await deleteUser(s, 'ben');
  const declaration = outcomeOf(declare(s));
  await s.runFor(propagationMs);
  for (const { adopt } of adopters) adopt(withdrawnMap);
  await s.runFor(propagationMs);
  t.is(await putUser(s, 'ben'), 'ok');
  for (const { release } of adopters) release(s.map);
  t.is(await s.wait(declaration), 'NOT_UNIQUE', 'the index was confirmed over a duplicate');
});

test.serial('a check does not rely on the rule of an earlier one', waitsForLaggingLeader);

test.serial(
  'with the mutant earlier-rule-trusted, it does',
  findsMutant('earlier-rule-trusted', /^the index was confirmed over a duplicate/, waitsForLaggingLeader),
);

test.serial(
  'an instance does not get the duplicates of a check that began before its call',
  clusterScenario(oneNode, async (t, s) => {
    await startWithUsers(s, twins);
    t.teardown(() => Object.assign(UniqueCheck.prototype, { advance }));
    let hasCompared = false;
    UniqueCheck.prototype.advance = async function (this: UniqueCheck, client) {
      const duplicates = await advance.call(this, client);
      hasCompared ||= duplicates !== undefined;
      if (duplicates !== undefined) await s.world.sleep(1000);
      return duplicates;
    };
    const earlier = outcomeOf(declare(s));
    await s.until(() => hasCompared, 5000, 'the check has seen the duplicate');
    await deleteUser(s, 'ben');
    t.deepEqual(await s.wait(Promise.all([earlier, outcomeOf(declare(s))])), ['NOT_UNIQUE', 'ok']);
  }),
);

test.serial(
  'the next manager finishes the check, also when its client has given up',
  clusterScenario(threeNodes, async (t, s) => {
    await startWithUsers(s, twins);
    const failOverDuringCheck = async (): Promise<void> => {
      await untilChecking(s);
      const { manager } = s.cluster;
      manager.crash(false);
      await s.runFor(3000);
      manager.start();
    };
    const declaration = declare(s).catch((error: unknown) => error);
    await failOverDuringCheck();
    t.like(await s.wait(declaration), { code: 'NOT_UNIQUE', fields: { keys: [twins] } });
    await s.untilSettled('the node is back');
    await deleteUser(s, 'ben');
    const controller = new AbortController();
    const abandoned = declare(s, { signal: controller.signal });
    await untilChecking(s);
    controller.abort();
    await failOverDuringCheck();
    t.is(await s.wait(abandoned), undefined);
    await s.until(() => indexOf(s.map)?.unique === 'kept', 10_000, 'the index is unique');
  }),
);

test.serial(
  'a check goes on through a split, and ends with its index or its bucket',
  clusterScenario(threeNodes, async (t, s) => {
    await startWithUsers(s, twins);
    const declaration = outcomeOf(declare(s));
    await untilChecking(s);
    await s.manage({ op: 'split', shard: 1, at: defaultSplitPosition(s.cluster.shardOf(shardId(1))) });
    t.is(await s.wait(declaration), 'NOT_UNIQUE');
    await s.manage({ op: 'createBucket', name: 'other' });
    const other = { ...command, name: 'other' };
    for (const removal of [
      { op: 'dropIndex', name: 'other', index: 'email' },
      { op: 'removeBucket', name: 'other' },
    ] as const) {
      s.whenChanged('bucketChanged', () => s.sendCommand(removal));
      t.is(await s.wait(outcomeOf(createUniqueIndex(s.client.raw, other, waitOptions(s)))), 'NOT_FOUND');
    }
  }),
);

test.serial(
  'a check that a forced recovery interrupts is finished by the survivor',
  clusterScenario(threeNodes, async (t, s) => {
    await startWithUsers(s, ['anna']);
    await s.untilSettled('all replicas have the key');
    const declaration = outcomeOf(declare(s, { timeoutMs: 50_000 }));
    const [survivor, ...others] = s.cluster.founders as [SimNode, ...SimNode[]];
    const isChecking = () => indexOf(survivor.host?.localMap.current ?? s.map)?.unique === 'checking';
    await s.until(isChecking, 10_000, 'the survivor knows of the check');
    const lost = others.map(({ id }) => id);
    loseNodes(s, lost);
    await recover(s, lost);
    t.is(await s.wait(declaration), 'ok');
    t.is(await putUser(s, 'ben'), 'NOT_UNIQUE');
    await rejoinEmpty(s, lost);
  }),
);

test.serial(
  'a check asks no stray that has the name of a node',
  clusterScenario({ ...smallClusterOptions, seeds: [1] }, async (t, s) => {
    const old = await replaceLostCluster(s);
    await returnRunning(s, old.nodes);
    await s.runFor(4000);
    const stray = old.nodes.find(({ id }) => id !== s.cluster.manager.id) as SimNode;
    t.true(stray.isServing);
    await s.wait(s.client.raw.map());
    const { intercept } = s.network;
    const askers = new Set<string>();
    s.network.intercept = (delivery) => {
      if (delivery.to === stray.name && delivery.message.payload.includes('"op":"status"')) askers.add(delivery.from);
      return intercept(delivery);
    };
    t.is(await s.wait(outcomeOf(declare(s))), 'ok');
    t.deepEqual([...askers], []);
    crashAll(old.nodes);
  }),
);

test.serial(
  'a check that advances may take longer than the timeout',
  clusterScenario(oneNode, async (t, s) => {
    await s.start();
    const users = Array.from({ length: 20 }, (_, n) => [`u${n}`, JSON.stringify({ email: n })] as const);
    await s.wait(s.client.raw.putMany(command.name, users));
    t.teardown(() => Object.assign(UniqueCheck.prototype, { advance }));
    UniqueCheck.prototype.advance = function (this: UniqueCheck, client) {
      const slowClient: IndexClient = Object.create(client);
      slowClient.find = async function* (...args) {
        for await (const item of client.find(...args)) yield await s.world.sleep(timeoutMs / 5).then(() => item);
      };
      return advance.call(this, slowClient);
    };
    const startedMs = s.world.nowMs;
    t.is(await s.wait(outcomeOf(declare(s))), 'ok');
    t.true(s.world.nowMs - startedMs > 3 * timeoutMs);
  }),
);
