/** A program that uses the SDK's store. Each seed draws its own mix of calls. */
import { isRingraftError } from '../../../src/base/index.js';
import type { Held } from '../../../src/client/locks/index.js';
import type { Bucket } from '../../../src/client/sdk/bucket.js';
import { text } from '../../../src/client/sdk/codecs.js';
import { storeAt } from '../../../src/client/sdk/connect.js';
import type { Replica } from '../../../src/client/sdk/replica.js';
import type { Store } from '../../../src/client/sdk/store.js';
import type { Bus } from '../../../src/protocol/transport/index.js';
import { Violation } from '../checks.js';
import { clusterName } from '../store/node-services.js';
import { type Context, storeTimeoutMs, watchedPrefix } from './context.js';
import { differenceOf, Follower, itemPrefix } from './follower.js';
import type { ScriptedCall } from './intents.js';
import { KeyCalls } from './key-calls.js';
import type { Target } from './ledger.js';
import { scenarioOf } from './plan.js';
import { transact } from './transaction-calls.js';

type Kind = readonly [name: string, weight: number, call: (target: Target) => Promise<unknown>];

export const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => prefix + at);

/** The keys of the locks and leases that the program releases. */
export const releasedPrefix = '{web.brief';
const pagedPrefix = 'web.paged.';
const maxFollowers = 4;

export class StoreProgram {
  readonly calls: KeyCalls;
  private readonly mix: readonly Kind[];
  private readonly followers: Follower[] = [];
  private readonly replicas = new Map<string, Replica<string>>();
  private holder: Held | undefined;
  /** Without faults, nothing may rely on expiry. */
  private readonly ttl: number;

  private constructor(
    private readonly context: Context,
    readonly store: Store,
    readonly maxInFlight: number,
  ) {
    const { world } = context;
    const isHealthy = scenarioOf(world.seed) === 'healthy';
    this.calls = new KeyCalls(context, store);
    this.ttl = isHealthy ? 3_600_000 : 2000;
    const share = isHealthy ? 0.9 : world.pick([0.3, 0.6, 0.9]);
    const kinds = this.kinds().filter(([name]) => name === 'put' || world.chance(share));
    this.mix = kinds.flatMap((kind) => Array<Kind>(kind[1]).fill(kind));
  }

  static async open(context: Context, bus: Bus): Promise<StoreProgram> {
    const asked = { maxInFlight: context.world.pick([4, 16, 64, 256]) };
    const target = { cluster: clusterName, timeoutMs: storeTimeoutMs, asked };
    const program = new StoreProgram(context, await storeAt(bus, target), asked.maxInFlight);
    const has = (kind: string): boolean => program.mix.some(([name]) => name === kind);
    for (const bucket of has('watch') ? new Set(context.buckets) : [])
      await program.calls.putMany(bucket, numbered(itemPrefix, 8), {});
    if (has('snapshot')) await program.calls.putMany('sharded', numbered(pagedPrefix, 12), {}, 12_000);
    return program;
  }

  bucket(name: string): Bucket<string> {
    return this.store.bucket(name, { codec: text });
  }

  private kinds(): readonly Kind[] {
    const { calls, context, store } = this;
    const { world } = context;
    const around = ({ bucket, key }: Target, max: number): string[] => [
      key,
      ...Array.from({ length: world.between(0, max) }, () => context.target(bucket).key),
    ];
    const missing = (): string[] => numbered('web.missing.', world.chance(0.1) ? 20 : 1);
    return [
      [
        'transaction',
        10,
        (target) => transact(context, store, target.bucket, [...new Set(around(target, world.pick([0, 1, 3])))]),
      ],
      [
        'getTogether',
        2,
        (target) => calls.readMany('getTogether', target.bucket, [...around(target, 3), ...missing()]),
      ],
      ['get', 16, (target) => calls.get(target)],
      ['put', 12, (target) => calls.put(target)],
      ['put from a buffer', 4, (target) => calls.putFromBuffer(target)],
      ['modify', 20, (target) => calls.modify(target)],
      ['touch', 4, (target) => calls.touch(target)],
      ['delete', 4, (target) => calls.delete(target)],
      ['getdel', 2, (target) => calls.getdel(target)],
      ['getMany', 2, (target) => calls.readMany('getMany', target.bucket, around(target, 5))],
      ['putMany', 4, (target) => calls.putMany(target.bucket, around(target, 5))],
      ['deleteMany', 1, (target) => calls.deleteMany(target.bucket, around(target, 3))],
      [
        'fan-out',
        1,
        ({ bucket }) =>
          Promise.all(
            numbered('web.wide.', 14).map((key) => calls[world.pick(['get', 'put'] as const)]({ bucket, key })),
          ),
      ],
      ['mistake', 3, (target) => calls.mistake(target)],
      ['watch', 3, ({ bucket }) => this.watch(bucket)],
      ['replica', 1, async ({ bucket }) => this.replicaOf(bucket)],
      ['snapshot', 1, () => this.scanSnapshot()],
      ['lock', 2, () => this.lock()],
      ['lease', 1, () => this.lease()],
      ['leaderless', 1, () => this.writeLeaderless()],
    ];
  }

  call(targets: readonly Target[]): void {
    const { world } = this.context;
    // Only consecutive transactions form a batch, which a random mix seldom has.
    const mix = world.chance(0.2) ? this.kinds().filter(([name]) => name === 'transaction') : this.mix;
    for (const target of targets) {
      const [name, , call] = world.pick(mix);
      this.context.spawn(name, call(target));
    }
  }

  run(call: ScriptedCall): Promise<void> {
    return this.calls.run(call);
  }

  private async watch(bucket: string): Promise<void> {
    if (this.followers.length >= maxFollowers) return;
    const follower = new Follower(this.context, this.bucket(bucket));
    this.followers.push(follower);
    await follower.stopAndResume(this.calls);
  }

  replicaOf(bucket: string): Replica<string> {
    const replica = this.replicas.get(bucket) ?? this.bucket(bucket).replica({ prefix: watchedPrefix });
    this.replicas.set(bucket, replica);
    return replica;
  }

  private async scanSnapshot(): Promise<void> {
    const { context } = this;
    const limits = context.world.chance(0.5) ? { signal: context.abortedSoon() } : context.limits();
    let left = context.world.pick([1, 6, 100]);
    try {
      for await (const _ of this.bucket('sharded').scan({ prefix: pagedPrefix, snapshot: true, ...limits })) {
        if (--left === 0) break;
        await context.world.sleep(1);
      }
    } catch (error) {
      // A node limits the snapshots of a bucket.
      if (!isRingraftError(error, 'BUSY')) context.excuse('a snapshot scan', error, limits);
    }
  }

  private async lock(): Promise<void> {
    const { context, ttl } = this;
    const limits = context.world.chance(0.5) ? { signal: context.abortedSoon() } : {};
    try {
      const held = await this.bucket('sharded').lock('web.brief', { ttl, wait: 500, ...limits });
      if (held.isHeld && this.holder?.isHeld) throw new Violation('lock', 'two calls hold the lock');
      this.holder = held;
      await context.world.sleep(context.delayMs() / 4);
      await held.release();
    } catch (error) {
      if (!isRingraftError(error, 'TIMEOUT')) context.excuse('a lock', error, limits);
    }
  }

  private async lease(): Promise<void> {
    const { context } = this;
    const bucket = this.bucket('sharded');
    const tag = `${releasedPrefix}${context.ledger.nextNumber()}}`;
    try {
      const lease = await bucket.lease(`${tag}/lease`, { ttl: this.ttl });
      await bucket.put(`${tag}/key`, 'attached', { lease }).finally(() => lease.release());
    } catch (error) {
      context.excuse('a lease', error);
    }
  }

  /** A leaderless bucket keeps the order only on a healthy cluster. */
  private async writeLeaderless(): Promise<void> {
    const { context } = this;
    const bucket = this.bucket('leaderless');
    const key = `web.${context.ledger.nextNumber()}`;
    try {
      const puts = numbered('v', 3).map((value) => bucket.put(key, value));
      const writes = Promise.all([...puts, bucket.delete(key, { strict: true }), bucket.put(key, 'v3')]);
      const [, entry] = await Promise.all([writes, bucket.get(key, { readQuorum: 3 })]);
      if (context.isHealthy && entry?.value !== 'v3')
        throw new Violation('order', `${key} in leaderless: a get after the put of v3 shows ${entry?.value}`);
    } catch (error) {
      context.excuse('a leaderless call', error);
    }
  }

  /** Checks that every copy catches up, and ends them. */
  async finishWatches(): Promise<void> {
    const { context } = this;
    for (const follower of this.followers.splice(0)) await follower.catchUp();
    for (const [bucket, replica] of this.replicas) {
      await context.until('watch', 20_000, () =>
        replica.isCurrent
          ? differenceOf(context, bucket, (key) => replica.get(key)?.value)
          : `the replica of ${bucket} is not current`,
      );
      await replica.close();
    }
    this.replicas.clear();
  }
}
