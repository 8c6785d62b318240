/**
 * Workload and checker for locks and leased keys in the shared buckets:
 *
 * 1. At most one client believes that it holds a lock, unless the operator took a holder's key away by deleting it,
 *    removing its bucket or losing its cluster. A restore over the bucket is no exception.
 * 2. Such a holder is notified within its TTL.
 * 3. Fencing tokens increase within a timeline, unless an ordered bucket is removed or created: its revisions are its own.
 *
 * `recorder.ts` checks that no key is removed while its lease is alive, and `final-checks.ts` that none outlives its lease.
 */
import { setMaxListeners } from 'node:events';
import { pause } from '../../../../src/base/index.js';
import { type Held, KeptLease, type LockDeps, lock } from '../../../../src/client/locks/index.js';
import { lockDepsOf } from '../../../../src/client/sdk/locks.js';
import { Violation } from '../../checkers/raft-checks.js';
import { CheckedCall } from '../checkers/reads.js';
import type { BucketEra } from '../oracle/eras.js';
import type { Timeline } from '../oracle/oracle.js';
import type { ClientProgram } from '../program.js';
import type { StoreRun } from '../run.js';

export const leaseTtlMs = 2000;
/** The interval at which holders are checked. */
export const checkIntervalMs = 50;
/** Node clocks drift by up to 10 %, but locks are guaranteed only for 1 %. */
const driftMs = leaseTtlMs / 10;

type LockHolder = {
  readonly program: ClientProgram;
  readonly call: CheckedCall;
  readonly heldLock: Held;
  readonly key: string;
  /** The era of the bucket in which the holder queued, or undefined if that bucket is gone. */
  readonly era: BucketEra | undefined;
  /** When its key was last seen in a bucket that clients can reach. */
  lastPresentMs: number;
  hasLostBucket?: true;
};

type LastGrant = { readonly fencing: number; readonly era: BucketEra };

const sharesRevisions = ({ bucket }: BucketEra, { bucket: earlierBucket }: BucketEra): boolean =>
  (bucket.ordered !== true && earlierBucket.ordered !== true) || bucket.ringTag === earlierBucket.ringTag;

export const lockPartsFor = ({ keyClient, watcher, clock, random }: ClientProgram, bucket: string): LockDeps => ({
  ...lockDepsOf(bucket, keyClient, watcher),
  // The real host name and pid would count against quotas, and give each process another run.
  defaultHolder: 'simulated host',
  clock,
  random,
});

export class LeaseLoad {
  /** Makes holders release and waiters give up. */
  private readonly stopController = new AbortController();
  private holders: LockHolder[] = [];
  private readonly fencing = new Map<Timeline, Map<string, LastGrant>>();
  private sessionCount = 0;

  constructor(private readonly run: StoreRun) {
    // Waiters that die never remove their listeners.
    setMaxListeners(0, this.stopController.signal);
  }

  stop(): void {
    this.stopController.abort();
  }

  /**
   * Holds for longer than a bucket's TTL. After the load it holds until the end, so that the final checks see leases.
   */
  private async holdFor({ clock }: ClientProgram, forMs: number, isHeld: () => boolean): Promise<void> {
    const untilMs = clock.nowMs() + forMs;
    while ((clock.nowMs() < untilMs || !this.run.isLoadRunning) && !this.stopController.signal.aborted && isHeld())
      await pause(clock, 100);
  }

  async acquireAndHold(program: ClientProgram, bucket: string): Promise<void> {
    const call = new CheckedCall(program.site, bucket, program.name);
    const waitMs = program.pick([undefined, 1500, 0]);
    const heldLock = await lock(lockPartsFor(program, bucket), 'job', {
      ttlMs: leaseTtlMs,
      waitMs,
      signal: this.stopController.signal,
    });
    const { name: key } = heldLock['lease'];
    const era = program.site.eras
      .reachableOf(bucket)
      .find(({ oracle }) => oracle.versionsOf(key)[0]?.isRestored === false);
    if (heldLock.isHeld) this.onAcquired({ program, call, heldLock, key, era, lastPresentMs: this.run.world.nowMs });
    await this.holdFor(program, program.pick([100, 1000, 4000]), () => heldLock.isHeld);
    await heldLock.release();
  }

  private believesHeld({ program, heldLock }: LockHolder): boolean {
    return !program.process.isDead && heldLock.isHeld;
  }

  /** Whether both may believe that they hold the lock without a bug in the product. */
  private mayOverlap(holder: LockHolder, rival: LockHolder): boolean {
    const { site } = holder.call;
    if ([holder, rival].some(({ key }) => site.deletedKeys.has(key))) return true;
    // A leader whose clock runs fast ends the lease early.
    const [era, rivalEra] = [holder.era, rival.era];
    const { value, appliedMs = 0 } = rivalEra?.oracle.newestVersion(rival.key) ?? {};
    if (site.hasClockDrifted && value === undefined && this.run.world.nowMs - appliedMs <= driftMs) return true;
    if (era === undefined || rivalEra === undefined || era.timeline !== rivalEra.timeline) return true;
    return era !== rivalEra && era.bucket.replaces?.includes(rivalEra.bucket.id) !== true;
  }

  private onAcquired(holder: LockHolder): void {
    const { call, heldLock, program, era } = holder;
    const { site, bucket } = call;
    site.trace(program.name, 'holds the lock', { bucket, key: holder.key, fencing: heldLock.fencing });
    // A response from before the recovery may arrive late, but within the lease's TTL.
    if (this.run.world.nowMs > site.locksSuspendedSinceMs + leaseTtlMs || call.fromMs > site.locksSuspendedSinceMs)
      throw new Violation('lock', `${program.name} got the lock in ${bucket} before the operator released the locks`);
    const rivals = this.holders.filter((other) => other.call.site === site && other.call.bucket === bucket);
    const rival = rivals.find((other) => this.believesHeld(other) && !this.mayOverlap(holder, other));
    if (rival !== undefined)
      throw new Violation(
        'lock',
        `${program.name} got the lock in ${bucket} while ${rival.program.name} was sure of it`,
      );
    this.holders.push(holder);
    this.run.effects.record('lock', bucket);
    if (!site.eras.isCurrent(era) || site.deletedKeys.has(holder.key)) return;
    const grantsByBucket = this.fencing.get(era.timeline) ?? new Map<string, LastGrant>();
    const lastGrant = grantsByBucket.get(bucket);
    if (lastGrant !== undefined && heldLock.fencing <= lastGrant.fencing && sharesRevisions(era, lastGrant.era))
      throw new Violation('fencing', `${program.name} got ${heldLock.fencing} in ${bucket} after ${lastGrant.fencing}`);
    this.fencing.set(era.timeline, grantsByBucket.set(bucket, { fencing: heldLock.fencing, era }));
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
      const { process } = holder.program;
      process.pause();
      world.schedule(world.between(leaseTtlMs / 2, leaseTtlMs), () => process.resume());
    }
  }

  /** Call every `checkIntervalMs`. */
  checkHolders(): void {
    const { nowMs } = this.run.world;
    this.holders = this.holders.filter((holder) => this.believesHeld(holder));
    for (const holder of this.holders) {
      const { call, key, program } = holder;
      const isKeyPresent = call.site.eras
        .reachableOf(call.bucket)
        .some(({ oracle }) => oracle.newestVersion(key).value !== undefined);
      if (isKeyPresent) holder.lastPresentMs = nowMs;
      else if (nowMs - holder.lastPresentMs > leaseTtlMs + checkIntervalMs)
        throw new Violation(
          'lock',
          `${program.name} is sure of ${key} in ${call.bucket}, gone since ${holder.lastPresentMs} ms`,
        );
    }
  }

  /** Keeps a leased presence key while the client process lives. */
  async keepSession(program: ClientProgram, bucket: string): Promise<void> {
    const tag = `{worker-${++this.sessionCount}}`;
    const lease = await KeptLease.grant(lockPartsFor(program, bucket), `${tag}/lease`, leaseTtlMs);
    try {
      const options = { lease: lease.name, leaseRevision: lease.revision };
      for (const name of ['address', 'state', 'state']) {
        await program.keyClient.put(bucket, `${tag}/${name}`, this.run.newValue(), options);
        this.run.effects.record('lease', bucket);
        await this.holdFor(program, program.pick([0, 300, 2500]), () => lease.isHeld);
      }
    } finally {
      await lease.release();
    }
  }
}
