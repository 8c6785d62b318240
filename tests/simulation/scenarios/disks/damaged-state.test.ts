/**
 * Goal: data that is corrupt in one node's engine is served by the other replicas, never spreads, and is replaced by a
 * good copy.
 * Method: simulated scenarios flip a bit of a stored value. As on a real disk, iterators return the damaged value and
 * lookups fail.
 */
import test from '#ava';
import { type BucketId, isRingraftError, type ShardId } from '../../../../src/base/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { dataKey } from '../../../../src/storage/state-machine/records/keys.js';
import { logLines } from '../../../support/wordings.js';
import { hasAllVoters } from '../../checkers/convergence.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';
import { scenarioBucket } from '../scenario-client.js';

const engineKey = (key: string): Buffer => dataKey(1 as BucketId, ringHash(Buffer.from(key)), Buffer.from(key));

/** Restarts the node with empty caches and with one bit of this value flipped on its disk. */
async function damage(s: Scenario, node: SimNode, key: string): Promise<void> {
  await s.runFor(1000);
  node.crash(false);
  if (!node.machine.engine.flipBit(engineKey(key), 80)) throw new Error(`${key} is not on the disk of ${node.id}`);
  node.start();
  await s.until(() => node.isServing, 5000, 'it is back');
}

/** A key that sorts first in the engine, because startup reads the first key of each bucket. */
function firstKey(): string {
  const keys = Array.from({ length: 5000 }, (_, at) => `first-${at}`);
  return keys.reduce((least, key) => (ringHash(Buffer.from(key)) < ringHash(Buffer.from(least)) ? key : least));
}

/** The preferred leader takes over again when it is back. */
async function leadFrom(s: Scenario, node: SimNode, shardId: ShardId = s.shard): Promise<void> {
  await s.until(() => s.leaderOf(shardId) === node, 20_000, `${node.id} leads`);
}

test(
  'a value that the leader cannot read is read from another replica, and the leader gets a new state',
  scenario({}, async (t, s) => {
    const node = s.leader();
    await s.put(firstKey(), '');
    await s.fill(30, 100);
    await s.put('a', 'as it was written');
    const before = s.group(node, s.shard).replicaId;
    await damage(s, node, 'a');
    await leadFrom(s, node);
    const startMs = s.world.nowMs;
    t.is(await s.get('a'), 'as it was written');
    t.true(s.world.nowMs - startMs < 1500, `${s.world.nowMs - startMs} ms`);
    t.is(s.logCount('the state of a replica is damaged'), 1);
    const isNew = (): boolean => s.groupOf(node, s.shard)?.replicaId !== before && hasAllVoters(node);
    await s.until(isNew, 20_000, 'it has a new replica');
    t.is(s.groupOf(node, s.shard)?.damage, undefined);
    t.is(node.store?.damagedShards.reasonOf(s.shard), undefined);
    t.is(await s.get('a'), 'as it was written');
  }),
);

test(
  'concurrent readers all get the value that the leader cannot read',
  scenario({}, async (t, s) => {
    const node = s.leader();
    await s.put(firstKey(), '');
    await s.put('a', 'good');
    await damage(s, node, 'a');
    await leadFrom(s, node);
    const reads: Promise<unknown>[] = [];
    // Each read has its own heartbeat round, so the leader always sees the followers a few rounds behind.
    const readOn = (left: number): void => {
      if (left === 0) return;
      reads.push(s.client.raw.get(scenarioBucket, 'a').then((found) => found?.value.toString(), String));
      s.world.schedule(0.1, () => readOn(left - 1));
    };
    readOn(3000);
    await s.runFor(400);
    const found = await s.wait(Promise.all(reads));
    t.deepEqual([...new Set(found)], ['good']);
    await s.until(() => s.logCount(logLines.replicaStarted) === 1, 20_000, 'it is replaced');
  }),
);

test(
  'a damaged replica that is still needed votes and acknowledges, does not lead, and reports the damage',
  scenario({}, async (t, s) => {
    const node = s.leader();
    const [other, third] = s.followers() as [SimNode, SimNode];
    await s.put(firstKey(), '');
    await s.put('a', 'good');
    await damage(s, node, 'a');
    await leadFrom(s, node);
    third.crash(false);
    t.is(await s.get('a'), 'good');
    await s.until(() => s.leaderOf(s.shard) === other, 3000, 'the healthy one leads');
    // As the preferred leader, it is repeatedly asked to lead.
    await s.runFor(15_000);
    t.is(s.leaderOf(s.shard), other);
    await s.put('b', 'on disk of both');
    const status = node.host?.status.shards.find(({ shardId }) => shardId === s.shard);
    t.is(status?.role, 'damaged');
    t.regex(status?.damage ?? '', /checksum/);
    t.true((node.host?.status.counters.damageFound ?? 0) > 0);
    t.is(s.logCount(logLines.replicaStarted), 0);
    const one = await s.wait(s.client.lookUp('a', { consistency: 'one' }));
    t.is(one.item?.value.toString(), 'good');
    third.start();
    await s.until(() => s.logCount(logLines.replicaStarted) === 1, 20_000, 'it can be spared, and is replaced');
  }),
);

test('a sole replica serves its good keys, and fails on the damaged one with CORRUPT and "did not happen"', async (t) => {
  const body = scenario({ nodes: 1, seeds: [1] }, async (_, s) => {
    const [node] = s.nodes as [SimNode];
    await s.put(firstKey(), '');
    await s.put('a', 'good');
    await s.put('b', 'bad');
    await damage(s, node, 'b');
    await leadFrom(s, node);
    const error = await t.throwsAsync(() => s.wait(s.client.raw.get(scenarioBucket, 'b')));
    t.true(isRingraftError(error, 'CORRUPT') && error.happened === 'no');
    t.is(await s.get('a'), 'good');
    await s.put('c', 'new');
    t.is(await s.get('c'), 'new');
    const page = await t.throwsAsync(() => s.wait(collect(s)));
    t.true(isRingraftError(page, 'CORRUPT'));
    // Overwriting repairs the key.
    await s.put('b', 'good');
    t.is(await s.get('b'), 'good');
  });
  await body(t);
});

async function collect(s: Scenario): Promise<number> {
  let count = 0;
  for await (const _ of s.client.raw.scan(scenarioBucket)) count++;
  return count;
}

test(
  'a write that needs a damaged value is done by the other replicas, and no node stops',
  scenario({}, async (t, s) => {
    const node = s.leader();
    await s.put(firstKey(), '');
    await s.wait(s.client.raw.put(scenarioBucket, 'count', '7'));
    await damage(s, node, 'count');
    await leadFrom(s, node);
    const sum = await s.wait(s.client.raw.incr(scenarioBucket, 'count', 1));
    t.is(sum.value, 8);
    await s.until(() => s.logCount(logLines.replicaStarted) === 1, 20_000, 'it is replaced');
    t.is(s.logCount('fatal'), 0);
    t.is((await s.wait(s.client.raw.get(scenarioBucket, 'count')))?.value.toString(), '8');
  }),
);
