/**
 * The watch workload. Watchers follow a bucket, a prefix or a single key, while clients write to the bucket and give
 * some keys a TTL. Everything is checked at the end, once all watchers have had time to catch up.
 */
import { isRingraftError, messageOf, pause, type Random, randomBetween } from '../../../../src/base/index.js';
import type { ChangesConnection } from '../../../../src/client/connection/index.js';
import {
  type Caller,
  type CheckedWorkload,
  chance,
  pick,
  type RecordedOperation,
  type RecordedWatchEvent,
  RoundPacer,
  type SingleKeyCall,
  type WorkloadReport,
} from '../../../../src/tools/checker/index.js';
import type { TimedFault } from '../availability.js';
import { type DurationPercentiles, percentilesOf } from '../availability-summary.js';
import { checkWatches, scanName, WatcherState } from '../checkers/index.js';
import type { ChaosContext } from '../limits.js';
import type { ReceivedWatchEvent } from '../operation-kinds.js';
import { delaysByKind, delaysOf, type WatchDelay } from './delays.js';
import { ChaosWatcher } from './watcher.js';

/** A bucket that no other workload writes to. */
export type WatchedBucket = {
  readonly name: string;
  /** The bucket's TTL, if it has one. */
  readonly ttlMs?: number | undefined;
  /** Connects to that host's broker only. The run closes the connection. */
  readonly connect: (host: string) => Promise<ChangesConnection>;
};

export type WatchStatistics = {
  readonly watchers: number;
  readonly events: number;
  readonly caughtUp: number;
  /** The number of caught-up responses that confirmed everything committed before a request. */
  readonly fresh: number;
  readonly resets: number;
  /** Events that report an expiry. */
  readonly expiries: number;
  /** Writes that the bucket's quota refused. */
  readonly overQuota: number;
  /** The time from a write's acknowledgement until a watcher received it or a newer change of its key. */
  readonly behindMs: DurationPercentiles | null;
  /** The longest such delay within each fault, by kind, ignoring watchers on the minority side. */
  readonly behindByFaultMs: Readonly<Record<string, DurationPercentiles>>;
};

export type WatchWorkloadDeps = {
  readonly context: ChaosContext;
  readonly bucket: string;
  readonly bucketTtlMs: number | undefined;
  readonly faults: () => readonly TimedFault[];
  /** One connection per host. */
  readonly connections: ReadonlyMap<string, ChangesConnection>;
  /** Writes per second, per client. */
  readonly rate: number;
  readonly nowMs: () => number;
  readonly record: (watchEvent: ReceivedWatchEvent) => void;
};

const generationMs = 10_000;
const keysPerGeneration = 8;
/** Nodes do not keep values of this size in memory for watchers, and must read them again. */
const largeValueBytes = 1500;
const ttlMs = [200, 3000] as const;
const comparePauseMs = 250;

export class WatchWorkload implements CheckedWorkload {
  readonly name = 'watch';
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly writes: RecordedOperation[] = [];
  private readonly watchEvents: ReceivedWatchEvent[] = [];
  private readonly watchers: readonly ChaosWatcher[];
  private readonly singleKey: string;
  private readonly callers: readonly Caller[];
  private readonly writerTasks: Promise<void>[] = [];
  private readonly startedMs: number;
  private isRunning = true;
  private valueCount = 0;
  /** How long `finish` waited until every watcher's copy equalled a scan. */
  convergedAfterMs = 0;

  constructor(private readonly deps: WatchWorkloadDeps) {
    const { context, bucket, connections, nowMs } = deps;
    const { clock, shards, callers, newRandom } = context;
    this.startedMs = clock.nowMs();
    this.callers = callers.map((caller) => caller.forBucket(bucket));
    this.singleKey = shards.keyOnShard('watch/one', 0);
    const selections = [
      { prefix: '', isExact: false },
      { prefix: 'watch/a/', isExact: false },
      { prefix: this.singleKey, isExact: true },
    ];
    this.watchers = [...connections.keys()].map((_, index) => {
      const { prefix, isExact } = selections[index % selections.length] as (typeof selections)[number];
      const name = `w${index + 1}`;
      return new ChaosWatcher({
        clock,
        random: newRandom(),
        name,
        connections,
        nowMs,
        watched: { bucket, prefix: Buffer.from(prefix), isExact },
        shardOf: (key) => shards.shardOf(key),
        record: (watchEvent) => this.recordEvent(watchEvent),
        onEnd: (description) => context.report({ workload: 'watch', key: prefix, description, operations: [] }),
      });
    });
  }

  private recordEvent(watchEvent: ReceivedWatchEvent): void {
    this.watchEvents.push(watchEvent);
    this.deps.record(watchEvent);
  }

  start(): void {
    for (const watcher of this.watchers) void watcher.run();
    for (const caller of this.callers) this.writerTasks.push(this.runWriter(caller));
  }

  private async runWriter(caller: Caller): Promise<void> {
    const { context, rate } = this.deps;
    const random = context.newRandom();
    const pacer = new RoundPacer(context.clock, random, rate);
    for (;;) {
      await pacer.waitForTurn();
      await context.waitUntilWritable();
      if (!this.isRunning) return;
      const operation = await caller.call(this.name, this.nextKey(random), this.nextCall(random), context.timeoutMs);
      this.writes.push(operation);
      const { kind } = operation.outcome;
      this.counts[kind === 'refused' ? 'ok' : kind]++;
    }
  }

  /**
   * Keys change every few seconds and old ones remain, so that the check notices if a key's last write is lost later.
   */
  private nextKey(random: Random): string {
    if (chance(random, 15)) return this.singleKey;
    const generation = Math.floor((this.deps.context.clock.nowMs() - this.startedMs) / generationMs);
    const index = randomBetween(random, 0, keysPerGeneration - 1);
    return this.deps.context.shards.keyOnShard(
      `watch/${pick(random, ['a', 'b'])}/${generation}/${index}`,
      generation * keysPerGeneration + index,
    );
  }

  private nextCall(random: Random): SingleKeyCall {
    const roll = randomBetween(random, 1, 100);
    if (roll <= 25) return { op: 'delete' };
    const value = `v${++this.valueCount}`.padEnd(chance(random, 12) ? largeValueBytes : 0, '-');
    return roll <= 40 ? { op: 'put', value, ttlMs: randomBetween(random, ...ttlMs) } : { op: 'put', value };
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    for (const watcher of this.watchers) watcher.stayConnected();
    await Promise.all(this.writerTasks);
  }

  async finish(): Promise<WorkloadReport> {
    const { connections, context, bucketTtlMs, faults } = this.deps;
    const startedMs = context.clock.nowMs();
    const scannedKeyCount = await this.waitUntilEqualToScan();
    this.convergedAfterMs = context.clock.nowMs() - startedMs;
    for (const watcher of this.watchers) watcher.finish();
    await Promise.all([...connections.values()].map((connection) => connection.close().catch(() => {})));
    const clockJumps = faults().filter(({ kind }) => kind === 'clock-jump');
    const expiry = bucketTtlMs === undefined ? undefined : { bucketTtlMs, clockJumps };
    for (const violation of checkWatches(this.writes, this.watchEvents, expiry)) context.report(violation);
    return {
      workload: this.name,
      ...this.counts,
      keysJudged: new Set(this.writes.map(({ key }) => key)).size,
      operationsJudged: this.writes.length + this.watchEvents.length,
      keysReadAgain: scannedKeyCount ?? 0,
      undecided: 0,
      unanswered: scannedKeyCount === undefined ? ['watch: a scan of the bucket'] : [],
    };
  }

  /**
   * Waits until every watcher's copy equals a scan, or until the timeout. Returns the number of keys in the last scan,
   * or undefined if it failed.
   */
  private async waitUntilEqualToScan(): Promise<number | undefined> {
    const { clock, limits } = this.deps.context;
    const deadlineMs = clock.nowMs() + limits.watchersMs;
    for (;;) {
      const scanEvents = await this.scan();
      const scannedCopy = new WatcherState();
      for (const watchEvent of scanEvents) scannedCopy.apply(watchEvent);
      const isPastDeadline = clock.nowMs() >= deadlineMs;
      const isEqual =
        scanEvents.length > 0 &&
        this.watchers.every(({ localCopy }) => localCopy.keysDifferingFrom(scannedCopy).length === 0);
      if (isEqual || isPastDeadline) {
        for (const watchEvent of scanEvents) this.recordEvent(watchEvent);
        return scanEvents.length === 0 ? undefined : scannedCopy.lastEventByKey.size;
      }
      await pause(clock, comparePauseMs);
    }
  }

  /**
   * Scans the bucket and returns the items as the events of a pseudo-watcher. Returns an empty list if the scan failed.
   */
  private async scan(): Promise<readonly ReceivedWatchEvent[]> {
    const { bucket, nowMs, context } = this.deps;
    const { client, host } = pick(context.newRandom(), this.callers);
    const startMs = nowMs();
    const scanEvents: ReceivedWatchEvent[] = [];
    const addEvent = (event: Omit<RecordedWatchEvent, 'op'>, key: string, revision: number): void => {
      const shard = key === '' ? 0 : context.shards.shardOf(key);
      const times = { startMs, endMs: nowMs() };
      const call = { op: 'hear', ...event } as const;
      scanEvents.push({
        workload: 'watch',
        client: scanName,
        host,
        shard,
        key,
        call,
        ...times,
        outcome: { kind: 'ok', revision },
      });
    };
    addEvent({ what: 'begin' }, '', 0);
    try {
      const timeoutMs = context.limits.attemptMs;
      const items = client.scan(bucket, { consistency: 'linearizable', available: false, timeoutMs });
      for await (const { key, value, revision } of items) {
        addEvent({ what: 'put', value: value.toString() }, key.toString(), revision);
      }
    } catch (error) {
      if (isRingraftError(error)) return [];
      throw new Error(`a scan threw an unexpected error: ${messageOf(error)}`, { cause: error });
    }
    addEvent({ what: 'caughtUp', isFresh: true }, '', 0);
    return scanEvents;
  }

  /** Call this after `finish`. */
  stats(faults: readonly TimedFault[]): WatchStatistics {
    const { writes, watchEvents } = this;
    const names = new Set(watchEvents.map(({ client }) => client));
    names.delete(scanName);
    const delays: WatchDelay[] = [];
    for (const name of names) {
      for (const delay of delaysOf(
        writes,
        watchEvents.filter(({ client }) => client === name),
      ))
        delays.push(delay);
    }
    const watcherEvents = watchEvents.filter(({ client }) => client !== scanName);
    const countWhere = (predicate: (event: RecordedWatchEvent) => boolean): number =>
      watcherEvents.filter(({ call }) => predicate(call)).length;
    return {
      watchers: names.size,
      events: countWhere(({ what }) => ['put', 'del', 'expire'].includes(what)),
      caughtUp: countWhere(({ what }) => what === 'caughtUp'),
      fresh: countWhere(({ isFresh }) => isFresh === true),
      resets: countWhere(({ what }) => what === 'reset'),
      expiries: countWhere(({ what }) => what === 'expire'),
      overQuota: writes.filter(({ outcome }) => outcome.kind === 'failed' && outcome.code === 'BUCKET_FULL').length,
      behindMs: percentilesOf(delays.map(({ fromMs, toMs }) => toMs - fromMs)),
      behindByFaultMs: delaysByKind(faults, delays),
    };
  }
}
