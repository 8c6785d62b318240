/**
 * Workload and checker for quotas. Writers overfill two buckets: one evicts, the other refuses writes.
 *
 * 1. No replica exceeds its share of the quota; with an eviction policy, by no more than a quarter plus one write. Its
 *    tally is checked after every event, and its engine after every fault.
 * 2. At rest, every tally matches the engine and is within the share.
 * 3. A refused write leaves no trace, and a leased key is never evicted.
 * 4. Under `lru` and `fifo`, a key that was just written exists.
 */
import { isRingraftError, pause, type Random, randomBetween } from '../../../src/base/index.js';
import { ringSize } from '../../../src/protocol/ring/index.js';
import {
  type EvictionPolicy,
  evictionPolicies,
  type MapBucket,
  type MapShard,
  type RequestedBucketSettings,
} from '../../../src/protocol/wire/index.js';
import type { BucketTally } from '../../../src/storage/state-machine/index.js';
import { dataRange, userKeyOfDataKey } from '../../../src/storage/state-machine/records/keys.js';
import { decodeValue, encodedHistoryIn, valueIn } from '../../../src/storage/state-machine/records/stored-values.js';
import { Violation } from '../checkers/raft-checks.js';
import type { ClusterScenario, ClusterScenarioOptions } from '../scenarios/cluster-scenario.js';
import type { SimNode } from '../world/sim-node.js';

/** Logs are short, so that a node that was down needs a snapshot. */
export const quotaScenario: ClusterScenarioOptions = {
  shards: 2,
  spares: 1,
  limits: { retainedLogBytes: 1000, trimEveryBytes: 20_000 },
  management: { downAfterMs: 600_000 },
};

/** The number of faults in one run. */
export const quotaRounds = 4;

const maxValueBytes = 60;
/** The largest write is a transaction of two keys with their values. */
const maxWriteBytes = 2 * (maxValueBytes + 20);
const writerCount = 6;
const leasedKeys = ['{a}/held', '{b}/held'];
/** Too short for the writers to overwrite a whole shard. */
const readBackWindowMs = 50;
/** The maximum time until a shard's batch reaches the engine. */
const maxFlushDelayMs = 4000;

export async function createBucket(
  s: ClusterScenario,
  name: string,
  settings: RequestedBucketSettings,
): Promise<MapBucket> {
  const response = await s.manage({ op: 'createBucket', name, ...settings });
  if (!('bucket' in response)) throw new Error(`no bucket: ${JSON.stringify(response)}`);
  return response.bucket;
}

/** The bytes that the node's engine holds for this bucket and shard. */
function storedBytes(node: SimNode, { id }: MapBucket, { arcStart, arcEnd }: MapShard): number {
  const { gte, lt } = dataRange(id, arcStart, arcEnd);
  let bytes = 0;
  for (const [key, encoded] of node.machine.engine.dump()) {
    if (key.compare(gte) < 0 || key.compare(lt) >= 0) continue;
    const stored = decodeValue(encoded);
    bytes += userKeyOfDataKey(key).length + valueIn(stored).length + encodedHistoryIn(stored).length;
  }
  return bytes;
}

/** Reads the private table, because the store's accessor would start a tally. */
function tallyOf({ store }: SimNode, bucket: MapBucket, shard: MapShard): BucketTally | undefined {
  const tally = store?.['shards'].get(shard.id)?.quotaTallies?.get(bucket.id);
  return tally?.state === 'counted' ? tally : undefined;
}

const quotaShareOf = ({ maxBytes = 0 }: MapBucket, { arcStart, arcEnd }: MapShard): number =>
  (maxBytes * (arcEnd - arcStart)) / ringSize;

export const policyOf = (seed: number): EvictionPolicy =>
  evictionPolicies[seed % evictionPolicies.length] as EvictionPolicy;

export class QuotaLoad {
  readonly counts = { written: 0, refused: 0, readBack: 0 };
  readonly policy: EvictionPolicy;
  private readonly random: Random;
  private buckets: readonly MapBucket[] = [];
  private readonly refusedValues = new Set<string>();
  private elections = 0;
  private valueCount = 0;
  private rotationCount = 0;
  private isStopped = false;

  constructor(private readonly s: ClusterScenario) {
    this.random = s.world.fork();
    this.policy = policyOf(s.seed);
  }

  private between(min: number, max: number): number {
    return randomBetween(this.random, min, max);
  }

  /** With every other seed, a shard has more keys than its leader can track in memory. */
  private get maxBytes(): number {
    return this.s.seed % 2 === 0 ? 6000 : 30_000;
  }

  /** Injects faults one after another. A node joins during them. */
  async run(rounds: number): Promise<void> {
    const { s } = this;
    await this.setUp();
    const writerLoops = Array.from({ length: writerCount }, () =>
      this.writeLoop().catch((error: unknown) => s.world.fail(error)),
    );
    for (let round = 0; round < rounds; round++) {
      if (round === 2) s.node('n4').start();
      await s.runFor(this.between(400, 1000));
      await this.injectFault();
      this.checkQuotas((node, bucket, shard) => (node.isServing ? storedBytes(node, bucket, shard) : 0));
    }
    this.isStopped = true;
    await s.wait(Promise.all(writerLoops));
    await s.untilSettled('the cluster comes to rest');
    await s.runFor(maxFlushDelayMs);
    await this.checkFinalState();
  }

  private async setUp(): Promise<void> {
    const { s, maxBytes, policy } = this;
    this.buckets = [
      await createBucket(s, 'pages', { maxBytes, evict: policy }),
      await createBucket(s, 'quota', { maxBytes: 3000 }),
    ];
    for (const key of leasedKeys) {
      await s.wait(s.client.raw.grant('pages', key, 3_600_000));
      await s.wait(s.client.raw.put('pages', key, 'mine', { lease: key }));
    }
    s.cluster.onElection = () => this.elections++;
    const { afterEvent } = s.world;
    s.world.afterEvent = (processName) => {
      afterEvent(processName);
      this.checkQuotas((node, bucket, shard) => (node.id === processName && tallyOf(node, bucket, shard)?.bytes) || 0);
    };
  }

  private async injectFault(): Promise<void> {
    const { s } = this;
    const shard = s.map.shards[this.between(0, s.map.shards.length - 1)] as MapShard;
    const node = s.cluster.leaderOf(shard.id) ?? s.node('n1');
    const kind = this.between(0, 3);
    const crashingNodes = kind === 0 ? s.cluster.members : kind === 1 ? [node] : [];
    for (const crashed of crashingNodes) crashed.crash(true);
    if (kind === 2) s.isolate([node.id]);
    if (kind === 3) node.process?.pause();
    await s.runFor(this.between(200, 1800));
    s.healPartitions();
    node.process?.resume();
    for (const crashed of crashingNodes) crashed.start();
  }

  private async writeLoop(): Promise<void> {
    while (!this.isStopped) {
      const bucket = this.between(0, 3) === 0 ? 'quota' : 'pages';
      const value = `${this.valueCount++}.`.padEnd(this.between(10, maxValueBytes), 'x');
      try {
        await this.write(bucket, value);
        this.counts.written++;
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        if (error.code === 'BUCKET_FULL') this.recordRefusal(bucket, value, error.happened);
      }
      await pause(this.s.client.process.clock, this.between(0, 10));
    }
  }

  private recordRefusal(bucket: string, value: string, happened: string): void {
    if (bucket === 'pages') throw new Violation('bound', 'a bucket that evicts has refused a write');
    this.counts.refused++;
    if (happened === 'no') this.refusedValues.add(value);
  }

  private async write(bucket: string, value: string): Promise<void> {
    const { raw } = this.s.client;
    const randomKey = (): string => `k${this.between(0, bucket === 'pages' ? this.maxBytes / 15 : 200)}`;
    const key = randomKey();
    const kind = this.between(0, 11);
    if (kind === 0) await raw.delete(bucket, key);
    else if (kind === 1) await raw.get(bucket, key);
    else if (kind === 2) await raw.put(bucket, key, value, { ttlMs: 300 });
    else if (kind === 3) {
      await raw.transact(bucket, {
        do: [`t${key}`, `u${randomKey()}`].map((writtenKey) => ({ op: 'put', key: writtenKey, value })),
      });
    } else if (bucket === 'quota' || kind === 4) await raw.put(bucket, key, value);
    else await this.writeAndReadBack(`w${this.rotationCount++ % (this.maxBytes / 60)}`, value);
  }

  /**
   * No client deletes these keys. They are written in turn, and roughly all of them fit, so each is written just before
   * its eviction.
   */
  private async writeAndReadBack(key: string, value: string): Promise<void> {
    const { s, elections } = this;
    const startMs = s.world.nowMs;
    await s.client.raw.put('pages', key, value);
    if (this.policy !== 'lru' && this.policy !== 'fifo') return;
    const entry = await s.client.raw.get('pages', key);
    if (elections !== this.elections || s.world.nowMs > startMs + readBackWindowMs) return;
    this.counts.readBack++;
    if (entry === undefined) throw new Violation('eviction', `${key} was evicted right after it was written`);
  }

  private checkQuotas(bytesOf: (node: SimNode, bucket: MapBucket, shard: MapShard) => number): void {
    for (const node of this.s.cluster.nodes) {
      for (const bucket of this.buckets) {
        for (const shard of this.s.map.shards) {
          const share = quotaShareOf(bucket, shard);
          const bytes = bytesOf(node, bucket, shard);
          if (bytes <= (bucket.evict === undefined ? share : 1.25 * share + maxWriteBytes)) continue;
          throw new Violation('bound', `${node.id} has ${bytes} bytes of ${bucket.name} in a share of ${share}`);
        }
      }
    }
  }

  private async checkFinalState(): Promise<void> {
    const { s } = this;
    for (const bucket of this.buckets) {
      for (const shard of s.map.shards) {
        for (const node of shard.replicas.map(({ nodeId }) => s.node(nodeId))) {
          const bytes = storedBytes(node, bucket, shard);
          const talliedBytes = tallyOf(node, bucket, shard)?.bytes;
          if (talliedBytes === bytes && bytes <= quotaShareOf(bucket, shard)) continue;
          throw new Violation(
            'tally',
            `${node.id} has ${bytes} bytes of ${bucket.name}, and has counted ${talliedBytes}`,
          );
        }
      }
    }
    for (const key of leasedKeys) {
      const entry = await s.wait(s.client.raw.get('pages', key));
      if (entry === undefined) throw new Violation('eviction', `${key} went, and its lease is not over`);
    }
    const scan = async (): Promise<void> => {
      for await (const { value } of s.client.raw.scan('quota')) {
        if (this.refusedValues.has(String(value))) throw new Violation('bound', `${value} was refused, and is there`);
      }
    };
    await s.wait(scan());
  }
}
