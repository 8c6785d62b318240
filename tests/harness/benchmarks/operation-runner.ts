/** Draws operations from a workload's mix, runs them and checks their results. */
import { type Random, randomBetween } from '../../../src/base/index.js';
import { type KeyChooser, randomFraction } from '../../../src/tools/load-generator/index.js';
import type { RunJob } from './load-protocol.js';
import { isErrorOfAnyBuild, type PeerClient, PeerError } from './peer.js';
import type { WatchTracker } from './watch-tracker.js';
import { type BenchmarkOperationKind, hotKey, keyOf, keysPerBatch, maxScanKeys, sameShardKey } from './workload.js';

export type OperationDeps = {
  readonly client: PeerClient;
  readonly job: RunJob;
  readonly chooser: KeyChooser;
  readonly random: Random;
  readonly value: Buffer;
  /** Undefined if the workload has no watchers. */
  readonly watchTracker: WatchTracker | undefined;
};

export class OperationRunner {
  /** The number of reads that did not find an existing key. */
  missed = 0;
  inserted = 0;
  readonly increments = { acknowledged: 0, possible: 0 };
  private changeCount = 0;

  constructor(private readonly deps: OperationDeps) {}

  /** Runs one operation and returns how many it counts as. */
  next(): Promise<number> {
    const { job, random } = this.deps;
    const { mix } = job.workload;
    const [firstShare] = mix;
    if (mix.length === 1 && firstShare !== undefined) return this.run(firstShare[0]);
    let roll = randomFraction(random);
    for (const [kind, share] of mix) {
      roll -= share;
      if (roll < 0) return this.run(kind);
    }
    return this.run((mix.at(-1) as (typeof mix)[number])[0]);
  }

  private async run(kind: BenchmarkOperationKind): Promise<number> {
    const { client, chooser, value } = this.deps;
    const { dataset } = this.deps.job.workload;
    switch (kind) {
      case 'read':
        await this.read(keyOf(dataset, chooser.next()));
        return 1;
      case 'update':
        await client.put(keyOf(dataset, chooser.next()), value);
        return 1;
      case 'read-modify-write': {
        const key = keyOf(dataset, chooser.next());
        await this.read(key);
        await client.put(key, value);
        return 1;
      }
      case 'insert':
        return this.insert();
      case 'scan':
        return this.scan();
      case 'batch-put': {
        const keys = this.randomBatchKeys();
        await client.putMany(keys, value);
        return keys.length;
      }
      case 'batch-get': {
        const keys = this.randomBatchKeys();
        const foundCount = await client.getMany(keys);
        if (foundCount !== keys.length)
          throw new PeerError('LOST', `${keys.length - foundCount} keys of a batch are not there`);
        return keys.length;
      }
      case 'transact': {
        const key = keyOf(dataset, chooser.next());
        await client.transact([key], [key, sameShardKey(key)], value);
        return 1;
      }
      case 'transact-apart': {
        const keys = chooser.nextMany(2).map((recordNumber) => keyOf(dataset, recordNumber));
        await client.transact(keys, keys, value);
        return 1;
      }
      case 'transact-hot':
        return this.increment();
      case 'puts-apart':
        return this.simulateTwoPhaseCommit();
      case 'change':
        // Keys are used in rotation, so that no key has two changes in flight.
        await this.deps.watchTracker?.putAndAwaitDelivery(keyOf(dataset, this.changeCount++ % dataset.records), value);
        return 1;
    }
  }

  /**
   * The minimum cost of a two-phase commit over two shards: prepare on one, decide on the other, then finish on the
   * first in the background.
   */
  private async simulateTwoPhaseCommit(): Promise<number> {
    const { client, chooser, job, value } = this.deps;
    const [participantKey, primaryKey] = chooser
      .nextMany(2)
      .map((recordNumber) => keyOf(job.workload.dataset, recordNumber)) as [string, string];
    await client.put(participantKey, value);
    await client.put(primaryKey, value);
    client.put(participantKey, value).catch(() => {
      this.missed++;
    });
    return 1;
  }

  private async increment(): Promise<number> {
    this.increments.possible++;
    try {
      await this.deps.client.increment(hotKey);
    } catch (error) {
      if (isErrorOfAnyBuild(error) && error.happened === 'no') this.increments.possible--;
      throw error;
    }
    this.increments.acknowledged++;
    return 1;
  }

  private async read(key: string): Promise<void> {
    const { level, dataset } = this.deps.job.workload;
    const value = await this.deps.client.get(key, level);
    if (value?.length === dataset.valueBytes) return;
    if (value !== undefined) throw new PeerError('WRONG', `${key} has ${value.length} bytes`);
    this.missed++;
  }

  private async insert(): Promise<number> {
    const { client, job, chooser, value } = this.deps;
    const recordNumber = job.insertFrom + this.inserted++ * job.insertStep;
    await client.put(keyOf(job.workload.dataset, recordNumber), value);
    chooser.recordInsert(recordNumber);
    return 1;
  }

  private async scan(): Promise<number> {
    const { client, chooser, random, job } = this.deps;
    const { dataset } = job.workload;
    const limit = randomBetween(random, 1, maxScanKeys);
    const startRecord = chooser.next();
    const itemCount = await client.scan(dataset, keyOf(dataset, startRecord), limit);
    // Inserted records sort after the loaded ones.
    if (itemCount < Math.min(limit, dataset.records - startRecord)) {
      throw new PeerError('WRONG', `a scan of ${limit} items found ${itemCount}`);
    }
    return 1;
  }

  private randomBatchKeys(): readonly string[] {
    const { chooser, job } = this.deps;
    return chooser.nextMany(keysPerBatch).map((recordNumber) => keyOf(job.workload.dataset, recordNumber));
  }
}
