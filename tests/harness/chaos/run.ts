/**
 * One chaos run: the clients on every host, their workloads, the history and the result. The fault injector reports
 * when each fault begins and ends, and the run knows nothing else about faults.
 *
 * Call order: `start`, faults, heal, `stop`, `finish`.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { assert, type Clock, pause, type Random, seededRandom } from '../../../src/base/index.js';
import type { ChangesConnection } from '../../../src/client/connection/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { initHash } from '../../../src/protocol/ring/index.js';
import type { ClusterMap } from '../../../src/protocol/wire/index.js';
import {
  Caller,
  type CheckedWorkload,
  CounterPlan,
  type HistoryViolation,
  isAnswered,
  type RecordedOperation,
  RegisterPlan,
  RotatingWorkload,
  runTimestampMs,
  SetPlan,
  ShardKeys,
  TransferWorkload,
  type WorkloadName,
  workloadNames,
} from '../../../src/tools/checker/index.js';
import { AvailabilityTracker, type FaultInfo } from './availability.js';
import { type JetStreamBucket, JetStreamWorkload } from './jetstream/index.js';
import type { LeaderlessRunResult } from './leaderless/index.js';
import type { ChaosContext } from './limits.js';
import { type ChaosLimits, limitsOf, type SpeedMode, type WaitName } from './limits.js';
import { HistoryRecorder } from './recorder.js';
import { formatSummary, resultOf } from './report.js';
import type { ChaosResult } from './verdict.js';
import { ViolationCollector } from './violation-collector.js';
import { type WatchedBucket, WatchWorkload } from './watching/index.js';
import {
  BankPlan,
  CallOrderPlan,
  ListPlan,
  LockWorkload,
  type ProbeRates,
  ProbeWorkload,
  RetryPlan,
  SessionPlan,
  type StartContender,
  TransferBurstWorkload,
} from './workloads/index.js';

/**
 * Rounds per second, per worker (one worker per client). A `bank` round has two operations, a `retry` round three to
 * six, and an `order` round two to eight.
 */
export type WorkloadRates = Readonly<Record<Exclude<WorkloadName, 'probe'>, number>> & { readonly probe: ProbeRates };

export const defaultRates: WorkloadRates = {
  register: 30,
  counter: 8,
  retry: 3,
  set: 8,
  bank: 6,
  list: 8,
  order: 3,
  session: 15,
  transfer: 4,
  lock: 1,
  watch: 2,
  jetstream: 3,
  probe: { writesPerSecond: 3, readsPerSecond: 4 },
};

export type ChaosOptions = {
  readonly clock: Clock;
  readonly random: Random;
  /** The seed of `random`, for the result. */
  readonly seed: number;
  /**
   * Created if missing. Receives history.ndjson, result.json, summary.txt and, if there are violations, violations/.
   */
  readonly directory: string;
  readonly hosts: readonly string[];
  /** Connects a client to that host's broker only. The run closes it. */
  readonly connect: (host: string) => Promise<DirectClient>;
  /** If set, the workloads use these clients of the NATS API, and `connect` serves only to read the map. */
  readonly connectApplication?: ((host: string) => Promise<KeyClient>) | undefined;
  readonly clientsPerHost?: number;
  readonly bucket?: string;
  /** Required only by the `watch` workload. */
  readonly watched?: WatchedBucket;
  /** Required only by the `lock` workload. */
  readonly startContender?: StartContender;
  /** Required only by the `jetstream` workload. */
  readonly jetStream?: JetStreamBucket;
  /** Whether the cluster has the `transferBuckets`. The `transfer` workload then sends bursts too. */
  readonly hasTransferBuckets?: boolean;
  /** The default is all of them, but `jetstream` only if `jetStream` is given. */
  readonly workloads?: readonly WorkloadName[];
  readonly rates?: Partial<WorkloadRates>;
  /** The timeout of one operation. */
  readonly timeoutMs?: number;
  readonly probeTimeoutMs?: number;
  readonly speed?: SpeedMode;
  /**
   * The minimum number of operations that must complete during a fault of this kind. With fewer, the fault proved
   * nothing.
   */
  readonly minOk?: (kind: string) => number;
  readonly onViolation?: (violation: HistoryViolation) => void;
};

/** An active fault. */
export type FaultWindow = {
  markObserved(): void;
  /** The number of operations called during the fault that have had a definite response so far. */
  okOperations(): number;
  end(): void;
  /** Discards the window, because the fault was never injected. */
  discard(): void;
};

export type ChaosProgress = {
  readonly elapsedMs: number;
  readonly ok: number;
  readonly failed: number;
  readonly unknown: number;
  readonly violations: number;
  readonly faults: number;
};

const servedPauseMs = 20;
const defaults = { bucket: 'default', clientsPerHost: 1, timeoutMs: 1000, probeTimeoutMs: 500 };

/** The state that `start` creates. */
type RunState = {
  readonly startedMs: number;
  readonly admin: DirectClient;
  readonly callers: readonly Caller[];
  readonly workloads: readonly CheckedWorkload[];
  readonly watches: WatchWorkload | undefined;
  readonly locks: LockWorkload | undefined;
  readonly jetStream: JetStreamWorkload | undefined;
  readonly availability: AvailabilityTracker;
  readonly shards: ShardKeys;
};

export class ChaosRun {
  private readonly recorder: HistoryRecorder;
  private readonly violations: ViolationCollector;
  private readonly options: ChaosOptions & typeof defaults;
  private readonly openFaults = new Set<FaultWindow>();
  private readonly speed: SpeedMode;
  private readonly limits: ChaosLimits;
  private readonly waitedMs: Partial<Record<WaitName, number>> = {};
  private readonly responseCounts = new Map<WorkloadName, number>();
  private runState: RunState | undefined;
  private stoppedMs: number | undefined;

  constructor(options: ChaosOptions) {
    this.options = { ...defaults, ...options };
    this.speed = options.speed ?? 'enforce';
    this.limits = limitsOf(this.speed);
    mkdirSync(options.directory, { recursive: true });
    this.recorder = new HistoryRecorder(join(options.directory, 'history.ndjson'));
    this.violations = new ViolationCollector((violation) => {
      this.recorder.recordViolation(violation);
      options.onViolation?.(violation);
    });
  }

  /** Connects to every host and starts the workloads. */
  async start(): Promise<void> {
    assert(this.runState === undefined, 'a run starts once');
    await initHash();
    const { clock, hosts, connect, connectApplication, clientsPerHost, bucket, seed } = this.options;
    const clientSlots = hosts.flatMap((host) =>
      Array.from({ length: clientsPerHost }, (_, index) => ({ host, index })),
    );
    const clients = await Promise.all(clientSlots.map(({ host }) => (connectApplication ?? connect)(host)));
    const admin = await connect(hosts[0] as string);
    const runName = `${clock.wallMs().toString(36)}${(seed >>> 0).toString(36)}`;
    const { map } = await admin.map();
    const shards = new ShardKeys(map, runName);
    const startedMs = clock.nowMs();
    const availability = new AvailabilityTracker(shards.ids, hosts);
    const record = (operation: RecordedOperation): void => {
      this.recorder.recordOperation(operation);
      availability.add(operation);
      if (isAnswered(operation))
        this.responseCounts.set(operation.workload, this.responseCountOf(operation.workload) + 1);
    };
    const report = (violation: HistoryViolation): void => this.violations.add(violation);
    const usesApi = connectApplication !== undefined;
    const deps = { clock, bucket, usesApi, startedMs, shardOf: (key: string) => shards.shardOf(key), record, report };
    const callers = clients.map((client, index) => {
      const slot = clientSlots[index] as (typeof clientSlots)[number];
      const name = clientsPerHost === 1 ? slot.host : `${slot.host}-${String.fromCharCode(97 + slot.index)}`;
      return new Caller(name, slot.host, client, deps);
    });
    const context = this.createContext(callers, shards, runName, report);
    const watches = await this.createWatchWorkload(context, startedMs);
    const locks = this.createLockWorkload(context, startedMs, record);
    const jetStream = await this.createJetStreamWorkload(context, map, startedMs, record);
    const hasBursts = this.options.hasTransferBuckets === true && this.workloadNames.includes('transfer');
    const bursts = hasBursts ? [await TransferBurstWorkload.open(context)] : [];
    const workloads = [...this.createWorkloads(context, { watches, locks, jetStream }), ...bursts];
    this.runState = { startedMs, admin, callers, workloads, watches, locks, jetStream, availability, shards };
    this.recorder.writeLine({ run: runName, seed, hosts, wallMs: clock.wallMs(), shards: shards.ids });
    for (const workload of workloads) workload.start();
  }

  private createContext(
    callers: readonly Caller[],
    shards: ShardKeys,
    runName: string,
    report: (violation: HistoryViolation) => void,
  ): ChaosContext {
    const { clock, random, timeoutMs } = this.options;
    const newRandom = (): Random => seededRandom(random.nextU32());
    const waitUntilWritable = (): Promise<void> => this.recorder.waitUntilWritable();
    return { clock, callers, shards, runName, timeoutMs, limits: this.limits, newRandom, waitUntilWritable, report };
  }

  private get workloadNames(): readonly WorkloadName[] {
    const { workloads, jetStream } = this.options;
    return workloads ?? workloadNames.filter((name) => name !== 'jetstream' || jetStream !== undefined);
  }

  private async createWatchWorkload(context: ChaosContext, startedMs: number): Promise<WatchWorkload | undefined> {
    if (!this.workloadNames.includes('watch')) return undefined;
    const { watched, hosts, clock, rates } = this.options;
    assert(watched !== undefined, 'the workload watch has a bucket of its own');
    const connections = new Map<string, ChangesConnection>();
    for (const host of hosts) connections.set(host, await watched.connect(host));
    return new WatchWorkload({
      context,
      connections,
      bucket: watched.name,
      bucketTtlMs: watched.ttlMs,
      rate: rates?.watch ?? defaultRates.watch,
      nowMs: () => runTimestampMs(clock, startedMs),
      record: (watchEvent) => this.recorder.writeLine(watchEvent),
      faults: () => this.requireState().availability.faults,
    });
  }

  private createLockWorkload(
    context: ChaosContext,
    startedMs: number,
    record: (operation: RecordedOperation) => void,
  ): LockWorkload | undefined {
    if (!this.workloadNames.includes('lock')) return undefined;
    const { startContender, clock, rates } = this.options;
    assert(startContender !== undefined, 'the workload lock has clients of its own');
    return new LockWorkload({
      context,
      startContender,
      record,
      rate: rates?.lock ?? defaultRates.lock,
      nowMs: () => runTimestampMs(clock, startedMs),
      recordEvent: (operation) => this.recorder.writeLine(operation),
    });
  }

  private async createJetStreamWorkload(
    context: ChaosContext,
    map: ClusterMap,
    startedMs: number,
    record: (operation: RecordedOperation) => void,
  ): Promise<JetStreamWorkload | undefined> {
    if (!this.workloadNames.includes('jetstream')) return undefined;
    const { jetStream: bucket, hosts, clock, rates } = this.options;
    const ringTag = map.buckets.find(({ name }) => name === bucket?.name)?.ringTag;
    assert(bucket !== undefined && ringTag !== undefined, 'the workload jetstream has an ordered bucket of its own');
    return JetStreamWorkload.open({
      context,
      bucket,
      hosts,
      record,
      rate: rates?.jetstream ?? defaultRates.jetstream,
      shard: context.shards.shardOfOrdered(ringTag),
      nowMs: () => runTimestampMs(clock, startedMs),
      recordEvent: (watchEvent) => this.recorder.writeLine(watchEvent),
    });
  }

  private createWorkloads(
    context: ChaosContext,
    { watches, locks, jetStream }: Pick<RunState, 'watches' | 'locks' | 'jetStream'>,
  ): readonly CheckedWorkload[] {
    const { probeTimeoutMs } = this.options;
    const rates = { ...defaultRates, ...this.options.rates };
    const { shards, runName, callers } = context;
    const factories: Readonly<Record<WorkloadName, () => CheckedWorkload>> = {
      register: () => new RotatingWorkload(new RegisterPlan(shards, rates.register), context),
      counter: () => new RotatingWorkload(new CounterPlan(shards, runName, rates.counter), context),
      retry: () => new RotatingWorkload(new RetryPlan(shards, runName, rates.retry), context),
      set: () => new RotatingWorkload(new SetPlan(shards, rates.set), context),
      bank: () => new RotatingWorkload(new BankPlan(shards, rates.bank), context),
      list: () => new RotatingWorkload(new ListPlan(shards, runName, rates.list), context),
      order: () => new RotatingWorkload(new CallOrderPlan(context.clock, shards, rates.order), context),
      session: () => new RotatingWorkload(new SessionPlan(shards, callers.length, rates.session), context),
      transfer: () => new TransferWorkload(context, this.options.bucket, rates.transfer),
      lock: () => locks as LockWorkload,
      watch: () => watches as WatchWorkload,
      probe: () => new ProbeWorkload(context, rates.probe, probeTimeoutMs),
      jetstream: () => jetStream as JetStreamWorkload,
    };
    return this.workloadNames.map((name) => factories[name]());
  }

  /** Call this when injection starts, and call `end` once the fault is completely removed. */
  onFaultStart(info: FaultInfo): FaultWindow {
    const { availability } = this.requireState();
    const openWindow = availability.begin(info, this.nowMs());
    const window = {
      markObserved: () => openWindow.markObserved(this.nowMs()),
      okOperations: () => openWindow.okOperations(),
      discard: () => {
        if (this.openFaults.delete(window)) openWindow.discard();
      },
      end: () => {
        if (this.openFaults.delete(window)) this.recorder.recordFault(openWindow.end(this.nowMs()));
      },
    };
    this.openFaults.add(window);
    return window;
  }

  /** The number of the workload's operations that have had a definite response so far. */
  responseCountOf(workload: WorkloadName): number {
    return this.responseCounts.get(workload) ?? 0;
  }

  /** Records how long a condition took to become true. The result reports the longest time for each. */
  recordWait(wait: WaitName, elapsedMs: number): void {
    this.waitedMs[wait] = Math.max(this.waitedMs[wait] ?? 0, Math.round(elapsedMs));
  }

  progress(): ChaosProgress {
    const { totals } = this.recorder;
    const faults = this.runState?.availability.faults.length ?? 0;
    return {
      elapsedMs: this.runState === undefined ? 0 : this.nowMs(),
      ...totals,
      violations: this.violations.count,
      faults,
    };
  }

  /**
   * Returns one key for every shard in which the node is a follower. Writes to these keys are replicated to the node.
   * For a node that leads all its shards, it returns their keys: the fault will make it a follower.
   */
  async keysFollowedBy(node: string): Promise<readonly string[]> {
    const { admin, shards } = this.requireState();
    const { map, leaders } = await admin.map();
    const heldShardIndexes = map.shards.flatMap(({ replicas }, index) =>
      replicas.some(({ nodeId }) => nodeId === node) ? [index] : [],
    );
    const followedShardIndexes = heldShardIndexes.filter((index) => leaders[index] !== node);
    return (followedShardIndexes.length > 0 ? followedShardIndexes : heldShardIndexes).map((index) =>
      shards.keyOnShard('ballast/', index),
    );
  }

  /**
   * Waits until every client has had a write acknowledged by every shard. On a timeout it resolves with what is
   * missing. These writes are not recorded in the history.
   */
  async waitUntilServed(signal?: AbortSignal): Promise<string | undefined> {
    const { callers, shards } = this.requireState();
    const { clock, bucket } = this.options;
    const deadlineMs = clock.nowMs() + this.limits.recoveryMs;
    const unservedTexts = await Promise.all(
      callers.map(async ({ client, name }) => {
        let pendingKeys = shards.ids.map((_, index) => shards.keyOnShard(`served/${name}/`, index));
        while (pendingKeys.length > 0 && clock.nowMs() < deadlineMs && signal?.aborted !== true) {
          const settled = await Promise.allSettled(
            pendingKeys.map((key) => client.put(bucket, key, Buffer.from(name), { timeoutMs: this.limits.attemptMs })),
          );
          pendingKeys = pendingKeys.filter((_, index) => settled[index]?.status === 'rejected');
          if (pendingKeys.length > 0) await pause(clock, servedPauseMs);
        }
        return pendingKeys.map((key) => `${name} is not served by shard ${shards.shardOf(key)}`);
      }),
    );
    return unservedTexts.flat().length === 0 || signal?.aborted === true
      ? undefined
      : unservedTexts.flat().slice(0, 3).join(', ');
  }

  /**
   * Stops the workloads, after the faults are healed. Requests that need a response are retried until they get one or
   * time out.
   */
  async stop(): Promise<void> {
    await Promise.all(this.requireState().workloads.map((workload) => workload.stop()));
    this.stoppedMs = this.nowMs();
  }

  /**
   * Reads everything back, runs the checkers, writes the files and closes the clients. `leaderless` is the result of
   * the leaderless buckets.
   */
  async finish(leaderless?: LeaderlessRunResult): Promise<ChaosResult> {
    const { admin, callers, workloads, watches, locks, jetStream, availability } = this.requireState();
    assert(this.stoppedMs !== undefined, 'a run is stopped before it is finished');
    const reports = [];
    // Workloads finish one at a time, so that each read-back is the only load.
    for (const workload of workloads) reports.push(await workload.finish(callers));
    for (const window of [...this.openFaults]) window.end();
    if (watches !== undefined) this.recordWait('watchersMs', watches.convergedAfterMs);
    if (jetStream !== undefined) this.recordWait('jetStreamMs', jetStream.caughtUpMs);
    if (locks !== undefined) this.recordWait('locksMs', locks.finalWaitMs);
    if (leaderless !== undefined) this.recordWait('copiesMs', leaderless.equalAfterMs);
    await Promise.all([admin, ...callers.map(({ client }) => client)].map((client) => client.close().catch(() => {})));
    const { directory, seed, minOk = () => 1 } = this.options;
    const pages = this.violations.writePages(directory, availability.faults);
    const result = resultOf({
      seed,
      durationMs: this.stoppedMs,
      operations: this.recorder.totals,
      violationCount: this.violations.count,
      found: this.violations.kept.map((violation, index) => ({ violation, page: pages[index] as string })),
      windows: availability.stats(),
      workloads: reports,
      minOk,
      leaderless,
      watches: watches?.stats(availability.faults),
      jetStream: jetStream?.stats(),
      locks: locks?.stats(),
      speed: this.speed,
      waitedMs: this.waitedMs,
    });
    await this.recorder.close();
    writeFileSync(join(directory, 'result.json'), `${JSON.stringify(result, null, 2)}\n`);
    writeFileSync(join(directory, 'summary.txt'), formatSummary(result));
    return result;
  }

  private nowMs(): number {
    return runTimestampMs(this.options.clock, this.requireState().startedMs);
  }

  private requireState(): RunState {
    assert(this.runState !== undefined, 'the run was started');
    return this.runState;
  }
}
