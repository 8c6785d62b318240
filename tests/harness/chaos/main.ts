/**
 * `npm run chaos` starts a real cluster with clients beside every node, injects faults drawn from a seed, and checks
 * the history that the clients saw. It stops every process that it starts.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  isRingraftError,
  messageOf,
  pause,
  type Random,
  RingraftError,
  seededRandom,
  systemClock,
  systemRandom,
} from '../../../src/base/index.js';
import { ShardKeys, type WorkloadName } from '../../../src/tools/checker/index.js';
import { type FaultKind, type FaultSpec, healAll, type Injection } from '../../../src/tools/faults/index.js';
import { colorsFor, exitCodes } from '../../../src/tools/terminal/index.js';
import { writeBallast } from './ballast.js';
import { brokenBuildEnvironment } from './broken-builds.js';
import { ChaosCluster, chaosBucket, orderedBucket, watchedBucket, watchedBucketTtlMs } from './cluster.js';
import { type LeaderlessBucketName, LeaderlessRun } from './leaderless/index.js';
import { type ChaosLimits, hangGuardMs, limitsOf } from './limits.js';
import { type FaultListener, Nemesis, type NemesisOptions } from './nemesis.js';
import { type ChaosFlags, chaosUsage, parseChaosFlags } from './options.js';
import { HistoryRecorder } from './recorder.js';
import { waitUntilAllRespond } from './recovery.js';
import { formatSummary } from './report.js';
import { ChaosRun, defaultRates, type FaultWindow } from './run.js';
import { sidesOf } from './sides.js';
import type { ChaosResult } from './verdict.js';
import { failureLine, failureLineOf } from './verdict.js';

const pollMs = 50;
/** The minimum number of operations that must complete during a fault. With fewer, the fault proved nothing. */
const minOkOperations = 20;
/** Locks are acquired so rarely that, as the only workload, they often complete no operation during a fault. */
const minOkOf = (workloads: readonly WorkloadName[]): number =>
  workloads.every((name) => name === 'lock') ? 0 : minOkOperations;

/** Operations per second, per client and leaderless bucket. */
const leaderlessRate = 8;
/** The time that a fault needs besides its hold time: to be observed, to be healed, and for the recovery. */
const faultOverheadMs = 2500;

const log = (text: string): void => {
  process.stderr.write(`${text}\n`);
};

/** Chooses the durations so that every fault kind gets a turn within the run. */
function nemesisOptionsOf({ seconds, faultKinds, speed }: ChaosFlags): NemesisOptions {
  const msPerKind = (1000 * seconds) / faultKinds.length;
  const maxHoldMs = Math.round(Math.min(10_000, Math.max(1500, msPerKind - faultOverheadMs)));
  return {
    kinds: faultKinds,
    holdMs: [Math.round(maxHoldMs / 2), maxHoldMs],
    pauseMs: [200, Math.min(2000, Math.max(300, maxHoldMs / 4))],
    observeTimeoutMs: limitsOf(speed).seenMs,
    readyTimeoutMs: speed === 'report' ? hangGuardMs : 0,
  };
}

type SessionResult = {
  readonly result: ChaosResult;
  readonly problems: readonly string[];
  /** The fault kinds that this machine cannot inject. */
  readonly skipped: readonly FaultKind[];
};

/** One run, from starting the cluster to the verdict. */
class ChaosSession {
  private readonly problems: string[] = [];
  private cluster: ChaosCluster | undefined;
  private leaderlessRun: LeaderlessRun | undefined;
  private readonly reportedExits = new Set<string>();
  /** The fault kinds that this machine cannot inject. */
  private readonly skipped = new Set<FaultKind>();
  private readonly startedMs = systemClock.nowMs();
  private readonly limits: ChaosLimits;

  constructor(
    private readonly flags: ChaosFlags,
    private readonly directory: string,
    private readonly signal: AbortSignal,
  ) {
    this.limits = limitsOf(flags.speed);
  }

  async run(): Promise<SessionResult> {
    const { seed, nodes, broken } = this.flags;
    this.log(`seed ${seed}; ${nodes} nodes, each with a nats-server; ${this.directory}`);
    if (broken !== undefined) Object.assign(process.env, brokenBuildEnvironment(broken));
    const cluster = await ChaosCluster.start({
      ...this.flags,
      directory: this.directory,
      hasJetStream: this.flags.workloads.includes('jetstream'),
      hasRealDisks: this.flags.faultKinds.includes('disk-full'),
    });
    this.cluster = cluster;
    try {
      const result = await this.runWorkloads(cluster);
      return { result, problems: this.problems, skipped: [...this.skipped] };
    } finally {
      await cluster.stop();
    }
  }

  /** Stops the cluster without the final read-back. */
  async abort(): Promise<void> {
    await this.cluster?.stop();
  }

  private async runWorkloads(cluster: ChaosCluster): Promise<ChaosResult> {
    const { seed, workloads, leaderlessBuckets: names, probeRate, speed } = this.flags;
    const random = seededRandom(seed);
    const run = new ChaosRun({
      clock: systemClock,
      random,
      seed,
      directory: this.directory,
      hosts: cluster.faultTarget.nodes,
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
      hasTransferBuckets: true,
      startContender: cluster.contenderStarter(this.limits.lockClientMs),
      speed,
      workloads,
      rates: { probe: { ...defaultRates.probe, writesPerSecond: probeRate } },
      minOk: () => minOkOf(workloads),
      onViolation: ({ workload, description }) => this.log(`VIOLATION ${workload}: ${description}`),
    });
    await run.start();
    const unservedReason = await run.waitUntilServed();
    if (unservedReason !== undefined)
      throw new RingraftError('UNREACHABLE', `the cluster does not serve: ${unservedReason}`);
    const faultRandom = seededRandom(random.nextU32());
    const recorder = new HistoryRecorder(join(this.directory, 'leaderless.ndjson'));
    if (names.length > 0) this.leaderlessRun = await this.startLeaderless(cluster, names, random, recorder);
    this.log('clients work');
    await this.injectFaults(cluster, run, faultRandom);
    this.log('faults are over; clients stop');
    await healAll(cluster.faultTarget);
    if (speed === 'report') await this.waitUntil(() => workloads.every((name) => run.responseCountOf(name) > 0));
    await run.stop();
    await this.leaderlessRun?.stop();
    this.reportExits(cluster);
    this.log('everything is read back');
    const leaderless = await this.leaderlessRun?.finish();
    await recorder.close();
    return run.finish(leaderless);
  }

  private async startLeaderless(
    cluster: ChaosCluster,
    names: readonly LeaderlessBucketName[],
    random: Random,
    recorder: HistoryRecorder,
  ): Promise<LeaderlessRun> {
    const client = await cluster.connect(undefined, this.limits.clientMs);
    const { map } = await client.map();
    await client.close();
    const leaderlessRun = new LeaderlessRun({
      clock: systemClock,
      limits: this.limits,
      newRandom: () => seededRandom(random.nextU32()),
      names,
      hosts: cluster.faultTarget.nodes,
      shards: new ShardKeys(map, `m${this.flags.seed.toString(36)}`),
      perSecond: leaderlessRate,
      connect: (host, node) => cluster.connect(host, this.limits.clientMs, node),
      connectApplication: cluster.applicationConnector(this.limits.clientMs),
      record: (line) => recorder.writeLine(line),
      onViolation: (workload, what) => this.log(`VIOLATION ${workload}: ${what}`),
    });
    await leaderlessRun.start();
    return leaderlessRun;
  }

  private async injectFaults(
    cluster: ChaosCluster,
    run: ChaosRun,
    random: ReturnType<typeof seededRandom>,
  ): Promise<void> {
    const { signal } = this;
    const ballastClient = await cluster.connect(undefined, this.limits.clientMs);
    const nemesis = new Nemesis(
      {
        faultTarget: cluster.faultTarget,
        random,
        signal,
        onFaultStart: (spec, description) => this.trackFault(run, cluster, spec, description),
        // Buffers and disks fill up only under heavy writes.
        withLoad: async (spec, runWorkloads) => {
          const ballastController = new AbortController();
          const writing =
            spec.kind === 'slow-consumer' || spec.kind === 'disk-full'
              ? writeBallast(
                  ballastClient,
                  chaosBucket,
                  await run.keysFollowedBy(spec.node),
                  systemClock,
                  ballastController.signal,
                )
              : undefined;
          try {
            return await runWorkloads();
          } finally {
            ballastController.abort();
            await writing;
          }
        },
        waitUntilRecovered: async () => {
          const startedMs = systemClock.nowMs();
          const { nodes } = cluster.faultTarget;
          const reason =
            (await waitUntilAllRespond(nodes, ballastClient, this.limits, signal)) ??
            (await run.waitUntilServed(signal));
          run.recordWait('recoveryMs', systemClock.nowMs() - startedMs);
          return reason;
        },
      },
      nemesisOptionsOf(this.flags),
    );
    const endMs = systemClock.nowMs() + 1000 * this.flags.seconds;
    // With `--speed report`, even a slow machine runs every fault kind.
    const minSteps = this.flags.speed === 'report' ? this.flags.faultKinds.length : 0;
    for (let steps = 0; !signal.aborted && (steps < minSteps || systemClock.nowMs() < endMs); steps++) {
      await nemesis.step();
      this.reportExits(cluster);
    }
    await ballastClient.close();
  }

  /** Reports unexpected exits. Every process that a fault stopped has been restarted by now. */
  private reportExits(cluster: ChaosCluster): void {
    for (const endpoint of cluster.exitedProcesses()) {
      if (this.reportedExits.has(endpoint)) continue;
      this.reportedExits.add(endpoint);
      this.reportProblem(`${endpoint} has ended by itself; its log says why`);
    }
  }

  private trackFault(run: ChaosRun, cluster: ChaosCluster, spec: FaultSpec, description: string): FaultListener {
    const sides = sidesOf(spec, cluster.faultTarget.nodes);
    const window = run.onFaultStart({ kind: spec.kind, description, sides });
    const onLeaderlessObserved = this.leaderlessRun?.onFaultStart();
    const onReconnected =
      spec.kind === 'broker-restart' ? this.leaderlessRun?.onHostDisconnected(spec.node) : undefined;
    const startedMs = systemClock.nowMs();
    const elapsedText = (): string => ((systemClock.nowMs() - startedMs) / 1000).toFixed(1);
    return {
      onObserved: ({ evidence }: Injection) => {
        window.markObserved();
        run.recordWait('seenMs', systemClock.nowMs() - startedMs);
        onLeaderlessObserved?.();
        this.log(`${description}: ${evidence} (${elapsedText()} s)`);
      },
      waitUntilExercised: () => this.waitUntilExercised(window, description),
      onHealed: () => {
        window.end();
        onReconnected?.();
        const { ok, failed, unknown } = run.progress();
        this.log(`  healed after ${elapsedText()} s; so far ${ok} ok, ${failed} failed, ${unknown} unknown`);
      },
      onSkipped: (reason) => {
        window.discard();
        onLeaderlessObserved?.();
        onReconnected?.();
        this.skipped.add(spec.kind);
        this.log(`SKIPPED ${description}: ${reason}`);
      },
      onFailed: (reason) => {
        window.end();
        onLeaderlessObserved?.();
        onReconnected?.();
        this.reportProblem(`${description}: ${reason}`);
      },
    };
  }

  /**
   * With `--speed report`, a fault lasts until enough operations have completed and the leaderless buckets have served
   * every host.
   */
  private async waitUntilExercised(window: FaultWindow, description: string): Promise<void> {
    const { speed, workloads } = this.flags;
    if (speed === 'enforce') return;
    const [unservedReason] = await Promise.all([
      this.leaderlessRun?.waitUntilServed(this.signal),
      this.waitUntil(() => window.okOperations() >= minOkOf(workloads)),
    ]);
    if (unservedReason !== undefined) this.reportProblem(`${description}: ${unservedReason}`);
  }

  /** Waits for the condition, at most `hangGuardMs`. After a timeout, the run's result shows what is missing. */
  private async waitUntil(condition: () => boolean): Promise<void> {
    const deadlineMs = systemClock.nowMs() + hangGuardMs;
    while (!condition() && !this.signal.aborted && systemClock.nowMs() < deadlineMs) await pause(systemClock, pollMs);
  }

  private reportProblem(text: string): void {
    this.problems.push(text);
    this.log(`PROBLEM ${text}`);
  }

  private log(text: string): void {
    log(`${((systemClock.nowMs() - this.startedMs) / 1000).toFixed(1).padStart(7)} s  ${text}`);
  }
}

async function main(): Promise<number> {
  const flags = parseChaosFlags(process.argv.slice(2), () => systemRandom.nextU32());
  if (flags === undefined) {
    process.stdout.write(chaosUsage);
    return exitCodes.ok;
  }
  const abortController = new AbortController();
  const directory = flags.directory ?? mkdtempSync(join(tmpdir(), 'ringraft-chaos-'));
  const session = new ChaosSession(flags, directory, abortController.signal);
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(name, () => {
      // The first signal ends the faults, and the history is still checked. The second aborts the run.
      if (abortController.signal.aborted) void session.abort().finally(() => process.exit(exitCodes.interrupted));
      abortController.abort();
    });
  }
  // An exception in a workload does not reject `run`. The cluster must still be stopped.
  const crashed = new Promise<never>((_, reject) => process.on('uncaughtException', reject));
  const sessionResult = await Promise.race([crashed, session.run()]).catch(async (error: unknown) => {
    abortController.abort();
    await session.abort().catch(() => {});
    throw error;
  });
  const { problems, skipped } = sessionResult;
  const passed = sessionResult.result.passed && problems.length === 0;
  const result = { ...sessionResult.result, passed };
  const neverDrawn = flags.faultKinds.filter((kind) => result.faults[kind] === undefined && !skipped.includes(kind));
  const report = { ...result, problems, skipped, neverDrawn };
  process.stdout.write(
    flags.json ? `${JSON.stringify(report)}\n` : formatSummary(result, colorsFor(process.stdout, process.env)),
  );
  for (const problem of problems) log(`PROBLEM ${problem}`);
  if (skipped.length > 0) log(`not possible on this machine: ${skipped.join(', ')}`);
  if (neverDrawn.length > 0) log(`too short for: ${neverDrawn.join(', ')}`);
  const isKept = flags.keep || flags.directory !== undefined || !passed;
  if (isKept) log(`history, logs and pictures are in ${directory}`);
  if (!flags.keep && passed) rmSync(join(directory, 'cluster'), { recursive: true, force: true });
  if (!isKept) rmSync(directory, { recursive: true, force: true });
  const lastLine = failureLineOf(result, problems);
  if (lastLine !== undefined) log(lastLine);
  if (abortController.signal.aborted) return exitCodes.interrupted;
  return passed ? exitCodes.ok : exitCodes.error;
}

function fail(error: unknown): never {
  const reason = isRingraftError(error) ? `${(error as RingraftError).code}: ${messageOf(error)}` : messageOf(error);
  const isUsageError = isRingraftError(error, 'BAD_REQUEST');
  log(isRingraftError(error) ? reason : String((error as Error).stack));
  log(isUsageError ? 'npm run chaos -- --help shows how it is used' : failureLine(reason));
  process.exit(isUsageError ? exitCodes.usage : exitCodes.error);
}

main().then((code) => process.exit(code), fail);
