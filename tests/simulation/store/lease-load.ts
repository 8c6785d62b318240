/**
 * Workload and checker for locks and leased keys in the shared buckets:
 *
 * 1. At most one client believes that it holds a lock, unless the operator took a holder's key away by deleting it,
 *    removing its bucket or losing its cluster. A restore over the bucket is no exception.
 * 2. Such a holder is notified within its TTL.
 * 3. Fencing tokens increase within a timeline, unless an ordered bucket is removed or created: its revisions are its own.
 *
 * `recorder.ts` checks that no key is removed while its lease is alive, and `at-rest.ts` that none outlives its lease.
 */
import { setMaxListeners } from 'node:events';
import { pause } from '../../../src/base/index.js';
import { type Held, KeptLease, type LockParts, lock } from '../../../src/client/locks/index.js';
import { lockPartsOf } from '../../../src/client/sdk/locks.js';
import { Violation } from '../checks.js';
import type { Era } from './eras.js';
import type { Program } from './program.js';
import { Call } from './reads.js';
import type { Run } from './run.js';
import type { Timeline } from './truth.js';

export const leaseTtlMs = 2000;
/** The interval at which holders are checked. */
export const lookEveryMs = 50;
/** Node clocks drift by up to 10 %, but locks are guaranteed only for 1 %. */
const driftMs = leaseTtlMs / 10;

type Holder = {
  readonly program: Program;
  readonly call: Call;
  readonly held: Held;
  readonly key: string;
  /** The era of the bucket in which the holder queued, or undefined if that bucket is gone. */
  readonly era: Era | undefined;
  /** When its key was last seen in a bucket that clients can reach. */
  presentMs: number;
  hasLostBucket?: true;
};

type Granted = { readonly fencing: number; readonly era: Era };

const sharesRevisions = ({ bucket }: Era, { bucket: earlier }: Era): boolean =>
  (bucket.ordered !== true && earlier.ordered !== true) || bucket.ringTag === earlier.ringTag;

export const lockPartsFor = ({ keys, watcher, clock, random }: Program, bucket: string): LockParts => ({
  ...lockPartsOf(bucket, keys, watcher),
  clock,
  random,
});

export class LeaseLoad {
  /** Makes holders release and waiters give up. */
  private readonly ending = new AbortController();
  private holders: Holder[] = [];
  private readonly fencing = new Map<Timeline, Map<string, Granted>>();
  private sessions = 0;

  constructor(private readonly run: Run) {
    // Waiters that die never remove their listeners.
    setMaxListeners(0, this.ending.signal);
  }

  end(): void {
    this.ending.abort();
  }

  /**
   * Holds for longer than a bucket's TTL. After the load it holds until the end, so that the final checks see leases.
   */
  private async keep({ clock }: Program, forMs: number, isHeld: () => boolean): Promise<void> {
    const untilMs = clock.nowMs() + forMs;
    while ((clock.nowMs() < untilMs || !this.run.isLoaded) && !this.ending.signal.aborted && isHeld())
      await pause(clock, 100);
  }

  async takeLock(program: Program, bucket: string): Promise<void> {
    const call = new Call(program.site, bucket, program.name);
    const waitMs = program.pick([undefined, 1500, 0]);
    const held = await lock(lockPartsFor(program, bucket), 'job', {
      ttlMs: leaseTtlMs,
      waitMs,
      signal: this.ending.signal,
    });
    const { name: key } = Reflect.get(held, 'lease') as KeptLease;
    const era = program.site.eras.reachable(bucket).find(({ truth }) => truth.versionsOf(key)[0]?.isRestored === false);
    if (held.isHeld) this.take({ program, call, held, key, era, presentMs: this.run.world.nowMs });
    await this.keep(program, program.pick([100, 1000, 4000]), () => held.isHeld);
    await held.release();
  }

  private isSure({ program, held }: Holder): boolean {
    return !program.life.isDead && held.isHeld;
  }

  /** Whether both may believe that they hold the lock without a bug in the product. */
  private mayOverlap(holder: Holder, rival: Holder): boolean {
    const { site } = holder.call;
    if ([holder, rival].some(({ key }) => site.deletedKeys.has(key))) return true;
    // A leader whose clock runs fast ends the lease early.
    const [era, other] = [holder.era, rival.era];
    const { value, appliedMs = 0 } = other?.truth.newest(rival.key) ?? {};
    if (site.hasClockDrifted && value === undefined && this.run.world.nowMs - appliedMs <= driftMs) return true;
    if (era === undefined || other === undefined || era.timeline !== other.timeline) return true;
    return era !== other && era.bucket.replaces?.includes(other.bucket.id) !== true;
  }

  private take(holder: Holder): void {
    const { call, held, program, era } = holder;
    const { site, bucket } = call;
    site.trace(program.name, 'holds the lock', { bucket, key: holder.key, fencing: held.fencing });
    // A response from before the recovery may arrive late, but within the lease's TTL.
    if (this.run.world.nowMs > site.locksHeldSinceMs + leaseTtlMs || call.fromMs > site.locksHeldSinceMs)
      throw new Violation('lock', `${program.name} got the lock in ${bucket} before the operator released the locks`);
    const rivals = this.holders.filter((other) => other.call.site === site && other.call.bucket === bucket);
    const rival = rivals.find((other) => this.isSure(other) && !this.mayOverlap(holder, other));
    if (rival !== undefined)
      throw new Violation(
        'lock',
        `${program.name} got the lock in ${bucket} while ${rival.program.name} was sure of it`,
      );
    this.holders.push(holder);
    this.run.effects.note('lock', bucket);
    if (!site.eras.isCurrent(era) || site.deletedKeys.has(holder.key)) return;
    const numbers = this.fencing.get(era.timeline) ?? new Map<string, Granted>();
    const last = numbers.get(bucket);
    if (last !== undefined && held.fencing <= last.fencing && sharesRevisions(era, last.era))
      throw new Violation('fencing', `${program.name} got ${held.fencing} in ${bucket} after ${last.fencing}`);
    this.fencing.set(era.timeline, numbers.set(bucket, { fencing: held.fencing, era }));
  }

  /**
   * A holder learns at once that its bucket is gone, so some are paused at that moment. Only then can a rival acquire
   * the lock too early.
   */
  pauseHoldersOfLostBuckets(): void {
    const { world } = this.run;
    for (const holder of this.holders) {
      if (holder.hasLostBucket || holder.call.site.eras.isCurrent(holder.era)) continue;
      holder.hasLostBucket = true;
      if (world.chance(0.3)) continue;
      const { life } = holder.program;
      life.pause();
      world.at(world.between(leaseTtlMs / 2, leaseTtlMs), () => life.resume());
    }
  }

  /** Call every `lookEveryMs`. */
  look(): void {
    const { nowMs } = this.run.world;
    this.holders = this.holders.filter((holder) => this.isSure(holder));
    for (const holder of this.holders) {
      const { call, key, program } = holder;
      const isThere = call.site.eras.reachable(call.bucket).some(({ truth }) => truth.newest(key).value !== undefined);
      if (isThere) holder.presentMs = nowMs;
      else if (nowMs - holder.presentMs > leaseTtlMs + lookEveryMs)
        throw new Violation(
          'lock',
          `${program.name} is sure of ${key} in ${call.bucket}, gone since ${holder.presentMs} ms`,
        );
    }
  }

  /** Keeps a leased presence key while the client process lives. */
  async keepSession(program: Program, bucket: string): Promise<void> {
    const tag = `{worker-${++this.sessions}}`;
    const lease = await KeptLease.grant(lockPartsFor(program, bucket), `${tag}/lease`, leaseTtlMs);
    try {
      const options = { lease: lease.name, leaseRevision: lease.revision };
      for (const name of ['address', 'state', 'state']) {
        await program.keys.put(bucket, `${tag}/${name}`, this.run.newValue(), options);
        this.run.effects.note('lease', bucket);
        await this.keep(program, program.pick([0, 300, 2500]), () => lease.isHeld);
      }
    } finally {
      await lease.release();
    }
  }
}
