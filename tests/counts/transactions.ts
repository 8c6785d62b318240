/**
 * Runs the workloads of transactions, which have the shape of those in `bench:compare`: no request id, and two keys that
 * no other transaction of the run uses. Requests are prepared beforehand, so that what is allocated is the product's.
 */
import type { KeyClient } from '../../src/client/core/index.js';
import type { TransactionRequest, TransactionResult } from '../../src/protocol/calls/index.js';
import { ShardKeys } from '../../src/tools/checker/index.js';
import { bucket, CountedCluster, runUntilSettled } from './counted-cluster.js';
import { applicationWorkloads, keys, type TransactionWorkload, values } from './workload.js';

type KeyPair = readonly [Buffer, Buffer];

const transactionCount = applicationWorkloads['application txn'].operations;

/** With the probe itself, these are a multiple of three requests, so each later request goes to the same node as without them. */
const probingTransactions = 32;

/** Pairs each key with the next unused one that `fits` it. */
function pairsOf(fits: (first: Buffer, second: Buffer) => boolean): readonly KeyPair[] {
  const unusedKeys = [...keys];
  return Array.from({ length: transactionCount }, () => {
    const first = unusedKeys.shift() as Buffer;
    const at = unusedKeys.findIndex((second) => fits(first, second));
    return [first, unusedKeys.splice(at, 1)[0] as Buffer];
  });
}

const requestOf = (comparedKeys: readonly Buffer[], writtenKeys: KeyPair): TransactionRequest => ({
  if: comparedKeys.map((key) => ({ key, revision: 0, is: '!=' })),
  do: writtenKeys.map((key, at) => ({ op: 'put', key, value: values[at] as Buffer })),
});

export class TransactionRunner {
  private readonly requests: Readonly<Record<'txn' | 'txn-apart', readonly TransactionRequest[]>>;
  private readonly usedKeys: ReadonlySet<Buffer>;

  private constructor(
    readonly cluster: CountedCluster,
    private readonly client: KeyClient,
    shardOf: (key: Buffer) => number,
  ) {
    const together = pairsOf((first, second) => shardOf(first) === shardOf(second));
    const apart = pairsOf((first, second) => shardOf(first) !== shardOf(second));
    this.requests = {
      txn: together.map((pair) => requestOf([pair[0]], pair)),
      'txn-apart': apart.map((pair) => requestOf(pair, pair)),
    };
    this.usedKeys = new Set([...together, ...apart].flat());
  }

  static async start(clientKind: 'direct' | 'application'): Promise<TransactionRunner> {
    const cluster = await CountedCluster.startWithApi();
    const { map } = await runUntilSettled(cluster.loop, cluster.client.map());
    const shards = new ShardKeys(map, 'counts');
    const client = clientKind === 'direct' ? cluster.client : await cluster.connectApplication();
    return new TransactionRunner(cluster, client, (key) => shards.shardOf(key.toString()));
  }

  /** Writes the keys that the transactions compare. */
  async prepare(): Promise<void> {
    const puts = [...this.usedKeys].map((key) => this.client.put(bucket, key, values[0] as Buffer));
    await runUntilSettled(this.cluster.loop, Promise.all(puts));
  }

  /**
   * An application's first transactions go singly, until it has probed whether the nodes take batches. The nodes pace their own
   * batches by the mean response time, so such a run is no warm-up for the next. These transactions write nothing.
   */
  async probe(): Promise<void> {
    const results = this.requests.txn
      .slice(0, probingTransactions)
      .map((request) => this.client.transact(bucket, { ...request, do: [] }));
    await runUntilSettled(this.cluster.loop, Promise.all(results));
  }

  async run({ op, operations, inFlight }: TransactionWorkload): Promise<void> {
    const { client } = this;
    let [startedCount, completedCount] = [0, 0];
    let failure: unknown;
    const onFailure = (error: unknown): void => {
      failure ??= error;
    };
    const onCompleted = (): void => {
      completedCount++;
      startNext();
    };
    const onResult = ({ succeeded }: TransactionResult): void => {
      if (!succeeded) onFailure(new Error('a key of a transaction was not found'));
      onCompleted();
    };
    const startNext = (): void => {
      if (startedCount === operations) return;
      const at = startedCount++;
      if (op === 'put') client.put(bucket, keys[at] as Buffer, values[at] as Buffer).then(onCompleted, onFailure);
      else client.transact(bucket, this.requests[op][at] as TransactionRequest).then(onResult, onFailure);
    };
    for (let slot = 0; slot < inFlight; slot++) startNext();
    await this.cluster.loop.run(() => completedCount === operations || failure !== undefined);
    if (failure !== undefined) throw failure;
  }
}
