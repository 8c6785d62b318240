/** The fixed workloads, and the counts that they produce. */
import type { GetResult } from '../../src/protocol/calls/index.js';
import { type Leg, type LegCounts, routeLegs } from './counted-bus.js';
import type { CountedCluster } from './counted-cluster.js';
import { bucket } from './counted-cluster.js';
import { emptyStorageCounts, type StorageCounts } from './counted-storage.js';

export const valueBytes = 256;
const keyCount = 4096;
export const keys = Array.from({ length: keyCount }, (_, at) => Buffer.from(`key-${String(at).padStart(8, '0')}`));
export const values = keys.map((_, at) => Buffer.alloc(valueBytes, at % 251));

/** The number of keys that a scan returns, that its interval has, and that lie between the starts of two scans. */
const keysPerScan = 50;
const scanRangeKeys = 60;
const scanStrideKeys = 30;

export type Workload = { readonly op: 'put' | 'get' | 'scan'; readonly operations: number; readonly inFlight: number };

/** The direct client's workloads. Each operation has a key of its own, which was written before; a scan begins there. */
export const directWorkloads = {
  put: { op: 'put', operations: keyCount, inFlight: 256 },
  get: { op: 'get', operations: keyCount, inFlight: 256 },
  scan: { op: 'scan', operations: 128, inFlight: 16 },
} as const satisfies Readonly<Record<string, Workload>>;

/** The direct client's single operations. */
export const singleWorkloads = {
  'put alone': { op: 'put', operations: 128, inFlight: 1 },
  'get alone': { op: 'get', operations: 128, inFlight: 1 },
} as const satisfies Readonly<Record<string, Workload>>;

/** Plain requests take longer to count, so their workloads have fewer operations. */
export const plainWorkloads = {
  'plain put': { op: 'put', operations: 1024, inFlight: 256 },
  'plain get': { op: 'get', operations: 1024, inFlight: 256 },
  'plain put alone': { op: 'put', operations: 128, inFlight: 1 },
  'plain get alone': { op: 'get', operations: 128, inFlight: 1 },
} as const satisfies Readonly<Record<string, Workload>>;

export type TransactionWorkload = Omit<Workload, 'op'> & { readonly op: 'put' | 'txn' | 'txn-apart' };

/** The direct client's transactions: `txn` in one shard, and `txn-apart` over two. */
export const transactionWorkloads = {
  txn: { op: 'txn', operations: 512, inFlight: 256 },
  'txn-apart': { op: 'txn-apart', operations: 512, inFlight: 256 },
  'txn alone': { op: 'txn', operations: 128, inFlight: 1 },
  'txn-apart alone': { op: 'txn-apart', operations: 128, inFlight: 1 },
} as const satisfies Readonly<Record<string, TransactionWorkload>>;

/** The same through an application's client, and its puts for comparison. */
export const applicationWorkloads = {
  'application put': { op: 'put', operations: 512, inFlight: 256 },
  'application txn': transactionWorkloads.txn,
  'application txn-apart': transactionWorkloads['txn-apart'],
  'application txn alone': transactionWorkloads['txn alone'],
  'application txn-apart alone': transactionWorkloads['txn-apart alone'],
} as const satisfies Readonly<Record<string, TransactionWorkload>>;

export type WorkloadRunner = {
  readonly cluster: CountedCluster;
  /** Rejects when an operation fails, or does not find what it should. */
  run(workload: Workload): Promise<void>;
};

/** Counts since the start, summed over all nodes unless stated otherwise. */
export type ClusterCounts = {
  readonly legs: Readonly<Record<Leg, LegCounts>>;
  readonly storage: StorageCounts;
  readonly raftMessages: number;
  readonly clientTimers: number;
  readonly nodeTimers: number;
  readonly nodeTurns: number;
  readonly virtualMs: number;
};

export function countsOf({ network, nodes, clientClock, loop }: CountedCluster): ClusterCounts {
  const storage = emptyStorageCounts();
  let [raftMessages, nodeTimers, nodeTurns] = [0, 0, 0];
  for (const node of nodes) {
    for (const name of Object.keys(storage) as (keyof StorageCounts)[]) storage[name] += node.storage[name];
    const { counters } = node.host.status;
    raftMessages += counters.raftMessagesSent ?? 0;
    nodeTurns += counters.turns ?? 0;
    nodeTimers += node.clock.timers;
  }
  const legCounts = Object.fromEntries(
    routeLegs.map((leg) => [leg, { ...network.counts[leg] }]),
  ) as ClusterCounts['legs'];
  const { timers: clientTimers } = clientClock;
  return { legs: legCounts, storage, raftMessages, clientTimers, nodeTimers, nodeTurns, virtualMs: loop.nowMs };
}

export class DirectRunner implements WorkloadRunner {
  constructor(readonly cluster: CountedCluster) {}

  async run({ op, operations, inFlight }: Workload): Promise<void> {
    const { client, loop } = this.cluster;
    let [startedCount, completedCount] = [0, 0];
    let failure: unknown;
    const onFailure = (error: unknown): void => {
      failure ??= error;
    };
    const onCompleted = (): void => {
      completedCount++;
      startNext();
    };
    const onGetResult = (result: GetResult | undefined): void => {
      if (result?.value.length !== valueBytes) onFailure(new Error('a value was not found'));
      onCompleted();
    };
    const scan = async (from: number): Promise<void> => {
      // The scan has an upper bound, because the in-memory engine copies the whole interval.
      const bounds = { gte: keys[from] as Buffer, lt: keys[from + scanRangeKeys] as Buffer };
      let itemCount = 0;
      for await (const { value } of client.scan(bucket, { ...bounds, limit: keysPerScan })) {
        if (value.length === valueBytes) itemCount++;
      }
      if (itemCount !== keysPerScan) throw new Error('a scan did not give what it should');
    };
    const startNext = (): void => {
      if (startedCount === operations) return;
      if (op === 'scan') {
        scan(scanStrideKeys * startedCount++).then(onCompleted, onFailure);
        return;
      }
      const key = keys[startedCount] as Buffer;
      const value = values[startedCount++] as Buffer;
      if (op === 'put') client.put(bucket, key, value).then(onCompleted, onFailure);
      else client.get(bucket, key).then(onGetResult, onFailure);
    };
    for (let slot = 0; slot < inFlight; slot++) startNext();
    await loop.run(() => completedCount === operations || failure !== undefined);
    if (failure !== undefined) throw failure;
  }
}
