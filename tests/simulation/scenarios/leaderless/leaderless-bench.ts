/** A few simulated nodes with one leaderless bucket, for step-by-step scenarios. */
import { type BucketId, nodeId } from '../../../../src/base/index.js';
import { foundingMap } from '../../../../src/node/cluster/index.js';
import { initHash, ringHash } from '../../../../src/protocol/ring/index.js';
import {
  type ClusterMap,
  type MapBucket,
  type MapShard,
  type MergeKind,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../../../src/protocol/wire/index.js';
import { defaultClusterSettings, defaultRaftTimings, withoutSystem } from '../../../support/builders/maps.js';
import { putOperation } from '../../../support/builders/put-operation.js';
import { RaftChecks } from '../../checkers/raft-checks.js';
import { leaderlessReplicasOf } from '../../workloads/leaderless-buckets.js';
import { Network } from '../../world/network.js';
import { SimNode } from '../../world/sim-node.js';
import { SimWorld } from '../../world/world.js';
import { defaultHostLimits, defaultRaftSettings } from '../scenario.js';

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
  readonly world: SimWorld;
  readonly network: Network;
  readonly nodes: readonly SimNode[];
  readonly map: ClusterMap;
  readonly traceLines: string[] = [];
  private nextRequestId = 1;

  private constructor({
    seed = 1,
    nodes = 3,
    merge = 'siblings',
    cacheBytes = 1_000_000,
    isShared = false,
    readQuorum,
  }: BenchOptions) {
    const world = new SimWorld(seed);
    this.world = world;
    this.network = new Network(world);
    const ids = Array.from({ length: nodes }, (_, index) => nodeId(`n${index + 1}`));
    const initialMap = withoutSystem(
      foundingMap({
        cluster: 'sim',
        shards: 2,
        replication: 3,
        nodes: ids.map((id) => ({ id, zone: 'z', weight: 1 })),
        buckets: [
          { name: 'default', id: 1 },
          { name: 'bench', id: benchBucket, mode: 'leaderless', merge, ...(readQuorum && { readQuorum }) },
        ],
        management: defaultClusterSettings,
        raft: defaultRaftTimings,
      }),
    );
    const mirror = { from: 'other', bucket: 'bench' };
    const asShared = ({ merging, ...bucket }: MapBucket): MapBucket => ({
      ...bucket,
      ...(merging && { merging: { ...merging, since: 1, sharedSince: 1 }, mirror }),
    });
    this.map = isShared ? { ...initialMap, buckets: initialMap.buckets.map(asShared) } : initialMap;
    const checks = new RaftChecks(
      () => {},
      () => {},
    );
    const trace = (node: string, event: string, fields: object = {}): void => {
      this.traceLines.push(`${world.nowMs.toFixed(1)} ${node} ${event} ${JSON.stringify(fields)}`);
    };
    const settings = {
      raft: { ...defaultRaftSettings, quiesceAfterMs: 500 },
      limits: defaultHostLimits,
      segmentBytes: 256 * 1024,
      cacheBytes,
    };
    const { network, map } = this;
    this.nodes = ids.map((id) => new SimNode(id, { world, network, checks, map, settings, trace }));
  }

  static async start(options: BenchOptions = {}): Promise<LeaderlessBench> {
    await initHash();
    const bench = new LeaderlessBench(options);
    for (const node of bench.nodes) node.start();
    await bench.runFor(3000);
    return bench;
  }

  runFor(ms: number): Promise<void> {
    return this.world.runUntil(this.world.nowMs + ms);
  }

  async until(condition: () => boolean, maxMs: number): Promise<void> {
    await this.world.runUntil(this.world.nowMs + maxMs, condition);
    if (!condition()) throw new Error(`not within ${maxMs} ms\n${this.traceLines.slice(-20).join('\n')}`);
  }

  /** Returns the results once all have arrived. */
  async execute(node: SimNode, requests: readonly Partial<Operation>[]): Promise<readonly OperationResult[]> {
    const results = new Map<number, OperationResult>();
    const operations = requests.map((fields) =>
      putOperation({ bucketId: benchBucket, sequence: 0, requestId: this.nextRequestId++, ...fields }),
    );
    const batch = { clientId: '12345678', ackedBelow: 0, mapEpoch: this.map.epoch, operations };
    const count = operations.length;
    const ids = operations.map(({ requestId }) => requestId);
    node.process?.run(() =>
      node.host?.localChannel.take(batch as never, (response) => {
        for (const result of response.results) results.set(result.requestId, result);
      }),
    );
    await this.until(() => results.size === count, 5000);
    return ids.map((id) => results.get(id) as OperationResult);
  }

  async put(node: SimNode, key: string, value: string): Promise<void> {
    await this.execute(node, [{ key: Buffer.from(key), value: Buffer.from(value) }]);
  }

  async get(node: SimNode, key: string): Promise<string | undefined> {
    const [result] = await this.execute(node, [
      { key: Buffer.from(key), kind: OperationKind.Get, value: Buffer.alloc(0) },
    ]);
    return result?.found === true ? result.value.toString() : undefined;
  }

  /** The number of nodes that store anything for the key. */
  holderCount(key: string): number {
    return this.nodes.filter(({ leaderlessStore }) => {
      const lookup = leaderlessStore?.getCached(benchBucket, Buffer.from(key), 0);
      return typeof lookup === 'object' && lookup.value !== undefined;
    }).length;
  }

  /** Whether a key lies on the arc of a shard. */
  isKeyInShard({ arcStart, arcEnd }: MapShard, key: string): boolean {
    const position = ringHash(Buffer.from(key));
    return position >= arcStart && position < arcEnd;
  }

  /** Partitions the node from all others. Its NATS server notices the partition. */
  isolate(node: SimNode): void {
    for (const { id } of this.nodes) {
      if (id === node.id) continue;
      this.network.cutLink(id, node.id, 100);
      this.network.cutLink(node.id, id, 100);
    }
  }

  /** Whether the replicas of each shard have seen the same dots. */
  get hasConverged(): boolean {
    return this.map.shards.every(({ id }) => {
      const clocks = this.nodes.map((node) => leaderlessReplicasOf(node.host).get(id)?.state.clock);
      return clocks.every(
        (clock) => clock !== undefined && clocks.every((otherClock) => otherClock?.includes(clock) === true),
      );
    });
  }

  counter(node: SimNode, name: string): number {
    return node.host?.status.counters[name] ?? 0;
  }
}
