/** A few simulated nodes with one leaderless bucket, for step-by-step scenarios. */
import { type BucketId, nodeId } from '../../src/base/index.js';
import { foundingMap } from '../../src/node/cluster/index.js';
import { initHash, ringHash } from '../../src/protocol/ring/index.js';
import {
  type ClusterMap,
  type MapBucket,
  type MapShard,
  type MergeKind,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../src/protocol/wire/index.js';
import { usualSettings, usualTimings, withoutSystem } from '../support/maps.js';
import { putOperation } from '../support/put-operation.js';
import { Checks } from './checks.js';
import { copiesOf } from './leaderless-buckets.js';
import { Network } from './network.js';
import { usualLimits, usualRaft } from './scenario.js';
import { SimNode } from './sim-node.js';
import { World } from './world.js';

export const benchBucket = 2 as BucketId;

export type BenchOptions = {
  readonly seed?: number;
  readonly nodes?: number;
  readonly merge?: MergeKind;
  readonly cacheBytes?: number;
  readonly readQuorum?: number;
  /** Another site writes the bucket as well. */
  readonly isShared?: boolean;
};

export class LeaderlessBench {
  readonly world: World;
  readonly network: Network;
  readonly nodes: readonly SimNode[];
  readonly map: ClusterMap;
  readonly lines: string[] = [];
  private requests = 1;

  private constructor({
    seed = 1,
    nodes = 3,
    merge = 'siblings',
    cacheBytes = 1_000_000,
    isShared = false,
    readQuorum,
  }: BenchOptions) {
    const world = new World(seed);
    this.world = world;
    this.network = new Network(world);
    const ids = Array.from({ length: nodes }, (_, at) => nodeId(`n${at + 1}`));
    const founding = withoutSystem(
      foundingMap({
        cluster: 'sim',
        shards: 2,
        replication: 3,
        nodes: ids.map((id) => ({ id, zone: 'z', weight: 1 })),
        buckets: [
          { name: 'default', id: 1 },
          { name: 'bench', id: benchBucket, mode: 'leaderless', merge, ...(readQuorum && { readQuorum }) },
        ],
        management: usualSettings,
        raft: usualTimings,
      }),
    );
    const shared = ({ merging, ...bucket }: MapBucket): MapBucket => ({
      ...bucket,
      ...(merging && { merging: { ...merging, since: 1, sharedSince: 1 } }),
    });
    this.map = isShared ? { ...founding, buckets: founding.buckets.map(shared) } : founding;
    const checks = new Checks(
      () => {},
      () => {},
    );
    const trace = (node: string, what: string, fields: object = {}): void => {
      this.lines.push(`${world.nowMs.toFixed(1)} ${node} ${what} ${JSON.stringify(fields)}`);
    };
    const settings = {
      raft: { ...usualRaft, quiesceAfterMs: 500 },
      limits: usualLimits,
      segmentBytes: 256 * 1024,
      cacheBytes,
    };
    const { network, map } = this;
    this.nodes = ids.map((id) => new SimNode(id, { world, network, checks, map, settings, trace }));
  }

  static async begin(options: BenchOptions = {}): Promise<LeaderlessBench> {
    await initHash();
    const bench = new LeaderlessBench(options);
    for (const node of bench.nodes) node.start();
    await bench.run(3000);
    return bench;
  }

  run(ms: number): Promise<void> {
    return this.world.runUntil(this.world.nowMs + ms);
  }

  async until(isSo: () => boolean, maxMs: number): Promise<void> {
    await this.world.runUntil(this.world.nowMs + maxMs, isSo);
    if (!isSo()) throw new Error(`not within ${maxMs} ms\n${this.lines.slice(-20).join('\n')}`);
  }

  /** Returns the results once all have arrived. */
  async ask(node: SimNode, asked: readonly Partial<Operation>[]): Promise<readonly OperationResult[]> {
    const results = new Map<number, OperationResult>();
    const operations = asked.map((fields) =>
      putOperation({ bucketId: benchBucket, sequence: 0, requestId: this.requests++, ...fields }),
    );
    const batch = { clientId: '12345678', ackedBelow: 0, mapEpoch: this.map.epoch, operations };
    const count = operations.length;
    const ids = operations.map(({ requestId }) => requestId);
    node.life?.run(() =>
      node.host?.door.take(batch as never, (answer) => {
        for (const result of answer.results) results.set(result.requestId, result);
      }),
    );
    await this.until(() => results.size === count, 5000);
    return ids.map((id) => results.get(id) as OperationResult);
  }

  async put(node: SimNode, key: string, value: string): Promise<void> {
    await this.ask(node, [{ key: Buffer.from(key), value: Buffer.from(value) }]);
  }

  async get(node: SimNode, key: string): Promise<string | undefined> {
    const [result] = await this.ask(node, [{ key: Buffer.from(key), kind: OperationKind.Get, value: Buffer.alloc(0) }]);
    return result?.found === true ? result.value.toString() : undefined;
  }

  /** The number of nodes that store anything for the key. */
  holders(key: string): number {
    return this.nodes.filter(({ objects }) => {
      const found = objects?.getNow(benchBucket, Buffer.from(key), 0);
      return typeof found === 'object' && found.value !== undefined;
    }).length;
  }

  /** Whether a key lies on the arc of a shard. */
  isOn({ arcStart, arcEnd }: MapShard, key: string): boolean {
    const place = ringHash(Buffer.from(key));
    return place >= arcStart && place < arcEnd;
  }

  /** Partitions the node from all others. Its NATS server notices the partition. */
  cutOff(node: SimNode): void {
    for (const { id } of this.nodes) {
      if (id === node.id) continue;
      this.network.cut(id, node.id, 100);
      this.network.cut(node.id, id, 100);
    }
  }

  /** Whether the replicas of each shard have seen the same dots. */
  get areEqual(): boolean {
    return this.map.shards.every(({ id }) => {
      const clocks = this.nodes.map((node) => copiesOf(node.host).get(id)?.copy.clock);
      return clocks.every((one) => one !== undefined && clocks.every((other) => other?.includes(one) === true));
    });
  }

  counter(node: SimNode, name: string): number {
    return node.host?.status.counters[name] ?? 0;
  }
}
