/**
 * Splits of leaderless replicas, in scripted scenarios on a simulated cluster: nodes that split late or crash, halves
 * that move, clients that know of no split, and shards that were split below feature level 15.
 */
import test from '#ava';
import { emptyBytes, isRingraftError, type NodeId, type ShardId, systemShardId } from '../../src/base/index.js';
import type { Leaderless, LeaderlessBucket } from '../../src/node/leaderless/index.js';
import { ringHash } from '../../src/protocol/ring/index.js';
import {
  copiesSubject,
  leaderlessShards,
  type MapBucket,
  type MapShard,
  middleOf,
  OperationKind,
  type OperationResult,
  splitsLeaderless,
} from '../../src/protocol/wire/index.js';
import { SystemKind, systemKey } from '../../src/storage/state-machine/records/keys.js';
import { putOperation } from '../support/put-operation.js';
import { type ClusterScenario, clusterScenario } from './cluster-scenario.js';
import { foundingScan } from './founding-scan.js';
import { copiesOf, leaderlessOf, leftOfCopies } from './leaderless-buckets.js';
import { ServingWatches } from './serving-watches.js';
import { Traffic } from './traffic.js';
import { pagesOf } from './watch-load.js';

const [lower, upper] = [1, 2] as [ShardId, ShardId];
const named = (count: number, prefix = 'key'): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}-${10 + at}`);
const isUpper = (key: string): boolean => ringHash(Buffer.from(key)) >= 2 ** 31;

class Story {
  constructor(private readonly s: ClusterScenario) {}

  get bucket(): MapBucket {
    return this.s.map.buckets.find(({ name }) => name === 'carts') as MapBucket;
  }

  on(node: string): Leaderless {
    return leaderlessOf(this.s.node(node).host as never) as Leaderless;
  }

  /** While its splits are delayed, the node behaves as if it had not heard of them. */
  delaySplits(node: string, isDelayed: boolean): void {
    Reflect.set(Reflect.get(this.on(node), 'splitter') as object, 'isRunning', isDelayed);
    this.s.node(node).life?.run(() => this.on(node).onMap());
  }

  async begin(keys: readonly string[]): Promise<void> {
    const { s } = this;
    await s.begin();
    await s.ask({ op: 'createBucket', name: 'carts', mode: 'leaderless', merge: 'newest' });
    await this.put(keys);
    await this.rest();
  }

  async put(keys: readonly string[]): Promise<void> {
    for (const key of keys) await this.s.wait(this.s.client.raw.put('carts', key, key));
  }

  putAt(node: string, key: string): Promise<unknown> {
    return this.s.wait(this.beginAt(node, OperationKind.Put, key));
  }

  beginAt(node: string, kind: OperationKind, key: string): Promise<OperationResult> {
    const bucket = this.bucket as LeaderlessBucket;
    const operation = putOperation({ kind, bucketId: bucket.id, key: Buffer.from(key) });
    const { life } = this.s.node(node);
    return new Promise((resolve) => life?.run(() => this.on(node).take(operation, bucket, resolve)));
  }

  async delete(keys: readonly string[]): Promise<void> {
    for (const key of keys) await this.s.wait(this.s.client.raw.delete('carts', key));
  }

  split(): Promise<unknown> {
    return this.s.ask({ op: 'split', shard: lower, at: middleOf(this.s.map.shards[0] as MapShard) });
  }

  /** Moves the upper half to three nodes that join for it. */
  async moveUpperAway(): Promise<void> {
    const { s } = this;
    for (const node of s.cluster.spares) node.start();
    await s.until(() => s.map.nodes.length === 6, 20_000, 'the nodes join');
    for (const [at, { id: to }] of s.cluster.spares.entries()) {
      await s.until(
        () => s.movingShards().length === 0 && !s.map.shards[1]?.isSplitting,
        20_000,
        'the half is in place',
      );
      await s.ask({ op: 'move', shard: upper, from: `n${at + 1}`, to });
    }
    await this.rest();
  }

  rest(): Promise<unknown> {
    const { s } = this;
    const left = (): string | undefined =>
      leftOfCopies({ ...s.map, shards: leaderlessShards(s.map) }, s.cluster.members);
    return s.rest('the replicas agree', 60_000, () => left() === undefined);
  }

  scan(node?: string): Promise<string[]> {
    const { raw } = this.s.client;
    const items = node === undefined ? raw.scan('carts') : raw.scanReplicas('carts', node, this.s.map.shards);
    const keys = async (): Promise<string[]> => {
      const found: string[] = [];
      for await (const { key } of items) found.push(String(key));
      return found;
    };
    return this.s.wait(keys());
  }

  async backup(node: string) {
    const { keys, silent } = await this.s.wait(this.on(node).gathered.gather(this.bucket.id, emptyBytes));
    const live = keys.filter(({ object }) => object.entries.some(({ isDeleted }) => !isDeleted));
    return { keys: live.map(({ key }) => String(key)), silent };
  }

  async watch(node: string, since?: string) {
    const { s } = this;
    const serving = new ServingWatches(s.world);
    serving.moveIn(s.node(node));
    await s.until(() => serving.there.length > 0, 5000, 'the node serves watches');
    const query = { bucket: this.bucket, selection: { prefix: emptyBytes, isExact: false }, since, timeoutMs: 100 };
    const answer = serving.there[0]?.watches.answer({ ...query, isFresh: false, pages: pagesOf(100) });
    const { events, ...rest } = await s.wait(answer as NonNullable<typeof answer>);
    return { ...rest, changes: events.map(({ op, key }) => `${op} ${key}`).sort() };
  }
}

const options = { shards: 1, management: { rebalance: false, downAfterMs: 600_000 } };

test(
  'a half moves with its leaderless keys, and old tokens and scans of the old shard still cover them',
  clusterScenario({ ...options, spares: 3 }, async (t, s) => {
    const [story, keys, later] = [new Story(s), named(12), named(6, 'later')];
    await story.begin(keys);
    const { since } = await story.watch('n1');
    await story.put(later.slice(0, 3));
    await story.split();
    await story.put(later.slice(3));
    await story.rest();
    t.like(await story.watch('n2', since), { isReset: false, changes: later.map((key) => `put ${key}`) });
    await story.moveUpperAway();
    t.deepEqual(
      ['n1', 'n4'].map((node) => [...copiesOf(s.node(node).host).keys()]),
      [[lower], [upper]],
    );
    const all = [...keys, ...later];
    t.true(all.some(isUpper) && !all.every(isUpper));
    t.deepEqual(await story.scan(), all);
    for (const reverse of [false, true])
      t.deepEqual(await s.wait(foundingScan(s.map, s.cluster.members, 'carts', reverse)), all);
    t.deepEqual(await story.backup('n5'), { keys: all, silent: [] });
    // Without the upper half, the old shard must not be served in part.
    s.isolate(['n4', 'n5', 'n6']);
    await t.throwsAsync(s.wait(foundingScan(s.map, s.cluster.members, 'carts')), { code: 'NO_LEADER' });
  }),
);

test(
  'a node that splits late loses no key and revives none, and the tombstones of both halves are collected',
  clusterScenario(options, async (t, s) => {
    const [story, keys, later] = [new Story(s), named(12), named(12, 'later')];
    await story.begin(keys);
    // The node keeps serving with the whole shard.
    story.delaySplits('n3', true);
    s.isolate(['n3'], 0);
    await story.delete(keys.slice(0, 4));
    await story.put(later.slice(0, 4));
    await story.split();
    await story.delete(keys.slice(4, 8));
    s.mend();
    await s.run(3000);
    t.deepEqual([...copiesOf(s.node('n3').host).keys()], [lower]);
    // Its writes name the whole shard, and the others store each in the right half.
    const late = later.slice(4);
    t.true(late.some(isUpper) && !late.every(isUpper));
    for (const key of late) await story.putAt('n3', key);
    await s.run(100);
    t.deepEqual(await story.scan('n1'), [...keys.slice(8), ...later]);
    s.node('n3').crash(true);
    s.node('n3').start();
    await story.rest();
    const all = [...keys.slice(8), ...later];
    for (const node of ['n1', 'n2', 'n3']) t.deepEqual(await story.scan(node), all, node);
    const marked = (): number =>
      ['n1', 'n2']
        .flatMap((node) => [...copiesOf(s.node(node).host).values()])
        .reduce((sum, { marked }) => sum + marked.size, 0);
    t.is(marked(), 2 * 8);
    await s.until(() => marked() === 0, 200_000, 'the tombstones are collected');
    for (const node of ['n1', 'n2', 'n3']) story.on(node).comparing.tell([lower, upper]);
    await s.run(2000);
    const compared = ['n1', 'n2', 'n3'].flatMap((node) => story.on(node).comparing.tell([]).comparisons);
    t.deepEqual(
      compared.map(({ shardId, missing, difference }) => [shardId, missing, difference]).sort(),
      [lower, upper].map((shardId) => [shardId, undefined, undefined]),
    );
  }),
);

test(
  'a read that spans a split does not give the dots of one half to the other',
  clusterScenario(options, async (t, s) => {
    const [story, keys] = [new Story(s), named(8)];
    await story.begin(keys);
    story.delaySplits('n1', true);
    await story.split();
    await s.until(() => ['n2', 'n3'].every((node) => copiesOf(s.node(node).host).size === 2), 5000, 'the others split');
    const key = keys.find(isUpper) as string;
    // The second write replaces the first, so a clock that got only its dot would keep a gap.
    for (let times = 0; times < 2; times++) await story.putAt('n2', key);
    await s.run(50);
    // The first peer does not respond, and the second is asked after the split.
    const first = s.map.shards[0]?.replicas.find(({ nodeId }) => nodeId !== 'n1')?.nodeId as NodeId;
    const heal = new Traffic(s.cluster.network).lose(
      ({ from, message }) => from === 'n1' && message.subject === copiesSubject('sim', first),
    );
    const read = story.beginAt('n1', OperationKind.Get, key);
    story.delaySplits('n1', false);
    t.is(String((await s.wait(read)).value), 'v');
    heal();
    await story.rest();
    const actor = copiesOf(s.node('n2').host).get(upper)?.copy.actor as number;
    const hasDot = (shardId: ShardId): boolean | undefined =>
      copiesOf(s.node('n1').host).get(shardId)?.copy.clock.has(actor, 2);
    t.deepEqual([hasDot(lower), hasDot(upper)], [false, true]);
  }),
);

test(
  'a half that moved below feature level 15 gets its leaderless keys, and is not complete before',
  clusterScenario({ ...options, spares: 3, management: { ...options.management, level: 14 } }, async (t, s) => {
    const [story, keys] = [new Story(s), named(12)];
    await story.begin(keys);
    await story.split();
    await story.moveUpperAway();
    t.deepEqual([splitsLeaderless(s.map), copiesOf(s.node('n4').host).size], [false, 0]);
    const { since } = await story.watch('n1');
    const key = keys.find(isUpper) as string;
    // The old holders are slow to hand the half off.
    for (const node of ['n1', 'n2', 'n3']) story.delaySplits(node, true);
    await s.ask({ op: 'settings', set: { level: 0 } });
    await s.until(() => splitsLeaderless(s.map), 20_000, 'the level rises');
    await s.run(3000);
    await s.wait(s.client.raw.map());
    t.false(copiesOf(s.node('n4').host).get(upper)?.isWhole);
    t.is(String((await s.wait(s.client.raw.get('carts', key)))?.value), key);
    const strict = await s.wait(
      s.client.raw.get('carts', key, { strict: true, timeoutMs: 500 }).catch((error) => error),
    );
    t.true(isRingraftError(strict, 'NO_QUORUM') || String(strict?.value) === key);
    for (const node of ['n1', 'n2', 'n3']) story.delaySplits(node, false);
    await story.rest();
    t.deepEqual([...copiesOf(s.node('n1').host).keys()], [lower]);
    t.deepEqual(await story.scan(), keys);
    t.like(await story.watch('n4', since), { isReset: false, changes: [] });
  }),
);

test(
  'a node that has lost its engine and starts from an old map does not take the log of a half for that of the whole shard',
  clusterScenario(options, async (t, s) => {
    const [story, keys, later] = [new Story(s), named(8), named(8, 'later')];
    await story.begin(keys);
    const node = s.node('n3');
    const mapKey = systemKey(systemShardId, SystemKind.ClusterMap);
    const [, oldMap] = node.machine.engine.dump().find(([key]) => key.equals(mapKey)) as [Buffer, Buffer];
    await story.split();
    await story.put(later);
    await story.rest();
    node.crash(false);
    const batch = node.machine.engine.batch();
    for (const [key] of node.machine.engine.dump()) batch.delete(key);
    batch.put(mapKey, oldMap);
    batch.write(true, () => {});
    await s.run(10);
    s.isolate(['n3'], 0);
    node.start();
    await s.until(() => copiesOf(node.host).size > 0, 10_000, 'the node has started');
    t.deepEqual(
      [...copiesOf(node.host).values()].map(({ shardId, isDoubted }) => [shardId, isDoubted]),
      [[lower, true]],
    );
    s.mend();
    await story.rest();
    for (const id of ['n1', 'n2', 'n3']) t.deepEqual(await story.scan(id), [...keys, ...later], id);
  }),
);
