/** The steps of scripted scenarios in which a leaderless bucket is split. */
import type { ExecutionContext } from 'ava';
import { emptyBytes, type ShardId } from '../../src/base/index.js';
import type { Leaderless, LeaderlessBucket } from '../../src/node/leaderless/index.js';
import { ringHash } from '../../src/protocol/ring/index.js';
import {
  leaderlessShards,
  type MapBucket,
  type MapShard,
  middleOf,
  OperationKind,
  type OperationResult,
} from '../../src/protocol/wire/index.js';
import { putOperation } from '../support/put-operation.js';
import type { ClusterScenario } from './cluster-scenario.js';
import { copiesOf, leaderlessOf, leftOfCopies } from './leaderless-buckets.js';
import { ServingWatches } from './serving-watches.js';
import { pagesOf } from './watch-load.js';

export const [lower, upper] = [1, 2] as [ShardId, ShardId];
export const named = (count: number, prefix = 'key'): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}-${10 + at}`);
export const isUpper = (key: string): boolean => ringHash(Buffer.from(key)) >= 2 ** 31;

export class Story {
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

export const options = { shards: 1, management: { rebalance: false, downAfterMs: 600_000 } };

/** Node n3 misses writes and deletions, coordinates writes for the whole shard, crashes, and only then splits. */
export async function splitLate(t: ExecutionContext, s: ClusterScenario): Promise<Story> {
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
  return story;
}
