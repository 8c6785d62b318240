/**
 * Goal: listings of a leaderless bucket read no large object, `exists` sends none between nodes, and both stay correct.
 * Method: simulated scenarios.
 */
import test from '#ava';
import { type BucketId, emptyBytes } from '../../../../src/base/index.js';
import type { LeaderlessBucket, LeaderlessService } from '../../../../src/node/leaderless/index.js';
import { OperationKind, type ScanRequest, type ShardScanPage } from '../../../../src/protocol/wire/index.js';
import type { EnginePair } from '../../../../src/storage/engine/index.js';
import { PageBudget } from '../../../../src/storage/state-machine/index.js';
import { isDataKey } from '../../../../src/storage/state-machine/records/keys.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';
import { type LeaderlessRequestSpec, sendTo, untilReplicasConverge } from './leaderless-scenario.js';

const K = OperationKind;
const options = { isLeaderless: true, segmentBytes: 4 * 1024 * 1024 };
const largeBytes = 4000;
const large = 'x'.repeat(largeBytes);

const bucketOf = (s: Scenario, name: string) => s.map.buckets.find((one) => one.name === name) as LeaderlessBucket;
const leaderlessOf = (node: SimNode) => node.host?.['leaderless'] as LeaderlessService;

/** Keys with their expiry times. */
async function listed(s: Scenario, node: SimNode, name: string, keysOnly: boolean): Promise<[string, number][]> {
  const bucket = bucketOf(s, name);
  const range = { gte: emptyBytes, lt: emptyBytes, limit: 0, maxBytes: 0, reverse: false };
  const request = { ...range, bucketId: bucket.id as BucketId, shards: s.shardIds, keysOnly } as unknown as ScanRequest;
  const room = { maxBytes: 1_000_000, budget: new PageBudget() };
  const page = new Promise<ShardScanPage>((resolve) =>
    node.process?.run(() => leaderlessOf(node).scan(request, bucket, room, (_, found) => resolve(found))),
  );
  return (await s.wait(page)).pairs.map(({ key, expiresAtMs }) => [key.toString(), expiresAtMs ?? 0]);
}

/** Empties the cache of the node's leaderless store, and counts the large values that its engine gives from then on. */
async function cool(s: Scenario, node: SimNode): Promise<{ largeValues: number }> {
  await s.wait(new Promise((resolve) => node.process?.run(() => node.leaderlessStore?.syncMarker(resolve))));
  const store = node.leaderlessStore as NonNullable<SimNode['leaderlessStore']>;
  const engine = store['engine'];
  const [getMany, iterator] = [
    engine.getMany.bind(engine),
    engine.iterate({ gte: Buffer.from('d'), lt: Buffer.from('e') }),
  ];
  const pairs = new Promise<readonly EnginePair[]>((resolve) =>
    node.process?.run(() => iterator.next(1000, (_, found) => resolve(found))),
  );
  for (const [key] of await s.wait(pairs)) store['values'].invalidate(key);
  iterator.close();
  const read = { largeValues: 0 };
  engine.getMany = (keys, callback, ...more) =>
    getMany(
      keys,
      (error, values) => {
        read.largeValues += values.filter(
          (value, at) => isDataKey(keys[at] as Buffer) && (value?.length ?? 0) >= 512,
        ).length;
        callback(error, values);
      },
      ...more,
    );
  return read;
}

/** Large objects of which all, a part or nothing is visible after two seconds. Returns the visible keys of each bucket. */
async function fill(s: Scenario): Promise<Record<string, string[]>> {
  const [one, other] = s.nodes as [SimNode, SimNode];
  const write = (asked: LeaderlessRequestSpec, node = one) => sendTo(s, node, asked);
  const sibling = { kind: K.Put, bucket: 'siblings', value: large, context: Buffer.of(0) };
  await write({ ...sibling, key: 'expired', ttlMs: 1000 });
  await write({ ...sibling, key: 'outlived', ttlMs: 1000 });
  await write({ ...sibling, key: 'outlived', ttlMs: 600_000, value: `${large}!` }, other);
  await write({ ...sibling, key: 'two', ttlMs: 500_000 });
  await write({ ...sibling, key: 'two', ttlMs: 600_000, value: `${large}!` }, other);
  for (const key of ['deleted', 'plain', 'shrunk']) await write({ kind: K.Put, bucket: 'newest', key, value: large });
  await write({ kind: K.Put, bucket: 'map', key: 'fields', field: 'f', value: large, ttlMs: 600_000 });
  await write({ kind: K.Put, bucket: 'map', key: 'tombstones', field: 'f'.repeat(1000), value: 'v' });
  await write({ kind: K.Add, bucket: 'set', key: 'members', value: large });
  await cool(s, one);
  await write({ kind: K.Delete, bucket: 'newest', key: 'deleted' });
  await write({ kind: K.Put, bucket: 'newest', key: 'shrunk', value: 'v', ttlMs: 600_000 });
  await write({ kind: K.Delete, bucket: 'map', key: 'tombstones', field: 'f'.repeat(1000) });
  await s.runFor(2000);
  return { siblings: ['outlived', 'two'], newest: ['plain', 'shrunk'], map: ['fields'], set: ['members'] };
}

test(
  'a listing of keys reads no large object, and shows what a scan of values shows',
  scenario(options, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    const visible = Object.entries(await fill(s));
    const read = await cool(s, node);
    const listings = [];
    for (const [bucket] of visible) listings.push(await listed(s, node, bucket, true));
    t.is(read.largeValues, 0);
    for (const [at, [bucket, keys]] of visible.entries()) {
      t.deepEqual(
        listings[at]?.map(([key]) => key),
        keys,
      );
      t.deepEqual(await listed(s, node, bucket, false), listings[at]);
      t.deepEqual(await listed(s, node, bucket, true), listings[at]);
    }
  }),
);

const bytesSent = (s: Scenario): number =>
  s.nodes.reduce((sum, node) => sum + (leaderlessOf(node).counters.copyBytesSent ?? 0), 0);

test(
  'exists sends no large object between nodes, and gives the context of a get',
  scenario(options, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    const visible = await fill(s);
    await cool(s, node);
    const all = { ...visible, siblings: ['two', 'expired'], map: ['fields', 'tombstones'] };
    for (const [bucket, keys] of Object.entries(all)) {
      for (const key of keys) {
        const before = bytesSent(s);
        const exists = await sendTo(s, node, { kind: K.Exists, bucket, key, isStrict: true });
        if (['two', 'plain', 'fields', 'members'].includes(key)) t.true(bytesSent(s) - before < largeBytes, key);
        const get = await sendTo(s, node, { kind: K.Get, bucket, key, isStrict: true });
        t.deepEqual(
          [exists.result.found, exists.result.expiresAtMs, exists.metadata?.context],
          [visible[bucket]?.includes(key), get.result.expiresAtMs, get.metadata?.context],
        );
      }
    }
  }),
);

test(
  'exists at a lagging replica sees what the other replicas have, and read repair stores no outline',
  scenario(options, async (t, s) => {
    const [node, behind] = s.nodes as [SimNode, SimNode];
    await sendTo(s, node, { kind: K.Put, bucket: 'siblings', key: 'deleted', value: large });
    await sendTo(s, node, { kind: K.Add, bucket: 'set', key: 'grown', value: large, ttlMs: 3000 });
    await untilReplicasConverge(s);
    // Only reads repair this replica.
    const peers = leaderlessOf(behind)['peers'];
    const handlers = peers['handlers'];
    const [kept, ask] = [new Map(handlers), peers.sendRequest.bind(peers)];
    handlers.clear();
    peers.sendRequest = (to, request, ...more) => request === 2 && ask(to, request, ...more);
    await sendTo(s, node, { kind: K.Delete, bucket: 'siblings', key: 'deleted' });
    await sendTo(s, node, { kind: K.Put, bucket: 'siblings', key: 'new', value: large });
    await sendTo(s, node, { kind: K.Add, bucket: 'set', key: 'grown', value: 'm' });
    await s.runFor(4000);
    const exists = async (bucket: string, key: string): Promise<boolean> =>
      (await sendTo(s, behind, { kind: K.Exists, bucket, key, isStrict: true })).result.found;
    t.deepEqual(await listed(s, behind, 'siblings', true), [['deleted', 0]]);
    t.deepEqual(
      [await exists('siblings', 'new'), await exists('siblings', 'deleted'), await exists('set', 'grown')],
      [true, false, true],
    );
    t.is((await sendTo(s, behind, { kind: K.Get, bucket: 'siblings', key: 'new' })).result.value.toString(), large);
    peers.sendRequest = ask;
    for (const [request, answerer] of kept) handlers.set(request, answerer);
  }),
);
