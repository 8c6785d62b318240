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
import type { KeyClient, RingraftClient } from '../../../src/client/core/index.js';
import { initHash } from '../../../src/protocol/ring/index.js';
import type { ClusterMap } from '../../../src/protocol/wire/index.js';
import { Availability, type FaultFacts } from './availability.js';
import { Caller, stampOf } from './caller.js';
import { type JetStreamBucket, JetStreamWorkload } from './jetstream/index.js';
import { type Limits, limitsOf, type SpeedMode, type Wait } from './limits.js';
import type { MergingResult } from './merging/index.js';
import type { Operation, Violation, WorkloadName } from './operation.js';
import { isAnswered, workloadNames } from './operation.js';
import { Recorder } from './recorder.js';
import { resultOf, summaryOf } from './report.js';
import type { ChaosResult } from './result.js';
import { RotatingWorkload } from './rotation.js';
import { Shards } from './shards.js';
import { Violations } from './violation-files.js';
import { type WatchedBucket, Watches } from './watching/index.js';
import type { Workload, WorkloadContext } from './workload.js';
import {
  Banks,
  CallOrder,
  type Contend,
  Counters,
  Lists,
  Locks,
  type ProbeRates,
  Probes,
  Registers,
  Retries,
  Sessions,
  Sets,
  Transfers,
} from './workloads/index.js';

/**
 * Rounds per second, per worker (one worker per client). A `bank` round has two operations, a `retry` round three to
 * six, and an `order` round two to eight.
 */
export type Rates = Readonly<Record<Exclude<WorkloadName, 'probe'>, number>> & { readonly probe: ProbeRates };

export const defaultRates: Rates = {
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
  readonly connect: (host: string) => Promise<RingraftClient>;
  /** If set, the workloads use these clients of the NATS API, and `connect` serves only to read the map. */
  readonly connectApplication?: ((host: string) => Promise<KeyClient>) | undefined;
  readonly clientsPerHost?: number;
  readonly bucket?: string;
  /** Required only by the `watch` workload. */
  readonly watched?: WatchedBucket;
  /** Required only by the `lock` workload. */
  readonly contend?: Contend;
  /** Required only by the `jetstream` workload. */
  readonly jetStream?: JetStreamBucket;
  /** The default is all of them, but `jetstream` only if `jetStream` is given. */
  readonly workloads?: readonly WorkloadName[];
  readonly rates?: Partial<Rates>;
  /** The timeout of one operation. */
  readonly timeoutMs?: number;
  readonly probeTimeoutMs?: number;
  readonly speed?: SpeedMode;
  /**
   * The minimum number of operations that must complete during a fault of this kind. With fewer, the fault proved
   * nothing.
   */
  readonly minOk?: (kind: string) => number;
  readonly onViolation?: (violation: Violation) => void;
};

/** An active fault. */
export type FaultWindow = {
  seen(): void;
  /** The number of operations called during the fault that have had a definite response so far. */
  okOperations(): number;
  ends(): void;
  /** Discards the window, because the fault was never injected. */
  drop(): void;
};

export type Progress = {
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
type Running = {
  readonly startedMs: number;
  readonly admin: RingraftClient;
  readonly callers: readonly Caller[];
  readonly workloads: readonly Workload[];
  readonly watches: Watches | undefined;
  readonly locks: Locks | undefined;
  readonly jetStream: JetStreamWorkload | undefined;
  readonly availability: Availability;
  readonly shards: Shards;
};

export class ChaosRun {
  private readonly recorder: Recorder;
  private readonly violations: Violations;
  private readonly options: ChaosOptions & typeof defaults;
  private readonly openFaults = new Set<FaultWindow>();
  private readonly speed: SpeedMode;
  private readonly limits: Limits;
  private readonly waitedMs: Partial<Record<Wait, number>> = {};
  private readonly answers = new Map<WorkloadName, number>();
  private running: Running | undefined;
  private stoppedMs: number | undefined;

  constructor(options: ChaosOptions) {
    this.options = { ...defaults, ...options };
    this.speed = options.speed ?? 'enforce';
    this.limits = limitsOf(this.speed);
    mkdirSync(options.directory, { recursive: true });
    this.recorder = new Recorder(join(options.directory, 'history.ndjson'));
    this.violations = new Violations((violation) => {
      this.recorder.violation(violation);
      options.onViolation?.(violation);
    });
  }

  /** Connects to every host and starts the workloads. */
  async start(): Promise<void> {
    assert(this.running === undefined, 'a run starts once');
    await initHash();
    const { clock, hosts, connect, connectApplication, clientsPerHost, bucket, seed } = this.options;
    const places = hosts.flatMap((host) => Array.from({ length: clientsPerHost }, (_, at) => ({ host, at })));
    const clients = await Promise.all(places.map(({ host }) => (connectApplication ?? connect)(host)));
    const admin = await connect(hosts[0] as string);
    const runName = `${clock.wallMs().toString(36)}${(seed >>> 0).toString(36)}`;
    const { map } = await admin.map();
    const shards = new Shards(map, runName);
    const startedMs = clock.nowMs();
    const availability = new Availability(shards.ids, hosts);
    const record = (operation: Operation): void => {
      this.recorder.operation(operation);
      availability.add(operation);
      if (isAnswered(operation)) this.answers.set(operation.workload, this.answersOf(operation.workload) + 1);
    };
    const report = (violation: Violation): void => this.violations.add(violation);
    const usesApi = connectApplication !== undefined;
    const parts = { clock, bucket, usesApi, startedMs, shardOf: (key: string) => shards.of(key), record, report };
    const callers = clients.map((client, at) => {
      const place = places[at] as (typeof places)[number];
      const name = clientsPerHost === 1 ? place.host : `${place.host}-${String.fromCharCode(97 + place.at)}`;
      return new Caller(name, place.host, client, parts);
    });
    const ground = this.groundOf(callers, shards, runName, report);
    const watches = await this.watchesOn(ground, startedMs);
    const locks = this.locksOn(ground, startedMs, record);
    const jetStream = await this.jetStreamOn(ground, map, startedMs, record);
    const workloads = this.workloadsOn(ground, { watches, locks, jetStream });
    this.running = { startedMs, admin, callers, workloads, watches, locks, jetStream, availability, shards };
    this.recorder.line({ run: runName, seed, hosts, wallMs: clock.wallMs(), shards: shards.ids });
    for (const workload of workloads) workload.start();
  }

  private groundOf(
    callers: readonly Caller[],
    shards: Shards,
    runName: string,
    report: (violation: Violation) => void,
  ): WorkloadContext {
    const { clock, random, timeoutMs } = this.options;
    const newRandom = (): Random => seededRandom(random.nextU32());
    const ready = (): Promise<void> => this.recorder.ready();
    return { clock, callers, shards, runName, timeoutMs, limits: this.limits, newRandom, ready, report };
  }

  private get workloadNames(): readonly WorkloadName[] {
    const { workloads, jetStream } = this.options;
    return workloads ?? workloadNames.filter((name) => name !== 'jetstream' || jetStream !== undefined);
  }

  private async watchesOn(ground: WorkloadContext, startedMs: number): Promise<Watches | undefined> {
    if (!this.workloadNames.includes('watch')) return undefined;
    const { watched, hosts, clock, rates } = this.options;
    assert(watched !== undefined, 'the workload watch has a bucket of its own');
    const connections = new Map<string, ChangesConnection>();
    for (const host of hosts) connections.set(host, await watched.connect(host));
    return new Watches({
      ground,
      connections,
      bucket: watched.name,
      bucketTtlMs: watched.ttlMs,
      rate: rates?.watch ?? defaultRates.watch,
      nowMs: () => stampOf(clock, startedMs),
      record: (hearing) => this.recorder.line(hearing),
      faults: () => this.started().availability.faults,
    });
  }

  private locksOn(
    ground: WorkloadContext,
    startedMs: number,
    record: (operation: Operation) => void,
  ): Locks | undefined {
    if (!this.workloadNames.includes('lock')) return undefined;
    const { contend, clock, rates } = this.options;
    assert(contend !== undefined, 'the workload lock has clients of its own');
    return new Locks({
      ground,
      contend,
      record,
      rate: rates?.lock ?? defaultRates.lock,
      nowMs: () => stampOf(clock, startedMs),
      note: (operation) => this.recorder.line(operation),
    });
  }

  private async jetStreamOn(
    ground: WorkloadContext,
    map: ClusterMap,
    startedMs: number,
    record: (operation: Operation) => void,
  ): Promise<JetStreamWorkload | undefined> {
    if (!this.workloadNames.includes('jetstream')) return undefined;
    const { jetStream: bucket, hosts, clock, rates } = this.options;
    const ringTag = map.buckets.find(({ name }) => name === bucket?.name)?.ringTag;
    assert(bucket !== undefined && ringTag !== undefined, 'the workload jetstream has an ordered bucket of its own');
    return JetStreamWorkload.open({
      ground,
      bucket,
      hosts,
      record,
      rate: rates?.jetstream ?? defaultRates.jetstream,
      shard: ground.shards.ofOrdered(ringTag),
      nowMs: () => stampOf(clock, startedMs),
      note: (hearing) => this.recorder.line(hearing),
    });
  }

  private workloadsOn(
    ground: WorkloadContext,
    { watches, locks, jetStream }: Pick<Running, 'watches' | 'locks' | 'jetStream'>,
  ): readonly Workload[] {
    const { probeTimeoutMs } = this.options;
    const rates = { ...defaultRates, ...this.options.rates };
    const { shards, runName, callers } = ground;
    const makers: Readonly<Record<WorkloadName, () => Workload>> = {
      register: () => new RotatingWorkload(new Registers(shards, rates.register), ground),
      counter: () => new RotatingWorkload(new Counters(shards, runName, rates.counter), ground),
      retry: () => new RotatingWorkload(new Retries(shards, runName, rates.retry), ground),
      set: () => new RotatingWorkload(new Sets(shards, rates.set), ground),
      bank: () => new RotatingWorkload(new Banks(shards, rates.bank), ground),
      list: () => new RotatingWorkload(new Lists(shards, runName, rates.list), ground),
      order: () => new RotatingWorkload(new CallOrder(ground.clock, shards, rates.order), ground),
      session: () => new RotatingWorkload(new Sessions(shards, callers.length, rates.session), ground),
      transfer: () => new Transfers(ground, this.options.bucket, rates.transfer),
      lock: () => locks as Locks,
      watch: () => watches as Watches,
      probe: () => new Probes(ground, rates.probe, probeTimeoutMs),
      jetstream: () => jetStream as JetStreamWorkload,
    };
    return this.workloadNames.map((name) => makers[name]());
  }

  /** Call this when injection starts, and call `ends` once the fault is completely removed. */
  faultBegins(facts: FaultFacts): FaultWindow {
    const { availability } = this.started();
    const open = availability.begin(facts, this.nowMs());
    const window = {
      seen: () => open.seen(this.nowMs()),
      okOperations: () => open.okOperations(),
      drop: () => {
        if (this.openFaults.delete(window)) open.drop();
      },
      ends: () => {
        if (this.openFaults.delete(window)) this.recorder.fault(open.end(this.nowMs()));
      },
    };
    this.openFaults.add(window);
    return window;
  }

  /** The number of the workload's operations that have had a definite response so far. */
  answersOf(workload: WorkloadName): number {
    return this.answers.get(workload) ?? 0;
  }

  /** Records how long a condition took to become true. The result reports the longest time for each. */
  waited(wait: Wait, tookMs: number): void {
    this.waitedMs[wait] = Math.max(this.waitedMs[wait] ?? 0, Math.round(tookMs));
  }

  progress(): Progress {
    const { totals } = this.recorder;
    const faults = this.running?.availability.faults.length ?? 0;
    return {
      elapsedMs: this.running === undefined ? 0 : this.nowMs(),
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
    const { admin, shards } = this.started();
    const { map, leaders } = await admin.map();
    const held = map.shards.flatMap(({ replicas }, at) => (replicas.some(({ nodeId }) => nodeId === node) ? [at] : []));
    const followed = held.filter((at) => leaders[at] !== node);
    return (followed.length > 0 ? followed : held).map((at) => shards.key('ballast/', at));
  }

  /**
   * Waits until every client has had a write acknowledged by every shard. On a timeout it resolves with what is
   * missing. These writes are not recorded in the history.
   */
  async untilServed(signal?: AbortSignal): Promise<string | undefined> {
    const { callers, shards } = this.started();
    const { clock, bucket } = this.options;
    const deadlineMs = clock.nowMs() + this.limits.recoveryMs;
    const missing = await Promise.all(
      callers.map(async ({ client, name }) => {
        let left = shards.ids.map((_, at) => shards.key(`served/${name}/`, at));
        while (left.length > 0 && clock.nowMs() < deadlineMs && signal?.aborted !== true) {
          const settled = await Promise.allSettled(
            left.map((key) => client.put(bucket, key, Buffer.from(name), { timeoutMs: this.limits.attemptMs })),
          );
          left = left.filter((_, at) => settled[at]?.status === 'rejected');
          if (left.length > 0) await pause(clock, servedPauseMs);
        }
        return left.map((key) => `${name} is not served by shard ${shards.of(key)}`);
      }),
    );
    return missing.flat().length === 0 || signal?.aborted === true ? undefined : missing.flat().slice(0, 3).join(', ');
  }

  /**
   * Stops the workloads, after the faults are healed. Requests that need a response are retried until they get one or
   * time out.
   */
  async stop(): Promise<void> {
    await Promise.all(this.started().workloads.map((workload) => workload.stop()));
    this.stoppedMs = this.nowMs();
  }

  /**
   * Reads everything back, runs the checkers, writes the files and closes the clients. `leaderless` is the result of
   * the leaderless buckets.
   */
  async finish(leaderless?: MergingResult): Promise<ChaosResult> {
    const { admin, callers, workloads, watches, locks, jetStream, availability } = this.started();
    assert(this.stoppedMs !== undefined, 'a run is stopped before it is finished');
    const reports = [];
    // Workloads finish one at a time, so that each read-back is the only load.
    for (const workload of workloads) reports.push(await workload.finish(callers));
    for (const window of [...this.openFaults]) window.ends();
    if (watches !== undefined) this.waited('watchersMs', watches.comparedMs);
    if (jetStream !== undefined) this.waited('jetStreamMs', jetStream.caughtUpMs);
    if (locks !== undefined) this.waited('locksMs', locks.lastWaitMs);
    if (leaderless !== undefined) this.waited('copiesMs', leaderless.equalAfterMs);
    await Promise.all([admin, ...callers.map(({ client }) => client)].map((client) => client.close().catch(() => {})));
    const { directory, seed, minOk = () => 1 } = this.options;
    const pages = this.violations.write(directory, availability.faults);
    const result = resultOf({
      seed,
      durationMs: this.stoppedMs,
      operations: this.recorder.totals,
      violationCount: this.violations.count,
      found: this.violations.kept.map((violation, at) => ({ violation, page: pages[at] as string })),
      windows: availability.figures(),
      workloads: reports,
      minOk,
      leaderless,
      watches: watches?.figures(availability.faults),
      jetStream: jetStream?.figures(),
      locks: locks?.figures(),
      speed: this.speed,
      waitedMs: this.waitedMs,
    });
    await this.recorder.close();
    writeFileSync(join(directory, 'result.json'), `${JSON.stringify(result, null, 2)}\n`);
    writeFileSync(join(directory, 'summary.txt'), summaryOf(result));
    return result;
  }

  private nowMs(): number {
    return stampOf(this.options.clock, this.started().startedMs);
  }

  private started(): Running {
    assert(this.running !== undefined, 'the run was started');
    return this.running;
  }
}
