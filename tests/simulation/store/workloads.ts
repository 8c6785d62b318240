/**
 * The client processes of a run and their workloads. Two at each site survive the whole run; a third keeps crashing and
 * pausing. Two more applications at the first site may run transactions over both buckets, and another batches its
 * calls. Each site may have a JetStream client, and the first site a second one that does not wait for its writes.
 */
import { pause } from '../../../src/base/index.js';
import type { AtRest } from './at-rest.js';
import { BatchLoad } from './batch-load.js';
import { CrossBucketLoad, logins } from './cross-bucket-load.js';
import { JetStreamLoad } from './jetstream-load.js';
import { LeaseLoad } from './lease-load.js';
import { OrderLoad } from './order-load.js';
import { OrderedLoad } from './ordered-load.js';
import { OverlapLoad } from './overlap-load.js';
import { expected, Program } from './program.js';
import { ReadLoad } from './read-load.js';
import { readByRevision } from './revision-reads.js';
import type { Run } from './run.js';
import { SetLoad } from './set-load.js';
import type { Site } from './site.js';
import { SnapshotLoad } from './snapshot-load.js';
import { WatchLoad } from './watch-load.js';
import { WriteLoad } from './write-load.js';

/** A watcher's maximum lag after the faults end. */
const maxBehindMs = 20_000;

/** Enough concurrent calls for a leader to pace its proposals. */
const callsPerBurst = 40;
const burstMs = 3;

export class Workloads {
  readonly survivors: Program[] = [];
  readonly leases: LeaseLoad;
  readonly sets: SetLoad;
  private readonly writes: WriteLoad;
  private readonly watches: WatchLoad[] = [];
  private readonly jetStreams: JetStreamLoad[] = [];
  /** The process of each read or write loop that is still running. */
  private readonly busy: Program[] = [];
  private readonly overlaps: OverlapLoad[] = [];
  private order: OrderLoad | undefined;
  private starting = 0;
  private readonly thinkMs: number;

  constructor(
    private readonly run: Run,
    private readonly sites: readonly Site[],
  ) {
    this.leases = new LeaseLoad(run);
    this.sets = new SetLoad(run);
    this.writes = new WriteLoad(run);
    this.thinkMs = run.world.pick([60, 150, 400]);
    if (!run.has('ordered')) return;
    for (const site of sites) {
      site.onOrderedReads = (life, reads) => readByRevision(run, site, life, reads);
      site.hasSmallPages = run.has('jetstream') && run.world.seed % 2 === 0;
    }
  }

  get isIdle(): boolean {
    return this.starting === 0 && !this.order?.unanswered && this.busy.every(({ life }) => life.isDead);
  }

  get watchCounts(): WatchLoad['counts'] {
    const sum = (name: keyof WatchLoad['counts']): number =>
      this.watches.reduce((total, { counts }) => total + counts[name], 0);
    return { answers: sum('answers'), events: sum('events'), caughtUp: sum('caughtUp'), resets: sum('resets') };
  }

  start(): void {
    for (const site of this.sites) {
      site.onMapChange = () => this.leases.pauseHoldersOfLostBuckets();
      this.launch(site, 'direct', true, (program) => this.survive(program));
      this.launch(site, 'app', false, (program) => this.survive(program));
      this.launchMortal(site);
      if (site.source === undefined && this.run.has('cross-bucket')) this.launchLogins(site);
      this.launchApiClients(site).catch((error: unknown) => this.run.world.fail(error));
    }
  }

  private async launchApiClients(site: Site): Promise<void> {
    const { run, writes } = this;
    if (run.has('jetstream')) {
      const program = await Program.start(site, `${site.name}-jetstream`, false);
      const load = new JetStreamLoad(run, program, writes);
      this.jetStreams.push(load);
      // With two loops, a lost request does not leave the rest of a fault untested.
      for (const pickBucket of [() => 'a', () => program.pick(run.bucketsAt(site))])
        this.loop(program, 500, () => load.step(pickBucket()));
      if (site.hasSmallPages) this.loop(program, 300, () => load.listKeys('a'));
    }
    if (run.has('jetstream') && site.source === undefined) {
      const program = await Program.start(site, `${site.name}-unawaited`, false);
      site.network.steadySenders.add(program.name);
      const load = new OrderLoad(run, program, writes);
      this.order = load;
      this.loop(program, 500, async () => load.sendBurst(program.pick(['a', 'a', 'a', 'b'])));
    }
    if (run.has('batching') && site.source === undefined) {
      const program = await Program.start(site, `${site.name}-batching`, false);
      const load = new BatchLoad(run, program, writes);
      this.loop(program, 1500, () => load.step(program.pick(['a', 'a', 'a', 'b'])));
    }
  }

  private launchLogins(site: Site): void {
    const { run } = this;
    const load = new CrossBucketLoad(run, this.writes);
    for (const name of ['login-1', 'login-2']) {
      Program.start(site, `${site.name}-${name}`, false, run.world.pick(logins))
        .then((program) => this.loop(program, 2 * this.thinkMs, () => load.step(program)))
        .catch((error: unknown) => run.world.fail(error));
    }
  }

  private loop(program: Program, thinkMs: number, step: () => Promise<void>): void {
    this.busy.push(program);
    const goesOn = (): boolean => this.run.isLoaded;
    void program.repeat(goesOn, thinkMs, step).then(() => this.busy.splice(this.busy.indexOf(program), 1));
  }

  private launch(site: Site, role: string, isDirect: boolean, then: (program: Program) => void): void {
    this.starting++;
    Program.start(site, `${site.name}-${role}`, isDirect)
      .then((program) => {
        this.starting--;
        this.work(program);
        then(program);
      })
      .catch((error: unknown) => this.run.world.fail(error));
  }

  private survive(program: Program): void {
    const { run } = this;
    this.survivors.push(program);
    if (run.has('batching') && program.site.source === undefined) {
      const load = new OverlapLoad(run, program, this.writes);
      this.overlaps.push(load);
      this.loop(program, 800, () => load.step(program.pick(['a', 'a', 'b'])));
    }
    if (!run.has('watch')) return;
    const buckets = program.site.source === undefined ? ['a', program.pick(['a', 'b'])] : ['a'];
    for (const bucket of buckets) this.watches.push(new WatchLoad(run, program, bucket));
  }

  private launchMortal(site: Site): void {
    const { world } = this.run;
    this.launch(site, 'mortal', world.chance(0.5), ({ life }) => {
      const livesMs = world.between(500, 5000);
      if (world.chance(0.3)) {
        world.at(livesMs / 2, () => life.pause());
        world.at(livesMs / 2 + world.between(10, 2500), () => life.resume());
      }
      world.at(livesMs + 1000, () => {
        life.end();
        if (this.run.isLoaded) this.launchMortal(site);
      });
    });
  }

  private work(program: Program): void {
    const { run, leases } = this;
    const { site } = program;
    const goesOn = (): boolean => run.isLoaded;
    // Prefer the first bucket, so that most features interact there.
    const bucket = (): string => program.pick(['a', ...run.bucketsAt(site)]);
    const loop = (thinkMs: number, step: () => Promise<void>): void => this.loop(program, thinkMs, step);
    const reads = new ReadLoad(run, program);
    const thinkMs = site.source === undefined ? this.thinkMs : 2 * this.thinkMs;
    loop(thinkMs, () => this.writes.step(program, bucket()));
    loop(2 * thinkMs, () => reads.step(bucket()));
    const ordered = new OrderedLoad(run, program);
    if (run.has('ordered') && program.isDirect) loop(4 * thinkMs, () => ordered.step(bucket()));
    const snapshots = new SnapshotLoad(run, program, this.writes);
    if (run.has('snapshot')) loop(1500, () => snapshots.step(bucket()));
    if (run.has('leaderless') && site.source === undefined) loop(4 * thinkMs, () => this.sets.step(program));
    if (run.has('burst') && site.source === undefined) loop(3000, () => this.burst(program, reads, bucket()));
    if (run.has('lock')) void program.repeat(goesOn, 400, () => leases.takeLock(program, bucket()));
    if (run.has('lease')) void program.repeat(goesOn, 400, () => leases.keepSession(program, bucket()));
  }

  private async burst(program: Program, reads: ReadLoad, bucket: string): Promise<void> {
    const call = async (at: number): Promise<void> => {
      await pause(program.clock, program.between(0, burstMs));
      await (at % 4 === 0 ? reads.step(bucket) : this.writes.step(program, bucket)).catch(expected);
    };
    await Promise.all(Array.from({ length: callsPerBurst }, (_, at) => call(at)));
    this.run.effects.noteForAll('burst');
  }

  async judgeAtRest(atRest: AtRest): Promise<void> {
    const { run, survivors } = this;
    this.order?.judgeAtRest();
    for (const load of this.overlaps) load.judgeAtRest();
    this.writes.judgeAtRest();
    await atRest.judgeReads(survivors);
    await atRest.untilOverdueVersionsGo();
    for (const program of survivors.filter(({ site }) => site.source === undefined && run.has('leaderless')))
      await atRest.served(`${program.name} reads the sets`, () => this.sets.judgeAtRest(program));
    const { nowMs } = run.world;
    await atRest.until(() => {
      const behind = this.watches.find(
        ({ caughtUpMs, isRefused, program, bucket }) =>
          caughtUpMs < nowMs && !isRefused && program.site.eras.of(bucket),
      );
      return behind && `the watcher of ${behind.program.name} in ${behind.bucket} has not caught up`;
    }, maxBehindMs);
    for (const load of this.jetStreams) await load.judgeAtRest(atRest, maxBehindMs);
  }

  /** Stops the watchers and makes lock holders release. */
  end(): void {
    for (const load of [...this.watches, ...this.jetStreams]) load.stop();
    this.leases.end();
  }
}
