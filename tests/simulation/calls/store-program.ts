/** A program that uses the SDK's store. Each seed draws its own mix of calls. */
import { isRingraftError } from '../../../src/base/index.js';
import type { Held } from '../../../src/client/locks/index.js';
import type { Bucket } from '../../../src/client/sdk/bucket.js';
import { text } from '../../../src/client/sdk/codecs.js';
import { connectStoreAt } from '../../../src/client/sdk/connect.js';
import type { Replica } from '../../../src/client/sdk/replica.js';
import type { Store } from '../../../src/client/sdk/store.js';
import type { Bus } from '../../../src/protocol/transport/index.js';
import { Violation } from '../checkers/raft-checks.js';
import { clusterName } from '../store/node-services.js';
import { type CallsContext, storeTimeoutMs, watchedPrefix } from './context.js';
import type { ScriptedCall } from './intents.js';
import { KeyCalls } from './key-calls.js';
import type { CallTarget } from './ledger.js';
import { failsFast, scenarioKindOf } from './plan.js';
import { describeDifference, itemPrefix, ResumingWatcher } from './resuming-watcher.js';
import { transact } from './transaction-calls.js';

type WeightedCall = readonly [name: string, weight: number, call: (target: CallTarget) => Promise<unknown>];

export const numberedKeys = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, index) => prefix + index);

/** The keys of the locks and leases that the program releases. */
export const releasedPrefix = '{web.brief';
const pagedPrefix = 'web.paged.';
const maxWatchers = 4;
/** Calls that form batches of transactions, and mixed batches. A random mix seldom has enough of them in a row. */
const batchedCalls = [['transaction'], ['transaction', 'getTogether of hot keys', 'get', 'put', 'modify']];

export class StoreProgram {
  readonly calls: KeyCalls;
  private readonly callMix: readonly WeightedCall[];
  private readonly watchers: ResumingWatcher[] = [];
  private readonly replicas = new Map<string, Replica<string>>();
  private lockHolder: Held | undefined;
  /** Without faults, nothing may rely on expiry. */
  private readonly ttl: number;

  private constructor(
    private readonly context: CallsContext,
    readonly store: Store,
    readonly maxInFlight: number,
  ) {
    const { world } = context;
    const isHealthy = scenarioKindOf(world.seed) === 'healthy';
    this.calls = new KeyCalls(context, store);
    this.ttl = isHealthy ? 3_600_000 : 2000;
    const share = isHealthy ? 0.9 : world.pick([0.3, 0.6, 0.9]);
    const kinds = this.weightedCalls().filter(([name]) => name === 'put' || world.chance(share));
    this.callMix = kinds.flatMap((kind) => Array<WeightedCall>(kind[1]).fill(kind));
  }

  static async open(context: CallsContext, bus: Bus): Promise<StoreProgram> {
    const clientOptions = { maxInFlight: context.world.pick([4, 16, 64, 256]) };
    const failFast = failsFast(context.world.seed);
    const target = { cluster: clusterName, timeoutMs: storeTimeoutMs, failFast, clientOptions };
    const program = new StoreProgram(context, await connectStoreAt(bus, target), clientOptions.maxInFlight);
    const mixIncludes = (kind: string): boolean => program.callMix.some(([name]) => name === kind);
    for (const bucket of mixIncludes('watch') ? new Set(context.buckets) : [])
      await program.calls.putMany(bucket, numberedKeys(itemPrefix, 8), {});
    if (mixIncludes('snapshot')) await program.calls.putMany('sharded', numberedKeys(pagedPrefix, 12), {}, 12_000);
    return program;
  }

  bucket(name: string): Bucket<string> {
    return this.store.bucket(name, { codec: text });
  }

  private weightedCalls(): readonly WeightedCall[] {
    const { calls, context, store } = this;
    const { world } = context;
    const keysAround = ({ bucket, key }: CallTarget, max: number): string[] => [
      key,
      ...Array.from({ length: world.between(0, max) }, () => context.pickTarget(bucket).key),
    ];
    const missingKeys = (): string[] => numberedKeys('web.missing.', world.chance(0.1) ? 20 : 1);
    return [
      [
        'transaction',
        10,
        (target) => transact(context, store, target.bucket, [...new Set(keysAround(target, world.pick([0, 1, 3])))]),
      ],
      [
        'getTogether',
        2,
        (target) => calls.readMany('getTogether', target.bucket, [...keysAround(target, 3), ...missingKeys()]),
      ],
      ['getTogether of hot keys', 2, (target) => calls.readMany('getTogether', target.bucket, keysAround(target, 2))],
      ['get', 16, (target) => calls.get(target)],
      ['put', 12, (target) => calls.put(target)],
      ['put from a buffer', 4, (target) => calls.putFromBuffer(target)],
      ['modify', 20, (target) => calls.modify(target)],
      ['touch', 4, (target) => calls.touch(target)],
      ['delete', 4, (target) => calls.delete(target)],
      ['getdel', 2, (target) => calls.getdel(target)],
      ['getMany', 2, (target) => calls.readMany('getMany', target.bucket, keysAround(target, 5))],
      ['putMany', 4, (target) => calls.putMany(target.bucket, keysAround(target, 5))],
      ['deleteMany', 1, (target) => calls.deleteMany(target.bucket, keysAround(target, 3))],
      [
        'fan-out',
        1,
        ({ bucket }) =>
          Promise.all(
            numberedKeys('web.wide.', 14).map((key) => calls[world.pick(['get', 'put'] as const)]({ bucket, key })),
          ),
      ],
      ['mistake', 3, (target) => calls.sendInvalidPut(target)],
      ['watch', 3, ({ bucket }) => this.watch(bucket)],
      ['replica', 1, async ({ bucket }) => this.replicaOf(bucket)],
      ['snapshot', 1, () => this.scanSnapshot()],
      ['lock', 2, () => this.lock()],
      ['lease', 1, () => this.lease()],
      ['leaderless', 1, () => this.writeLeaderless()],
    ];
  }

  startCalls(targets: readonly CallTarget[]): void {
    const { world } = this.context;
    const names = world.chance(0.4) ? world.pick(batchedCalls) : undefined;
    const callMix = names ? this.weightedCalls().filter(([name]) => names.includes(name)) : this.callMix;
    for (const target of targets) {
      const [name, , call] = world.pick(callMix);
      this.context.spawn(name, call(target));
    }
  }

  run(call: ScriptedCall): Promise<void> {
    return this.calls.run(call);
  }

  private async watch(bucket: string): Promise<void> {
    if (this.watchers.length >= maxWatchers) return;
    const watcher = new ResumingWatcher(this.context, this.bucket(bucket));
    this.watchers.push(watcher);
    await watcher.stopAndResume(this.calls);
  }

  replicaOf(bucket: string): Replica<string> {
    const replica = this.replicas.get(bucket) ?? this.bucket(bucket).replica({ prefix: watchedPrefix });
    this.replicas.set(bucket, replica);
    return replica;
  }

  private async scanSnapshot(): Promise<void> {
    const { context } = this;
    const limits = context.world.chance(0.5) ? { signal: context.signalAbortedSoon() } : context.drawLimits();
    let remainingItems = context.world.pick([1, 6, 100]);
    try {
      for await (const _ of this.bucket('sharded').scan({ prefix: pagedPrefix, snapshot: true, ...limits })) {
        if (--remainingItems === 0) break;
        await context.world.sleep(1);
      }
    } catch (error) {
      // A node limits the snapshots of a bucket.
      if (!isRingraftError(error, 'BUSY')) context.assertExplained('a snapshot scan', error, limits);
    }
  }

  private async lock(): Promise<void> {
    const { context, ttl } = this;
    const limits = context.world.chance(0.5) ? { signal: context.signalAbortedSoon() } : {};
    try {
      const heldLock = await this.bucket('sharded').lock('web.brief', { ttl, wait: 500, ...limits });
      if (heldLock.isHeld && this.lockHolder?.isHeld) throw new Violation('lock', 'two calls hold the lock');
      this.lockHolder = heldLock;
      await context.world.sleep(context.randomDelayMs() / 4);
      await heldLock.release();
    } catch (error) {
      if (!isRingraftError(error, 'TIMEOUT')) context.assertExplained('a lock', error, limits);
    }
  }

  private async lease(): Promise<void> {
    const { context } = this;
    const bucket = this.bucket('sharded');
    const tag = `${releasedPrefix}${context.ledger.nextSerial()}}`;
    try {
      const lease = await bucket.lease(`${tag}/lease`, { ttl: this.ttl });
      await bucket.put(`${tag}/key`, 'attached', { lease }).finally(() => lease.release());
    } catch (error) {
      context.assertExplained('a lease', error);
    }
  }

  /** A leaderless bucket keeps the order only on a healthy cluster. */
  private async writeLeaderless(): Promise<void> {
    const { context } = this;
    const bucket = this.bucket('leaderless');
    const key = `web.${context.ledger.nextSerial()}`;
    try {
      const puts = numberedKeys('v', 3).map((value) => bucket.put(key, value));
      const writes = Promise.all([...puts, bucket.delete(key, { strict: true }), bucket.put(key, 'v3')]);
      const [, entry] = await Promise.all([writes, bucket.get(key, { readQuorum: 3 })]);
      if (context.isHealthy && entry?.value !== 'v3')
        throw new Violation('order', `${key} in leaderless: a get after the put of v3 shows ${entry?.value}`);
    } catch (error) {
      context.assertExplained('a leaderless call', error);
    }
  }

  /** Checks that every copy catches up, and ends them. */
  async finishWatches(): Promise<void> {
    const { context } = this;
    for (const watcher of this.watchers.splice(0)) await watcher.catchUp();
    for (const [bucket, replica] of this.replicas) {
      await context.until('watch', 20_000, () =>
        replica.isCurrent
          ? describeDifference(context, bucket, (key) => replica.get(key)?.value)
          : `the replica of ${bucket} is not current`,
      );
      await replica.close();
    }
    this.replicas.clear();
  }
}
