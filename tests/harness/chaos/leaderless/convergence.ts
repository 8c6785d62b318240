/**
 * Checks convergence by reading each key from each of its replicas separately. Once nothing is in flight, all replicas
 * of a key must be equal.
 */
import { type Clock, isRingraftError, pause } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import { type LeaderlessBucketName, readKey } from './buckets.js';

const pollMs = 250;
const timeoutMs = 2000;
const concurrency = 64;

/** The values on each node, or undefined for a node that did not respond. */
type ValuesByNode = Readonly<Record<string, readonly string[] | undefined>>;

/** The values that all replicas hold or, if they differ, the values of each. */
export type ConvergenceResult = { readonly values: readonly string[] } | { readonly differing: ValuesByNode };

const formatValues = (values: readonly string[] | undefined): string =>
  values === undefined ? 'no answer' : JSON.stringify([...values].sort());

export class ConvergenceCheck {
  private replicasByShard: ReadonlyMap<number, readonly string[]> = new Map();

  constructor(
    private readonly clock: Clock,
    /** One client per node, which sends requests to that node only. */
    private readonly clients: ReadonlyMap<string, DirectClient>,
    private readonly shardOf: (key: string) => number,
    private readonly convergenceTimeoutMs: number,
  ) {}

  async close(): Promise<void> {
    await Promise.all([...this.clients.values()].map((client) => client.close().catch(() => {})));
  }

  /** Polls until the replicas of every key are equal or the timeout expires. Results are in the order of `keys`. */
  async waitUntilEqual(bucket: LeaderlessBucketName, keys: readonly string[]): Promise<readonly ConvergenceResult[]> {
    const [anyClient] = this.clients.values();
    const { map } = await (anyClient as DirectClient).map();
    this.replicasByShard = new Map(map.shards.map(({ id, replicas }) => [id, replicas.map(({ nodeId }) => nodeId)]));
    const results: ConvergenceResult[] = new Array(keys.length);
    let pendingIndexes = [...keys.keys()];
    for (const deadlineMs = this.clock.nowMs() + this.convergenceTimeoutMs; ; await pause(this.clock, pollMs)) {
      for (let from = 0; from < pendingIndexes.length; from += concurrency) {
        const chunk = pendingIndexes.slice(from, from + concurrency);
        await Promise.all(
          chunk.map(async (index) => {
            results[index] = await this.compareReplicas(bucket, keys[index] as string);
          }),
        );
      }
      pendingIndexes = pendingIndexes.filter((index) => 'differing' in (results[index] as ConvergenceResult));
      if (pendingIndexes.length === 0 || this.clock.nowMs() > deadlineMs) return results;
    }
  }

  private async compareReplicas(bucket: LeaderlessBucketName, key: string): Promise<ConvergenceResult> {
    const nodes = this.replicasByShard.get(this.shardOf(key)) ?? [];
    const replicaValues = await Promise.all(
      nodes.map(async (node) => [node, await this.readReplica(node, bucket, key)] as const),
    );
    const [firstValues, ...otherValues] = replicaValues.map(([, values]) => values);
    const isEqual =
      firstValues !== undefined && otherValues.every((values) => formatValues(values) === formatValues(firstValues));
    return isEqual ? { values: firstValues } : { differing: Object.fromEntries(replicaValues) };
  }

  private async readReplica(
    node: string,
    bucket: LeaderlessBucketName,
    key: string,
  ): Promise<readonly string[] | undefined> {
    try {
      return (await readKey(this.clients.get(node) as DirectClient, bucket, key, timeoutMs, true)).values;
    } catch (error) {
      if (isRingraftError(error)) return undefined;
      throw error;
    }
  }
}

export const formatDifference = (valuesByNode: ValuesByNode): string =>
  Object.entries(valuesByNode)
    .map(([node, values]) => `${node}: ${formatValues(values)}`)
    .join(', ');
