/** The steps of scripted scenarios in which a leaderless bucket is split. */
import type { ExecutionContext } from 'ava';
import { emptyBytes, type ShardId } from '../../../../src/base/index.js';
import type { LeaderlessBucket, LeaderlessService } from '../../../../src/node/leaderless/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import {
  defaultSplitPosition,
  leaderlessShards,
  type MapBucket,
  type MapShard,
  OperationKind,
  type OperationResult,
} from '../../../../src/protocol/wire/index.js';
import { putOperation } from '../../../support/builders/put-operation.js';
import { leaderlessOf, leaderlessReplicasOf, leaderlessUnsettledReason } from '../../workloads/leaderless-buckets.js';
import { pageFormatOf } from '../../workloads/watch-load.js';
import { WatchServices } from '../../world/watch-services.js';
import type { ClusterScenario } from '../cluster-scenario.js';

export const [lowerShard, upperShard] = [1, 2] as [ShardId, ShardId];
export const numberedKeys = (count: number, prefix = 'key'): string[] =>
  Array.from({ length: count }, (_, index) => `${prefix}-${10 + index}`);
export const isInUpperShard = (key: string): boolean => ringHash(Buffer.from(key)) >= 2 ** 31;

export class LeaderlessSplitScenario {
  constructor(protected readonly s: ClusterScenario) {}

  get bucket(): MapBucket {
    return this.s.map.buckets.find(({ name }) => name === 'carts') as MapBucket;
  }

  leaderlessAt(node: string): LeaderlessService {
    return leaderlessOf(this.s.node(node).host as never) as LeaderlessService;
  }

  /** While its splits are delayed, the node behaves as if it had not heard of them. */
  delaySplits(node: string, isDelayed: boolean): void {
    this.leaderlessAt(node)['replicaSplitter']['isRunning'] = isDelayed;
    this.s.node(node).process?.run(() => this.leaderlessAt(node).onMap());
  }

  async setUp(keys: readonly string[]): Promise<void> {
    const { s } = this;
    await s.start();
    await s.manage({ op: 'createBucket', name: 'carts', mode: 'leaderless', merge: 'newest' });
    await this.put(keys);
    await this.untilSettled();
  }

  async put(keys: readonly string[]): Promise<void> {
    for (const key of keys) await this.s.wait(this.s.client.raw.put('carts', key, key));
  }

  putAt(node: string, key: string): Promise<unknown> {
    return this.s.wait(this.startAt(node, OperationKind.Put, key));
  }

  startAt(node: string, kind: OperationKind, key: string): Promise<OperationResult> {
    const bucket = this.bucket as LeaderlessBucket;
    const operation = putOperation({ kind, bucketId: bucket.id, key: Buffer.from(key) });
    const { process } = this.s.node(node);
    return new Promise((resolve) => process?.run(() => this.leaderlessAt(node).coordinate(operation, bucket, resolve)));
  }

  async delete(keys: readonly string[]): Promise<void> {
    for (const key of keys) await this.s.wait(this.s.client.raw.delete('carts', key));
  }

  split(): Promise<unknown> {
    return this.s.manage({
      op: 'split',
      shard: lowerShard,
      at: defaultSplitPosition(this.s.map.shards[0] as MapShard),
    });
  }

  /** Moves the upper half to three nodes that join for it. */
  async moveUpperAway(): Promise<void> {
    await this.startMovingUpperAway();
    await this.untilSettled();
  }

  async startMovingUpperAway(): Promise<void> {
    const { s } = this;
    for (const node of s.cluster.spares) node.start();
    await s.until(() => s.map.nodes.length === 6, 20_000, 'the nodes join');
    for (const [index, { id: to }] of s.cluster.spares.entries()) {
      await s.until(
        () => s.movingShards().length === 0 && !s.map.shards[1]?.isSplitting,
        20_000,
        'the half is in place',
      );
      await s.manage({ op: 'move', shard: upperShard, from: `n${index + 1}`, to });
    }
  }

  untilSettled(): Promise<unknown> {
    const { s } = this;
    const unsettledReason = (): string | undefined =>
      leaderlessUnsettledReason({ ...s.map, shards: leaderlessShards(s.map) }, s.cluster.members);
    return s.untilSettled('the replicas agree', 60_000, () => unsettledReason() === undefined);
  }

  scan(node?: string): Promise<string[]> {
    const { raw } = this.s.client;
    const items = node === undefined ? raw.scan('carts') : raw.scanReplicas('carts', node, this.s.map.shards);
    const keys = async (): Promise<string[]> => {
      const scannedKeys: string[] = [];
      for await (const { key } of items) scannedKeys.push(String(key));
      return scannedKeys;
    };
    return this.s.wait(keys());
  }

  async backup(node: string) {
    const { keys, silentNodes } = await this.s.wait(
      this.leaderlessAt(node).backupReader.readPage(this.bucket.id, emptyBytes),
    );
    const liveKeys = keys.filter(({ object }) => object.entries.some(({ isDeleted }) => !isDeleted));
    return { keys: liveKeys.map(({ key }) => String(key)), silent: silentNodes };
  }

  async watch(node: string, since?: string) {
    const { s } = this;
    const watchServices = new WatchServices(s.world);
    watchServices.startOn(s.node(node));
    await s.until(() => watchServices.live.length > 0, 5000, 'the node serves watches');
    const query = { bucket: this.bucket, selection: { prefix: emptyBytes, isExact: false }, since, timeoutMs: 100 };
    const pendingResponse = watchServices.live[0]?.watches.watchOnce({
      ...query,
      isFresh: false,
      pageFormat: pageFormatOf(100),
    });
    const { events, ...position } = await s.wait(pendingResponse as NonNullable<typeof pendingResponse>);
    return { ...position, changes: events.map(({ op, key }) => `${op} ${key}`).sort() };
  }
}

export const splitScenarioOptions = { shards: 1, management: { rebalance: false, downAfterMs: 600_000 } };

/** Node n3 misses writes and deletions, coordinates writes for the whole shard, crashes, and only then splits. */
export async function splitLate(t: ExecutionContext, s: ClusterScenario): Promise<LeaderlessSplitScenario> {
  const [splitScenario, keys, laterKeys] = [
    new LeaderlessSplitScenario(s),
    numberedKeys(12),
    numberedKeys(12, 'later'),
  ];
  await splitScenario.setUp(keys);
  // The node keeps serving with the whole shard.
  splitScenario.delaySplits('n3', true);
  s.isolate(['n3'], 0);
  await splitScenario.delete(keys.slice(0, 4));
  await splitScenario.put(laterKeys.slice(0, 4));
  await splitScenario.split();
  await splitScenario.delete(keys.slice(4, 8));
  s.healPartitions();
  await s.runFor(3000);
  t.deepEqual([...leaderlessReplicasOf(s.node('n3').host).keys()], [lowerShard]);
  // Its writes name the whole shard, and the others store each in the right half.
  const lateKeys = laterKeys.slice(4);
  t.true(lateKeys.some(isInUpperShard) && !lateKeys.every(isInUpperShard));
  for (const key of lateKeys) await splitScenario.putAt('n3', key);
  await s.runFor(100);
  t.deepEqual(await splitScenario.scan('n1'), [...keys.slice(8), ...laterKeys], 'the keys after the late writes');
  s.node('n3').crash(true);
  s.node('n3').start();
  await splitScenario.untilSettled();
  const allKeys = [...keys.slice(8), ...laterKeys];
  for (const node of ['n1', 'n2', 'n3'])
    t.deepEqual(await splitScenario.scan(node), allKeys, `the final keys of ${node}`);
  return splitScenario;
}
