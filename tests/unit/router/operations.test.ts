/**
 * Goal: single-key operations return the right values and revisions, check conditions, and refuse invalid arguments.
 */
import test from '#ava';
import { bucketId, isRingraftError, type RingraftError } from '../../../src/base/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import type { WriteOptions } from '../../../src/protocol/calls/index.js';
import { initHash } from '../../../src/protocol/ring/index.js';
import { aBucket } from '../../support/builders/maps.js';
import { rejectionOf, startFixture } from '../../support/fakes/client-fixture.js';
import { refusal } from '../../support/fakes/fake-cluster.js';
import { LocalBus } from '../../support/fakes/local-bus.js';
import { VirtualClock } from '../../support/virtual-clock.js';

test.before(initHash);

test('a get returns the value with its revision and the consistency level of the read', async (t) => {
  const { clock, client } = await startFixture();
  const { revision } = await clock.until(client.put('default', 'k', 'v'));
  const got = await clock.until(client.get('default', 'k'));
  t.deepEqual(got, { value: Buffer.from('v'), revision, consistency: 'linearizable', maybeStale: false });
  const leased = await clock.until(client.get('default', 'k', { consistency: 'lease' }));
  t.is(leased?.consistency, 'lease');
});

test('a missing key is undefined, an empty value is not', async (t) => {
  const { clock, client } = await startFixture();
  t.is(await clock.until(client.get('default', 'k')), undefined);
  await clock.until(client.put('default', 'k', ''));
  t.is((await clock.until(client.get('default', 'k')))?.value.length, 0);
});

test('keys of two buckets do not collide', async (t) => {
  const { clock, client } = await startFixture();
  await clock.until(client.put('default', 'k', '1'));
  await clock.until(client.put('cities', 'k', '2'));
  t.is((await clock.until(client.get('default', 'k')))?.value.toString(), '1');
  t.is((await clock.until(client.get('cities', 'k')))?.value.toString(), '2');
});

test('binary keys and values survive the round trip', async (t) => {
  const { clock, client } = await startFixture();
  const key = Buffer.from([0, 0xff, 0x7b, 0x80]);
  const value = Buffer.from(Array.from({ length: 256 }, (_, at) => at));
  await clock.until(client.put('default', key, value));
  t.deepEqual((await clock.until(client.get('default', key)))?.value, value);
});

test('a delete reports whether the key existed', async (t) => {
  const { clock, client } = await startFixture();
  await clock.until(client.put('default', 'k', 'v'));
  t.true((await clock.until(client.delete('default', 'k'))).found);
  t.false((await clock.until(client.delete('default', 'k'))).found);
});

test('a failed condition is CONFLICT with the current revision', async (t) => {
  const { clock, client } = await startFixture();
  const { revision } = await clock.until(client.put('default', 'k', 'v'));
  const refused: WriteOptions[] = [{ ifAbsent: true }, { ifRevision: revision + 5 }, { ifValue: Buffer.from('w') }];
  for (const options of refused) {
    const error = (await rejectionOf(clock, client.put('default', 'k', 'x', options))) as RingraftError;
    t.is(error.code, 'CONFLICT');
    t.is(error.happened, 'no');
    t.deepEqual(error.fields, { revision });
  }
  await clock.until(client.put('default', 'k', 'x', { ifRevision: revision }));
  await clock.until(client.put('default', 'k', 'y', { ifValue: Buffer.from('x') }));
  await clock.until(client.put('default', 'new', 'y', { ifRevision: 0 }));
  const error = (await rejectionOf(clock, client.put('default', 'new', 'y', { ifRevision: 0 }))) as RingraftError;
  t.is(error.code, 'CONFLICT');
});

test('wrong arguments are BAD_REQUEST and nothing is sent', async (t) => {
  const { clock, cluster, client } = await startFixture();
  const wrong: Promise<unknown>[] = [
    client.get('default', ''),
    client.put('default', '', 'v'),
    client.put('default', 'k', 'v', { ifAbsent: true, ifRevision: 3 }),
    client.put('default', 'k', 'v', { ifRevision: -1 }),
    client.put('default', 'k', 'v', { ifRevision: 1.5 }),
    client.put('default', 'k', 'v', { ttlMs: 0 }),
    client.put('default', 'k', 'v', { ttlMs: Number.NaN }),
    client.put('default', 'k', 'v', { timeoutMs: Number.NaN }),
    client.get('default', 'k', { timeoutMs: 0 }),
    client.get('default', 'k', { consistency: 'strong' as never }),
    client.scan('default', { limit: -1 })[Symbol.asyncIterator]().next(),
  ];
  for (const promise of wrong) t.true(isRingraftError(await rejectionOf(clock, promise), 'BAD_REQUEST'));
  t.is(cluster.batches.length, 0);
});

test("an unknown bucket is NOT_FOUND as soon as the manager's map lacks it too", async (t) => {
  const { clock, cluster, client } = await startFixture();
  await clock.advance(1000);
  const before = cluster.mapRequests;
  const asked = [client.get('none', 'k'), client.put('none', 'k', 'v'), client.getMany('none', ['k'])];
  for (const promise of asked) {
    const error = await rejectionOf(clock, promise);
    t.true(isRingraftError(error, 'NOT_FOUND'));
    t.regex((error as Error).message, /no bucket "none"/);
  }
  t.is(cluster.mapRequests, before + 1, 'together');
  t.true(clock.nowMs() < 1100);
});

test('a bucket that is newer than the cached map is found', async (t) => {
  const { clock, cluster, client } = await startFixture();
  await clock.advance(1000);
  Object.assign(cluster.map, { epoch: 2, buckets: [...cluster.map.buckets, { id: 7, name: 'fresh' }] });
  await clock.until(client.put('fresh', 'k', 'v'));
  t.is(cluster.batches[0]?.batch.operations[0]?.bucketId as number, 7);
  t.is(cluster.batches[0]?.batch.mapEpoch, 2);
});

test('a newly created bucket is found although the first nodes tried do not know it yet', async (t) => {
  const { clock, cluster, client } = await startFixture();
  cluster.isManagerSilent = true;
  await clock.advance(1000);
  const put = client.put('fresh', 'k', 'v');
  await clock.advance(250);
  Object.assign(cluster.map, { epoch: 2, buckets: [...cluster.map.buckets, { id: 7, name: 'fresh' }] });
  await clock.until(put);
  t.is(cluster.batches[0]?.batch.operations[0]?.bucketId as number, 7);
});

test('operations on a removed bucket go to a new one of that name, or else are NOT_FOUND', async (t) => {
  const { clock, cluster, client } = await startFixture();
  await clock.until(client.put('cities', 'k', 'old'));
  await clock.advance(200);
  const buckets = cluster.map.buckets.map((one) => (one.name === 'cities' ? { ...one, isRemoved: true } : one));
  cluster.map = { ...cluster.map, epoch: 2, buckets: [...buckets, aBucket({ id: bucketId(9), name: 'cities' })] };
  cluster.script = ({ requestId, bucketId: id }) => (id === 2 ? refusal(requestId, 'NOT_FOUND') : undefined);
  t.is(await clock.until(client.get('cities', 'k')), undefined);
  t.is(cluster.batches.at(-1)?.batch.operations[0]?.bucketId, bucketId(9));
  t.true(
    (
      await clock.until(
        client.putMany('cities', [
          ['a', '1'],
          ['b', '2'],
        ]),
      )
    ).every(({ ok }) => ok),
  );
  cluster.map = { ...cluster.map, epoch: 3, buckets };
  cluster.script = ({ requestId }) => refusal(requestId, 'NOT_FOUND');
  const startMs = clock.nowMs();
  t.true(isRingraftError(await rejectionOf(clock, client.put('cities', 'k', 'v')), 'NOT_FOUND'));
  t.true(clock.nowMs() - startMs < 100, 'at once, when the map says so');
});

test('connecting without a subscribed node is UNREACHABLE and names the subject', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const error = await rejectionOf(clock, connectClient(bus, { cluster: 'test', clock, ownsBus: true }));
  t.true(isRingraftError(error, 'UNREACHABLE'));
  t.regex((error as Error).message, /no responders on _kv\.test\.map/);
  t.true(clock.nowMs() < 1000, 'without waiting for the time-out');
  t.true(bus.closed);
});

test('connecting without a response is UNREACHABLE after the timeout', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  bus.subscribe('client', '_kv.test.map', () => {});
  const error = await rejectionOf(clock, connectClient(bus, { cluster: 'test', clock, timeoutMs: 3000 }));
  t.true(isRingraftError(error, 'UNREACHABLE'));
  t.regex((error as Error).message, /no response within \d+ ms on _kv\.test\.map/);
});

test('an error response to a map request is passed on', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  bus.subscribe('client', '_kv.test.map', ({ replyTo }) => {
    const body = { error: { code: 'DENIED', message: 'not you', happened: 'no' } };
    if (replyTo !== undefined) bus.publish('client', replyTo, Buffer.from(JSON.stringify(body)));
  });
  const error = await rejectionOf(clock, connectClient(bus, { cluster: 'test', clock }));
  t.true(isRingraftError(error, 'DENIED'));
});

test('administration: status, metrics, and a transfer that resolves once the target leads', async (t) => {
  const { clock, cluster, client } = await startFixture();
  t.is((await clock.until(client.admin.nodeStatus('n2'))).nodeId as string, 'n2');
  t.regex(await clock.until(client.admin.metrics('n3')), /node="n3"/);
  await clock.until(client.admin.transferLeader(1, 'n3'));
  t.is(cluster.leaders[0] as string, 'n3');
  cluster.stop('n2' as never);
  const gone = await rejectionOf(clock, client.admin.nodeStatus('n2'));
  t.true(isRingraftError(gone, 'UNREACHABLE'));
  t.regex((gone as Error).message, /_kv\.test\.admin\.n2/);
  t.true(isRingraftError(await rejectionOf(clock, client.admin.transferLeader(99, 'n3')), 'WRONG_SHARD'));
  t.true(isRingraftError(await rejectionOf(clock, client.admin.nodeStatus('no such!')), 'BAD_REQUEST'));
});

test('administration: a transfer is repeated if the target handed leadership back before it was seen to lead', async (t) => {
  const { clock, cluster, client } = await startFixture();
  const { leaders } = cluster;
  const first = leaders[0] as (typeof leaders)[number];
  const transfer = client.admin.transferLeader(1, 'n3', 5000);
  while (leaders[0] === first) await clock.advance(1);
  leaders[0] = first;
  await clock.until(transfer);
  t.is(leaders[0] as string, 'n3');
});

test('administration: a rebuild is sent to the node, unless the shard does not exist or has no majority without it', async (t) => {
  const { clock, cluster, client } = await startFixture();
  await clock.until(client.admin.rebuildReplica(2, 'n3'));
  t.deepEqual(cluster.rebuilds, ['2 on n3']);
  for (const [shard, node] of [
    [99, 'n3'],
    [2, 'n9'],
  ] as const) {
    t.true(isRingraftError(await rejectionOf(clock, client.admin.rebuildReplica(shard, node)), 'WRONG_SHARD'));
  }
  cluster.stop('n2' as never);
  const refused = await rejectionOf(clock, client.admin.rebuildReplica(2, 'n3'));
  t.true(isRingraftError(refused, 'NO_QUORUM'));
  t.regex((refused as Error).message, /shard 2 on node n3: the caught-up voters on other nodes \(1 of 3 replicas\)/);
  t.is(cluster.rebuilds.length, 1);
});

test('administration: a transfer that no node accepts reports why: no leader, or a membership change', async (t) => {
  const { clock, cluster, client } = await startFixture();
  cluster.leaders[0] = null;
  const leaderless = await rejectionOf(clock, client.admin.transferLeader(1, 'n3', 500));
  t.true(isRingraftError(leaderless, 'NO_LEADER'), String(leaderless));
  cluster.leaders[0] = 'n1' as never;
  cluster.transferRefusal = 'BUSY';
  const busy = await rejectionOf(clock, client.admin.transferLeader(1, 'n3', 500));
  t.true(isRingraftError(busy, 'BUSY'), String(busy));
  cluster.transferRefusal = undefined;
  await clock.until(client.admin.transferLeader(1, 'n3', 500));
  t.is(cluster.leaders[0] as unknown, 'n3');
});
