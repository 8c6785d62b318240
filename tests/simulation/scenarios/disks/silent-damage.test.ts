/**
 * Goal: a replica that silently diverges, with valid checksums, is found and replaced while clients continue. Nothing
 * is replaced if no majority agrees, or if another replica is unhealthy.
 * Method: simulated scenarios that change a node's engine behind its back.
 */
import test from '#ava';
import type { BucketId, ShardId } from '../../../../src/base/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import type { ShardComparison } from '../../../../src/protocol/wire/index.js';
import { writeChecksum } from '../../../../src/storage/state-machine/records/checksums.js';
import { dataKey } from '../../../../src/storage/state-machine/records/keys.js';
import {
  decodeValue,
  encodedValueBytes,
  writeValue,
} from '../../../../src/storage/state-machine/records/stored-values.js';
import { logLines } from '../../../support/wordings.js';
import { hasAllVoters } from '../../checkers/convergence.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';

const engineKey = (key: string): Buffer => dataKey(1 as BucketId, ringHash(Buffer.from(key)), Buffer.from(key));

/** Changes the key on this node's disk only. An undefined value removes it. */
function change(node: SimNode, key: string, value: string | undefined): void {
  const { engine } = node.machine;
  const stored = engineKey(key);
  const [, encoded] = engine.dump().find(([each]) => each.equals(stored)) ?? [];
  if (encoded === undefined) throw new Error(`${key} is not on the disk of ${node.id}`);
  const batch = engine.batch();
  if (value === undefined) batch.delete(stored);
  else {
    const { revision, expiresAtMs } = decodeValue(encoded);
    const bytes = Buffer.from(value);
    const record = Buffer.alloc(stored.length + encodedValueBytes(expiresAtMs, bytes, true));
    stored.copy(record);
    writeValue(record, stored.length, revision, expiresAtMs, bytes, true);
    writeChecksum(record, 0, record.length);
    batch.put(stored, record.subarray(stored.length));
  }
  batch.write(true, () => {});
}

/** Runs a consistency check of the replicas and returns its result. */
async function compared(s: Scenario, shardId: ShardId = s.shard): Promise<ShardComparison> {
  const sendRequest = async (order: readonly number[]) =>
    s.wait(s.client.raw.admin.comparisons(s.leader(shardId).id, 5000, order));
  const indexOf = (found: readonly ShardComparison[]): number =>
    found.find((each) => each.shardId === shardId)?.index ?? 0;
  const before = indexOf((await sendRequest([])).comparisons);
  for (
    let { comparisons, underWay } = await sendRequest([shardId]);
    ;
    { comparisons, underWay } = await sendRequest([])
  ) {
    const found = comparisons.find((each) => each.shardId === shardId);
    if (found !== undefined && found.index > before && !underWay.includes(shardId)) return found;
    await s.runFor(100);
  }
}

const idOf = (s: Scenario, node: SimNode): number | undefined => s.groupOf(node, s.shard)?.replicaId;

test(
  'identical replicas compare equal under concurrent writes, and nothing is replaced',
  scenario({ shards: 3 }, async (t, s) => {
    const workload = s.startWorkload();
    for (const shardId of s.shardIds) {
      const { difference, missing } = await compared(s, shardId);
      t.deepEqual([difference, missing], [undefined, undefined]);
    }
    await s.runFor(1000);
    t.is(s.logCount(logLines.replicaStarted), 0);
    t.truthy(workload);
  }),
);

test(
  'a follower with a missing key and a wrong value is found, replaced under load, and equal afterwards',
  scenario({}, async (t, s) => {
    await s.fill(30, 100);
    await s.put('a', 'as it was written');
    await s.runFor(1000);
    const node = s.follower();
    const before = idOf(s, node);
    change(node, 'a', 'something else');
    change(node, s.keyOf(s.shard, 10), undefined);
    s.startWorkload();
    const { difference } = await compared(s);
    t.deepEqual(difference?.sides, [s.nodes.filter((one) => one !== node).map(({ id }) => id), [node.id]]);
    t.true(difference?.isDecided);
    t.deepEqual(difference?.buckets, [1 as BucketId]);
    const ring = ringHash(Buffer.from('a'));
    t.true(difference?.arcs.some(([start, end]) => ring >= start && ring < end));
    await s.until(() => idOf(s, node) !== before && hasAllVoters(node), 20_000, 'it has a new replica');
    await s.until(() => s.logCount('the replicas of a shard differ') === 1, 1000, 'it was said once');
    t.is((await compared(s)).difference, undefined);
    t.is(await s.get('a'), 'as it was written');
  }),
);

test(
  'a diverged leader transfers leadership first, and leads again with a new replica',
  scenario({}, async (t, s) => {
    await s.put('a', 'good');
    await s.runFor(1000);
    const node = s.leader();
    const before = idOf(s, node);
    change(node, 'a', 'evil');
    t.deepEqual((await compared(s)).difference?.sides[1], [node.id]);
    await s.until(() => s.leaderOf(s.shard) !== node && s.leaderOf(s.shard) !== undefined, 5000, 'another one leads');
    await s.until(() => idOf(s, node) !== before && hasAllVoters(node), 20_000, 'it has a new replica');
    await s.until(() => s.leaderOf(s.shard) === node, 20_000, 'it leads again');
    t.is((await compared(s)).difference, undefined);
    t.is(await s.get('a'), 'good');
  }),
);

test(
  'without an agreeing majority nothing is replaced, and the status reports that',
  scenario({}, async (t, s) => {
    await s.put('a', 'good');
    await s.runFor(1000);
    const [one, other] = s.followers() as [SimNode, SimNode];
    change(one, 'a', 'bad');
    change(other, 'a', 'worse');
    const { difference } = await compared(s);
    t.is(difference?.sides.length, 3);
    t.false(difference?.isDecided);
    const status = s.leader().host?.status.shards.find(({ shardId }) => shardId === s.shard);
    t.is(status?.difference?.isDecided, false);
    await s.runFor(10_000);
    t.is(s.logCount(logLines.replicaStarted), 0);
    // Overwriting the key makes the replicas equal.
    await s.put('a', 'good again');
    t.is((await compared(s)).difference, undefined);
  }),
);

test(
  'a diverged replica is not replaced while another is down or damaged, and serves no client meanwhile',
  scenario({}, async (t, s) => {
    await s.put('a', 'good');
    await s.runFor(1000);
    const [bad, away] = s.followers() as [SimNode, SimNode];
    change(bad, 'a', 'bad');
    s.partition(
      [away.id],
      s.nodes.map(({ id }) => id as string).filter((id) => id !== away.id),
    );
    const alone = await compared(s);
    t.deepEqual([alone.missing, alone.difference?.isDecided], [[away.id], false]);
    s.healPartitions();
    await s.runFor(1000);
    t.is(s.logCount(logLines.replicaStarted), 0);
    t.true((await compared(s)).difference?.isDecided);
    await s.until(() => s.logCount(logLines.replicaStarted) === 1, 20_000, 'it is replaced when all are there');
    await s.until(() => s.nodes.every(hasAllVoters), 20_000, 'all is well');
  }),
);
