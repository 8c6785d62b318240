/**
 * The checked load of a soak run. A round is a chaos run with one fault, and with clients and keys of its own. Its history
 * is checked and its keys are deleted when it ends, so neither the checker's memory nor the data grows with the run.
 */
import { rmSync } from 'node:fs';
import { pauseUnlessAborted, type Random, seededRandom, systemClock } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import type { WorkloadName } from '../../../../src/tools/checker/index.js';
import { type FaultKind, type FaultSpec, healAll } from '../../../../src/tools/faults/index.js';
import { type ChaosCluster, chaosBucket, watchedBucket } from '../../chaos/cluster.js';
import { type ChaosLimits, hangGuardMs, limitsOf, type SpeedMode } from '../../chaos/limits.js';
import { type FaultListener, Nemesis } from '../../chaos/nemesis.js';
import { waitUntilAllRespond } from '../../chaos/recovery.js';
import { ChaosRun } from '../../chaos/run.js';
import { sidesOf } from '../../chaos/sides.js';
import { failureLineOf } from '../../chaos/verdict.js';
import type { SoakRound } from './samples.js';
import { killedNode } from './verdict.js';

/** A clock jump would move the expiry of sessions, and the ballast of a full disk or buffer would distort the figures. */
const kinds: readonly FaultKind[] = [
  'kill',
  'pause',
  'isolate',
  'broker-restart',
  'bridge',
  'one-way',
  'flaky',
  'disk-slow',
];
const rates = { register: 1, counter: 0.3, retry: 0.1, list: 0.3, transfer: 0.3, watch: 0.5 };
/** The number of operations that must complete during a fault. With fewer, the fault proved nothing. */
const minOkOperations = 5;
/** Leaders return to their nodes for a while after the cluster serves again. */
const maxSettleMs = 15_000;

export type RoundsDeps = {
  readonly cluster: ChaosCluster;
  readonly admin: DirectClient;
  readonly seed: number;
  readonly speed: SpeedMode;
  readonly roundMs: number;
  readonly signal: AbortSignal;
  readonly log: (text: string) => void;
  readonly onProblem: (text: string) => void;
};

export class Rounds {
  private readonly random: Random;
  private readonly limits: ChaosLimits;
  private readonly nemesis: Nemesis;
  private readonly faultTimes: { readonly fromWallMs: number; toWallMs: number }[] = [];
  private current!: ChaosRun;
  private observedFault: FaultKind | null = null;

  constructor(private readonly deps: RoundsDeps) {
    const { cluster, admin, seed, speed, roundMs, signal } = deps;
    const { faultTarget } = cluster;
    this.random = seededRandom(seed);
    this.limits = limitsOf(speed);
    const maxHoldMs = Math.min(15_000, Math.round(roundMs / 4));
    this.nemesis = new Nemesis(
      {
        faultTarget,
        signal,
        random: seededRandom(this.random.nextU32()),
        onFaultStart: (spec, description) => this.trackFault(spec, description),
        withLoad: (_, work) => work(),
        waitUntilRecovered: async () =>
          (await waitUntilAllRespond(faultTarget.nodes, admin, this.limits, signal)) ??
          (await this.current.waitUntilServed(signal)),
      },
      {
        kinds,
        killedNode,
        holdMs: [Math.round(maxHoldMs / 2), maxHoldMs],
        pauseMs: [0, 0],
        observeTimeoutMs: this.limits.seenMs,
        readyTimeoutMs: hangGuardMs,
      },
    );
  }

  /** Whether this span of wall time overlaps a fault, or the recovery from one. */
  overlapsFault(startWallMs: number, elapsedMs: number): boolean {
    return this.faultTimes.some(
      ({ fromWallMs, toWallMs }) => startWallMs <= toWallMs && startWallMs + elapsedMs >= fromWallMs,
    );
  }

  /** Runs a round until `endMs` on the system clock. `directory` is kept only if the round fails. */
  async run(directory: string, endMs: number): Promise<Pick<SoakRound, 'fault' | 'checkedOperations'>> {
    const { cluster, roundMs, signal, onProblem } = this.deps;
    const run = this.createRun(directory);
    this.current = run;
    this.observedFault = null;
    await run.start();
    await pauseUnlessAborted(systemClock, roundMs / 6, signal);
    const times = { fromWallMs: Date.now(), toWallMs: Number.POSITIVE_INFINITY };
    this.faultTimes.push(times);
    await this.nemesis.step();
    await healAll(cluster.faultTarget);
    times.toWallMs = Date.now() + Math.min(maxSettleMs, roundMs / 12);
    await pauseUnlessAborted(systemClock, Math.max(0, endMs - systemClock.nowMs()), signal);
    await run.stop();
    const result = await run.finish();
    await cluster.closeApplications();
    if (result.passed) rmSync(directory, { recursive: true });
    else onProblem(`${failureLineOf(result, [])}; see ${directory}`);
    for (const bucket of [chaosBucket, watchedBucket]) await this.empty(bucket);
    const checkedOperations = result.workloads.reduce((sum, { operationsJudged }) => sum + operationsJudged, 0);
    return { fault: this.observedFault, checkedOperations };
  }

  private createRun(directory: string): ChaosRun {
    const { cluster, seed, speed } = this.deps;
    const { clientMs } = this.limits;
    return new ChaosRun({
      clock: systemClock,
      random: seededRandom(this.random.nextU32()),
      seed,
      speed,
      directory,
      hosts: cluster.faultTarget.nodes,
      connect: (host) => cluster.connect(host, clientMs),
      connectApplication: cluster.applicationConnector(clientMs),
      bucket: chaosBucket,
      watched: { name: watchedBucket, connect: (host) => cluster.connectForChanges(host, clientMs) },
      workloads: Object.keys(rates) as WorkloadName[],
      rates,
      minOk: () => minOkOperations,
    });
  }

  private trackFault(spec: FaultSpec, description: string): FaultListener {
    const { cluster, log, onProblem, signal } = this.deps;
    const sides = sidesOf(spec, cluster.faultTarget.nodes);
    const window = this.current.onFaultStart({ kind: spec.kind, description, sides });
    const onFailed = (reason: string): void => {
      window.end();
      onProblem(`${description}: ${reason}`);
    };
    return {
      onObserved: ({ evidence }) => {
        window.markObserved();
        this.observedFault = spec.kind;
        log(`${description}: ${evidence}`);
      },
      waitUntilExercised: async () => {
        const deadlineMs = systemClock.nowMs() + this.limits.recoveryMs;
        while (window.okOperations() < minOkOperations && systemClock.nowMs() < deadlineMs && !signal.aborted)
          await pauseUnlessAborted(systemClock, 100, signal);
      },
      onHealed: () => window.end(),
      onSkipped: onFailed,
      onFailed,
    };
  }

  private async empty(bucket: string): Promise<void> {
    const { admin } = this.deps;
    const keys: Buffer[] = [];
    for await (const { key } of admin.scan(bucket, { consistency: 'linearizable' })) keys.push(key);
    await Promise.all(keys.map((key) => admin.delete(bucket, key)));
  }
}
