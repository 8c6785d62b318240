/**
 * The client processes of a run and their workloads. Two at each site survive the whole run; a third keeps crashing and
 * pausing. Two more applications at the first site may run transactions over both buckets, and another batches its
 * calls. Each site may have a JetStream client, and the first site a second one that does not wait for its writes.
 */

import { pause } from '../../../../src/base/index.js';
import type { SimRunCounts } from '../../run.js';
import type { Workload } from '../../workloads/workload.js';
import type { FinalChecks } from '../checkers/final-checks.js';
import { ClientProgram, ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import type { SimSite } from '../site.js';
import { BatchLoad } from './batch-load.js';
import { CrossBucketLoad, logins } from './cross-bucket-load.js';
import { JetStreamLoad } from './jetstream-load.js';
import { LeaseLoad } from './lease-load.js';
import { OrderedBucketLoad } from './ordered-bucket-load.js';
import { OverlapLoad } from './overlap-load.js';
import { ReadLoad } from './read-load.js';
import { readByRevision } from './revision-reads.js';
import { SetLoad } from './set-load.js';
import { SnapshotLoad } from './snapshot-load.js';
import { StoreWatchLoad } from './watch-load.js';
import { WriteLoad } from './write-load.js';
import { WriteOrderLoad } from './write-order-load.js';

/** A watcher's maximum lag after the faults end. */
const maxBehindMs = 20_000;

/** Enough concurrent calls for a leader to pace its proposals. */
const callsPerBurst = 40;
const burstMs = 3;

export class StoreWorkloads implements Workload {
  readonly survivors: ClientProgram[] = [];
  readonly leases: LeaseLoad;
  readonly sets: SetLoad;
  private readonly writes: WriteLoad;
  private readonly watches: StoreWatchLoad[] = [];
  private readonly jetStreams: JetStreamLoad[] = [];
  /** The process of each read or write loop that is still running. */
  private readonly activePrograms: ClientProgram[] = [];
  private readonly overlapLoads: OverlapLoad[] = [];
  private writeOrder: WriteOrderLoad | undefined;
  private startingCount = 0;
  private readonly thinkMs: number;

  constructor(
    private readonly run: StoreRun,
    private readonly sites: readonly SimSite[],
    private readonly finalChecks: FinalChecks,
  ) {
    this.leases = new LeaseLoad(run);
    this.sets = new SetLoad(run);
    this.writes = new WriteLoad(run);
    this.thinkMs = run.world.pick([60, 150, 400]);
    if (!run.has('ordered')) return;
    for (const site of sites) {
      site.onOrderedReads = (process, reads) => readByRevision(run, site, process, reads);
      site.hasSmallPages = run.has('jetstream') && run.world.seed % 2 === 0;
    }
  }

  get isIdle(): boolean {
    return (
      this.startingCount === 0 &&
      !this.writeOrder?.pendingCount &&
      this.activePrograms.every(({ process }) => process.isDead)
    );
  }

  get counts(): Partial<SimRunCounts> {
    const sum = (name: keyof StoreWatchLoad['counts']): number =>
      this.watches.reduce((total, { counts }) => total + counts[name], 0);
    return {
      operations: { ...this.run.counts, proven: 0, aged: 0 },
      checked: this.sites.reduce((total, { checkedCount }) => total + checkedCount, 0),
      leaderless: this.sets.counts,
      watches: { answers: sum('answers'), events: sum('events'), caughtUp: sum('caughtUp'), resets: sum('resets') },
    };
  }

  start(): void {
    for (const site of this.sites) {
      site.onMapChange = () => this.leases.pauseHoldersOfLostBuckets();
      this.launch(site, 'direct', true, (program) => this.startSurvivorLoads(program));
      this.launch(site, 'app', false, (program) => this.startSurvivorLoads(program));
      this.launchCrashingClient(site);
      if (site.source === undefined && this.run.has('cross-bucket')) this.launchLogins(site);
      this.launchApiClients(site).catch((error: unknown) => this.run.world.fail(error));
    }
  }

  private async launchApiClients(site: SimSite): Promise<void> {
    const { run, writes } = this;
    if (run.has('jetstream')) {
      const program = await ClientProgram.start(site, `${site.name}-jetstream`, false);
      const load = new JetStreamLoad(run, program, writes);
      this.jetStreams.push(load);
      // With two loops, a lost request does not leave the rest of a fault untested.
      for (const pickBucket of [() => 'a', () => program.pick(run.bucketsAt(site))])
        this.loop(program, 500, () => load.step(pickBucket()));
      if (site.hasSmallPages) this.loop(program, 300, () => load.listKeys('a'));
    }
    if (run.has('jetstream') && site.source === undefined) {
      const program = await ClientProgram.start(site, `${site.name}-unawaited`, false);
      site.network.orderedSenders.add(program.name);
      const load = new WriteOrderLoad(run, program, writes);
      this.writeOrder = load;
      this.loop(program, 500, async () => load.sendBurst(program.pick(['a', 'a', 'a', 'b'])));
    }
    if (run.has('batching') && site.source === undefined) {
      const program = await ClientProgram.start(site, `${site.name}-batching`, false);
      const load = new BatchLoad(run, program, writes);
      this.loop(program, 1500, () => load.step(program.pick(['a', 'a', 'a', 'b'])));
    }
  }

  private launchLogins(site: SimSite): void {
    const { run } = this;
    const load = new CrossBucketLoad(run, this.writes);
    for (const name of ['login-1', 'login-2']) {
      ClientProgram.start(site, `${site.name}-${name}`, false, run.world.pick(logins))
        .then((program) => this.loop(program, 2 * this.thinkMs, () => load.step(program)))
        .catch((error: unknown) => run.world.fail(error));
    }
  }

  private loop(program: ClientProgram, thinkMs: number, step: () => Promise<void>): void {
    this.activePrograms.push(program);
    const shouldContinue = (): boolean => this.run.isLoadRunning;
    void program
      .repeat(shouldContinue, thinkMs, step)
      .then(() => this.activePrograms.splice(this.activePrograms.indexOf(program), 1));
  }

  private launch(site: SimSite, role: string, isDirect: boolean, onStarted: (program: ClientProgram) => void): void {
    this.startingCount++;
    ClientProgram.start(site, `${site.name}-${role}`, isDirect)
      .then((program) => {
        this.startingCount--;
        this.startLoads(program);
        onStarted(program);
      })
      .catch((error: unknown) => this.run.world.fail(error));
  }

  private startSurvivorLoads(program: ClientProgram): void {
    const { run } = this;
    this.survivors.push(program);
    if (run.has('batching') && program.site.source === undefined) {
      const load = new OverlapLoad(run, program, this.writes);
      this.overlapLoads.push(load);
      this.loop(program, 800, () => load.step(program.pick(['a', 'a', 'b'])));
    }
    if (!run.has('watch')) return;
    const buckets = program.site.source === undefined ? ['a', program.pick(['a', 'b'])] : ['a'];
    for (const bucket of buckets) this.watches.push(new StoreWatchLoad(run, program, bucket));
  }

  private launchCrashingClient(site: SimSite): void {
    const { world } = this.run;
    this.launch(site, 'mortal', world.chance(0.5), ({ process }) => {
      const lifetimeMs = world.between(500, 5000);
      if (world.chance(0.3)) {
        world.schedule(lifetimeMs / 2, () => process.pause());
        world.schedule(lifetimeMs / 2 + world.between(10, 2500), () => process.resume());
      }
      world.schedule(lifetimeMs + 1000, () => {
        process.end();
        if (this.run.isLoadRunning) this.launchCrashingClient(site);
      });
    });
  }

  private startLoads(program: ClientProgram): void {
    const { run, leases } = this;
    const { site } = program;
    const shouldContinue = (): boolean => run.isLoadRunning;
    // Prefer the first bucket, so that most features interact there.
    const pickBucket = (): string => program.pick(['a', ...run.bucketsAt(site)]);
    const loop = (thinkMs: number, step: () => Promise<void>): void => this.loop(program, thinkMs, step);
    const reads = new ReadLoad(run, program);
    const thinkMs = site.source === undefined ? this.thinkMs : 2 * this.thinkMs;
    loop(thinkMs, () => this.writes.step(program, pickBucket()));
    loop(2 * thinkMs, () => reads.step(pickBucket()));
    const ordered = new OrderedBucketLoad(run, program);
    if (run.has('ordered') && program.isDirect) loop(4 * thinkMs, () => ordered.step(pickBucket()));
    const snapshots = new SnapshotLoad(run, program, this.writes);
    if (run.has('snapshot')) loop(1500, () => snapshots.step(pickBucket()));
    if (run.has('leaderless') && site.source === undefined) loop(4 * thinkMs, () => this.sets.step(program));
    if (run.has('burst') && site.source === undefined) loop(3000, () => this.burst(program, reads, pickBucket()));
    if (run.has('lock')) void program.repeat(shouldContinue, 400, () => leases.acquireAndHold(program, pickBucket()));
    if (run.has('lease')) void program.repeat(shouldContinue, 400, () => leases.keepSession(program, pickBucket()));
  }

  private async burst(program: ClientProgram, reads: ReadLoad, bucket: string): Promise<void> {
    const call = async (index: number): Promise<void> => {
      await pause(program.clock, program.between(0, burstMs));
      await (index % 4 === 0 ? reads.step(bucket) : this.writes.step(program, bucket)).catch(ignoreClientError);
    };
    await Promise.all(Array.from({ length: callsPerBurst }, (_, index) => call(index)));
    this.run.effects.recordClusterWide('burst');
  }

  stop(): void {
    this.run.isLoadRunning = false;
    // Small pages slow a listing down a thousandfold, so they end like any other fault before the checks of liveness.
    for (const site of this.sites) site.hasSmallPages = false;
  }

  async check(): Promise<void> {
    const { run, survivors } = this;
    const finalChecks = this.finalChecks;
    this.writeOrder?.checkFinalState();
    for (const load of this.overlapLoads) load.checkFinalState();
    this.writes.checkFinalState();
    await finalChecks.checkReads(survivors);
    await finalChecks.untilOverdueVersionsRemoved();
    for (const program of survivors.filter(({ site }) => site.source === undefined && run.has('leaderless')))
      await finalChecks.untilServed(`${program.name} reads the sets`, () => this.sets.checkFinalState(program));
    const { nowMs } = run.world;
    await finalChecks.until(() => {
      const laggingWatcher = this.watches.find(
        ({ caughtUpAtMs, program, bucket }) => caughtUpAtMs < nowMs && program.site.eras.currentOf(bucket),
      );
      return (
        laggingWatcher && `the watcher of ${laggingWatcher.program.name} in ${laggingWatcher.bucket} has not caught up`
      );
    }, maxBehindMs);
    for (const load of this.jetStreams) await load.checkFinalState(finalChecks, maxBehindMs);
  }

  /** Stops the watchers and makes lock holders release. */
  release(): void {
    for (const load of [...this.watches, ...this.jetStreams]) load.stop();
    this.leases.stop();
  }
}
