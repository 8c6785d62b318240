/**
 * `npm run chaos` starts a real cluster with clients beside every node, injects faults drawn from a seed, and checks
 * the history that the clients saw. It stops every process that it starts.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import {
  isRingraftError,
  messageOf,
  packageRoot,
  pause,
  type Random,
  RingraftError,
  seededRandom,
  systemClock,
  systemRandom,
} from '../../../src/base/index.js';
import type { RingraftClient } from '../../../src/client/core/index.js';
import { type FaultKind, type FaultSpec, healAll, type Injection } from '../../../src/tools/faults/index.js';
import { colorsFor, exitCodes } from '../../../src/tools/terminal/index.js';
import { writeBallast } from './ballast.js';
import { ChaosCluster, chaosBucket, orderedBucket, watchedBucket, watchedBucketTtlMs } from './cluster.js';
import { hangGuardMs, type Limits, limitsOf } from './limits.js';
import { type MergingName, MergingRun } from './merging/index.js';
import { type FaultWatch, Nemesis, type NemesisOptions } from './nemesis.js';
import type { WorkloadName } from './operation.js';
import { type ChaosFlags, chaosUsage, parseChaosFlags } from './options.js';
import { Recorder } from './recorder.js';
import { summaryOf } from './report.js';
import type { ChaosResult } from './result.js';
import { ChaosRun, defaultRates, type FaultWindow } from './run.js';
import { Shards } from './shards.js';
import { sidesOf } from './sides.js';
import { failureLine, lastLineOf } from './verdict.js';

const pollMs = 50;
/** The minimum number of operations that must complete during a fault. With fewer, the fault proved nothing. */
const minOk = 20;
/** Locks are acquired so rarely that, as the only workload, they often complete no operation during a fault. */
const minOkOf = (workloads: readonly WorkloadName[]): number =>
  workloads.every((name) => name === 'lock') ? 0 : minOk;

/** Operations per second, per client and leaderless bucket. */
const mergingRate = 8;
/** The time that a fault needs besides its hold time: to be observed, to be healed, and for the recovery. */
const aroundMs = 2500;

const say = (text: string): void => {
  process.stderr.write(`${text}\n`);
};

/** Chooses the durations so that every fault kind gets a turn within the run. */
function timesOf({ seconds, kinds, speed }: ChaosFlags): NemesisOptions {
  const turnMs = (1000 * seconds) / kinds.length;
  const most = Math.round(Math.min(10_000, Math.max(1500, turnMs - aroundMs)));
  return {
    kinds,
    holdMs: [Math.round(most / 2), most],
    restMs: [200, Math.min(2000, Math.max(300, most / 4))],
    seenMs: limitsOf(speed).seenMs,
    readyMs: speed === 'report' ? hangGuardMs : 0,
  };
}

type Verdict = {
  readonly result: ChaosResult;
  readonly problems: readonly string[];
  /** The fault kinds that this machine cannot inject. */
  readonly skipped: readonly FaultKind[];
};

/** One run, from starting the cluster to the verdict. */
class Session {
  private readonly problems: string[] = [];
  private cluster: ChaosCluster | undefined;
  private merging: MergingRun | undefined;
  private readonly ended = new Set<string>();
  /** The fault kinds that this machine cannot inject. */
  private readonly skipped = new Set<FaultKind>();
  private readonly startedMs = systemClock.nowMs();
  private readonly limits: Limits;

  constructor(
    private readonly flags: ChaosFlags,
    private readonly directory: string,
    private readonly signal: AbortSignal,
  ) {
    this.limits = limitsOf(flags.speed);
  }

  async run(): Promise<Verdict> {
    const { seed, nodes, broken } = this.flags;
    this.say(`seed ${seed}; ${nodes} nodes, each with a nats-server; ${this.directory}`);
    if (broken !== undefined) breakBuild(broken);
    const cluster = await ChaosCluster.start({
      ...this.flags,
      directory: this.directory,
      hasJetStream: this.flags.workloads.includes('jetstream'),
      hasRealDisks: this.flags.kinds.includes('disk-full'),
    });
    this.cluster = cluster;
    try {
      const result = await this.work(cluster);
      return { result, problems: this.problems, skipped: [...this.skipped] };
    } finally {
      await cluster.stop();
    }
  }

  /** Stops the cluster without the final read-back. */
  async end(): Promise<void> {
    await this.cluster?.stop();
  }

  private async work(cluster: ChaosCluster): Promise<ChaosResult> {
    const { seed, workloads, merging: names, probeRate, speed } = this.flags;
    const random = seededRandom(seed);
    const run = new ChaosRun({
      clock: systemClock,
      random,
      seed,
      directory: this.directory,
      hosts: cluster.ground.nodes,
      connect: (host) => cluster.connect(host, this.limits.clientMs),
      connectApplication: cluster.applicationConnector(this.limits.clientMs),
      bucket: chaosBucket,
      watched: {
        name: watchedBucket,
        ttlMs: this.flags.hasBucketLimits ? watchedBucketTtlMs : undefined,
        connect: (host) => cluster.connectForChanges(host, this.limits.clientMs),
      },
      jetStream: {
        name: orderedBucket,
        connect: (host) => cluster.connectForJetStream(host, this.limits.clientMs),
        connectForChanges: (host) => cluster.connectForChanges(host, this.limits.clientMs),
      },
      contend: cluster.contend(this.limits.lockClientMs),
      speed,
      workloads,
      rates: { probe: { ...defaultRates.probe, writesPerSecond: probeRate } },
      minOk: () => minOkOf(workloads),
      onViolation: ({ workload, what }) => this.say(`VIOLATION ${workload}: ${what}`),
    });
    await run.start();
    const unserved = await run.untilServed();
    if (unserved !== undefined) throw new RingraftError('UNREACHABLE', `the cluster does not serve: ${unserved}`);
    const forFaults = seededRandom(random.nextU32());
    const recorder = new Recorder(join(this.directory, 'leaderless.ndjson'));
    if (names.length > 0) this.merging = await this.startMerging(cluster, names, random, recorder);
    this.say('clients work');
    await this.harm(cluster, run, forFaults);
    this.say('faults are over; clients stop');
    await healAll(cluster.ground);
    if (speed === 'report') await this.until(() => workloads.every((name) => run.answersOf(name) > 0));
    await run.stop();
    await this.merging?.stop();
    this.reportEnded(cluster);
    this.say('everything is read back');
    const leaderless = await this.merging?.finish();
    await recorder.close();
    return run.finish(leaderless);
  }

  private async startMerging(
    cluster: ChaosCluster,
    names: readonly MergingName[],
    random: Random,
    recorder: Recorder,
  ): Promise<MergingRun> {
    const client = await cluster.connect(undefined, this.limits.clientMs);
    const { map } = await client.map();
    await client.close();
    const merging = new MergingRun({
      clock: systemClock,
      limits: this.limits,
      newRandom: () => seededRandom(random.nextU32()),
      names,
      hosts: cluster.ground.nodes,
      shards: new Shards(map, `m${this.flags.seed.toString(36)}`),
      perSecond: mergingRate,
      connect: (host, node) => cluster.connect(host, this.limits.clientMs, node),
      connectApplication: cluster.applicationConnector(this.limits.clientMs),
      record: (line) => recorder.line(line),
      onViolation: (workload, what) => this.say(`VIOLATION ${workload}: ${what}`),
    });
    await merging.start();
    return merging;
  }

  private async harm(cluster: ChaosCluster, run: ChaosRun, random: ReturnType<typeof seededRandom>): Promise<void> {
    const { signal } = this;
    const ballast = await cluster.connect(undefined, this.limits.clientMs);
    const nemesis = new Nemesis(
      {
        ground: cluster.ground,
        random,
        signal,
        begins: (spec, description) => this.watch(run, cluster, spec, description),
        // Buffers and disks fill up only under heavy writes.
        underLoad: async (spec, work) => {
          const done = new AbortController();
          const writing =
            spec.kind === 'slow-consumer' || spec.kind === 'disk-full'
              ? writeBallast(ballast, chaosBucket, await run.keysFollowedBy(spec.node), systemClock, done.signal)
              : undefined;
          try {
            return await work();
          } finally {
            done.abort();
            await writing;
          }
        },
        untilRecovered: async () => {
          const beganMs = systemClock.nowMs();
          const { nodes } = cluster.ground;
          const reason = (await untilAllAnswer(nodes, ballast, this.limits, signal)) ?? (await run.untilServed(signal));
          run.waited('recoveryMs', systemClock.nowMs() - beganMs);
          return reason;
        },
      },
      timesOf(this.flags),
    );
    const endMs = systemClock.nowMs() + 1000 * this.flags.seconds;
    // With `--speed report`, even a slow machine runs every fault kind.
    const minSteps = this.flags.speed === 'report' ? this.flags.kinds.length : 0;
    for (let steps = 0; !signal.aborted && (steps < minSteps || systemClock.nowMs() < endMs); steps++) {
      await nemesis.step();
      this.reportEnded(cluster);
    }
    await ballast.close();
  }

  /** Reports unexpected exits. Every process that a fault stopped has been restarted by now. */
  private reportEnded(cluster: ChaosCluster): void {
    for (const endpoint of cluster.ended()) {
      if (this.ended.has(endpoint)) continue;
      this.ended.add(endpoint);
      this.problem(`${endpoint} has ended by itself; its log says why`);
    }
  }

  private watch(run: ChaosRun, cluster: ChaosCluster, spec: FaultSpec, description: string): FaultWatch {
    const sides = sidesOf(spec, cluster.ground.nodes);
    const window = run.faultBegins({ kind: spec.kind, description, sides });
    const showsToMerging = this.merging?.faultBegins();
    const reconnects = spec.kind === 'broker-restart' ? this.merging?.hostCutOff(spec.node) : undefined;
    const beganMs = systemClock.nowMs();
    const seconds = (): string => ((systemClock.nowMs() - beganMs) / 1000).toFixed(1);
    return {
      seen: ({ evidence }: Injection) => {
        window.seen();
        run.waited('seenMs', systemClock.nowMs() - beganMs);
        showsToMerging?.();
        this.say(`${description}: ${evidence} (${seconds()} s)`);
      },
      untilExercised: () => this.untilExercised(window, description),
      healed: () => {
        window.ends();
        reconnects?.();
        const { ok, failed, unknown } = run.progress();
        this.say(`  healed after ${seconds()} s; so far ${ok} ok, ${failed} failed, ${unknown} unknown`);
      },
      skipped: (reason) => {
        window.drop();
        showsToMerging?.();
        reconnects?.();
        this.skipped.add(spec.kind);
        this.say(`SKIPPED ${description}: ${reason}`);
      },
      failed: (reason) => {
        window.ends();
        showsToMerging?.();
        reconnects?.();
        this.problem(`${description}: ${reason}`);
      },
    };
  }

  /**
   * With `--speed report`, a fault lasts until enough operations have completed and the leaderless buckets have served
   * every host.
   */
  private async untilExercised(window: FaultWindow, description: string): Promise<void> {
    const { speed, workloads } = this.flags;
    if (speed === 'enforce') return;
    const [unserved] = await Promise.all([
      this.merging?.untilServed(this.signal),
      this.until(() => window.okOperations() >= minOkOf(workloads)),
    ]);
    if (unserved !== undefined) this.problem(`${description}: ${unserved}`);
  }

  /** Waits for the condition, at most `hangGuardMs`. After a timeout, the run's result shows what is missing. */
  private async until(isSo: () => boolean): Promise<void> {
    const deadlineMs = systemClock.nowMs() + hangGuardMs;
    while (!isSo() && !this.signal.aborted && systemClock.nowMs() < deadlineMs) await pause(systemClock, pollMs);
  }

  private problem(text: string): void {
    this.problems.push(text);
    this.say(`PROBLEM ${text}`);
  }

  private say(text: string): void {
    say(`${((systemClock.nowMs() - this.startedMs) / 1000).toFixed(1).padStart(7)} s  ${text}`);
  }
}

/**
 * Waits until every node responds, because a restarted node must be up before the next fault. Returns the reason on a
 * timeout.
 */
async function untilAllAnswer(
  nodes: readonly string[],
  client: RingraftClient,
  { recoveryMs, attemptMs }: Limits,
  signal: AbortSignal,
): Promise<string | undefined> {
  const deadlineMs = systemClock.nowMs() + recoveryMs;
  let left = nodes;
  while (left.length > 0 && !signal.aborted) {
    if (systemClock.nowMs() > deadlineMs) return `${left.join(', ')} do not answer`;
    const asked = await Promise.allSettled(left.map((node) => client.nodeStatus(node, attemptMs)));
    left = left.filter((_, at) => asked[at]?.status === 'rejected');
    if (left.length > 0) await pause(systemClock, pollMs);
  }
  return undefined;
}

/** Makes every kvd that starts from now on load the named defect. */
function breakBuild(name: string): void {
  const loaded = pathToFileURL(join(packageRoot(), 'dist', 'tests', 'chaos', 'broken.js')).href;
  process.env.NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ''} --import=${loaded}`.trim();
  process.env.KV_BROKEN = name;
  // Runs the unbundled kvd, because the classes inside the bundle cannot be patched.
  process.env.RINGRAFT_KVD = join(packageRoot(), 'dist', 'src', 'node', 'main.js');
}

async function main(): Promise<number> {
  const flags = parseChaosFlags(process.argv.slice(2), () => systemRandom.nextU32());
  if (flags === undefined) {
    process.stdout.write(chaosUsage);
    return exitCodes.ok;
  }
  const stopping = new AbortController();
  const directory = flags.directory ?? mkdtempSync(join(tmpdir(), 'ringraft-chaos-'));
  const session = new Session(flags, directory, stopping.signal);
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(name, () => {
      // The first signal ends the faults, and the history is still checked. The second aborts the run.
      if (stopping.signal.aborted) void session.end().finally(() => process.exit(exitCodes.interrupted));
      stopping.abort();
    });
  }
  // An exception in a workload does not reject `run`. The cluster must still be stopped.
  const crashed = new Promise<never>((_, reject) => process.on('uncaughtException', reject));
  const verdict = await Promise.race([crashed, session.run()]).catch(async (error: unknown) => {
    stopping.abort();
    await session.end().catch(() => {});
    throw error;
  });
  const { problems, skipped } = verdict;
  const passed = verdict.result.passed && problems.length === 0;
  const result = { ...verdict.result, passed };
  const neverDrawn = flags.kinds.filter((kind) => result.faults[kind] === undefined && !skipped.includes(kind));
  const closing = { ...result, problems, skipped, neverDrawn };
  process.stdout.write(
    flags.json ? `${JSON.stringify(closing)}\n` : summaryOf(result, colorsFor(process.stdout, process.env)),
  );
  for (const problem of problems) say(`PROBLEM ${problem}`);
  if (skipped.length > 0) say(`not possible on this machine: ${skipped.join(', ')}`);
  if (neverDrawn.length > 0) say(`too short for: ${neverDrawn.join(', ')}`);
  const isKept = flags.keep || flags.directory !== undefined || !passed;
  if (isKept) say(`history, logs and pictures are in ${directory}`);
  if (!flags.keep && passed) rmSync(join(directory, 'cluster'), { recursive: true, force: true });
  if (!isKept) rmSync(directory, { recursive: true, force: true });
  const lastLine = lastLineOf(result, problems);
  if (lastLine !== undefined) say(lastLine);
  if (stopping.signal.aborted) return exitCodes.interrupted;
  return passed ? exitCodes.ok : exitCodes.error;
}

function fail(error: unknown): never {
  const why = isRingraftError(error) ? `${(error as RingraftError).code}: ${messageOf(error)}` : messageOf(error);
  const isUsage = isRingraftError(error, 'BAD_REQUEST');
  say(isRingraftError(error) ? why : String((error as Error).stack));
  say(isUsage ? 'npm run chaos -- --help shows how it is used' : failureLine(why));
  process.exit(isUsage ? exitCodes.usage : exitCodes.error);
}

main().then((code) => process.exit(code), fail);
