/**
 * The watch workload. Watchers follow a bucket, a prefix or a single key, while clients write to the bucket and give
 * some keys a TTL. Everything is checked at the end, once all watchers have had time to catch up.
 */
import { isRingraftError, messageOf, pause, type Random, randomBetween } from '../../../../src/base/index.js';
import type { ChangesConnection } from '../../../../src/client/connection/index.js';
import type { Fault } from '../availability.js';
import type { Caller } from '../caller.js';
import { judgeWatches, scanName, WatcherState } from '../judges/index.js';
import type { Call, Operation, ReceivedWatchEvent, RecordedWatchEvent } from '../operation.js';
import { type Spread, spread } from '../unavailability.js';
import { chance, Pacer, pick, type Workload, type WorkloadContext, type WorkloadReport } from '../workload.js';
import { type Delay, delaysByKind, delaysOf } from './delays.js';
import { Listener } from './listener.js';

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
  readonly behindMs: Spread | null;
  /** The longest such delay within each fault, by kind, ignoring watchers on the minority side. */
  readonly behindByFaultMs: Readonly<Record<string, Spread>>;
};

export type WatchesParts = {
  readonly ground: WorkloadContext;
  readonly bucket: string;
  readonly bucketTtlMs: number | undefined;
  readonly faults: () => readonly Fault[];
  /** One connection per host. */
  readonly connections: ReadonlyMap<string, ChangesConnection>;
  /** Writes per second, per client. */
  readonly rate: number;
  readonly nowMs: () => number;
  readonly record: (hearing: ReceivedWatchEvent) => void;
};

const generationMs = 10_000;
const keysPerGeneration = 8;
/** Nodes do not keep values of this size in memory for watchers, and must read them again. */
const longBytes = 1500;
const ttlMs = [200, 3000] as const;
const comparePauseMs = 250;

export class Watches implements Workload {
  readonly name = 'watch';
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly writes: Operation[] = [];
  private readonly heard: ReceivedWatchEvent[] = [];
  private readonly listeners: readonly Listener[];
  private readonly oneKey: string;
  private readonly callers: readonly Caller[];
  private readonly work: Promise<void>[] = [];
  private readonly startedMs: number;
  private isRunning = true;
  private values = 0;
  /** How long `finish` waited until every watcher's copy equalled a scan. */
  comparedMs = 0;

  constructor(private readonly parts: WatchesParts) {
    const { ground, bucket, connections, nowMs } = parts;
    const { clock, shards, callers, newRandom } = ground;
    this.startedMs = clock.nowMs();
    this.callers = callers.map((caller) => caller.on(bucket));
    this.oneKey = shards.key('watch/one', 0);
    const selections = [
      { prefix: '', isExact: false },
      { prefix: 'watch/a/', isExact: false },
      { prefix: this.oneKey, isExact: true },
    ];
    this.listeners = [...connections.keys()].map((_, at) => {
      const { prefix, isExact } = selections[at % selections.length] as (typeof selections)[number];
      const name = `w${at + 1}`;
      return new Listener({
        clock,
        random: newRandom(),
        name,
        connections,
        nowMs,
        watched: { bucket, prefix: Buffer.from(prefix), isExact },
        shardOf: (key) => shards.of(key),
        record: (hearing) => this.hear(hearing),
        onEnd: (what) => ground.report({ workload: 'watch', key: prefix, what, operations: [] }),
      });
    });
  }

  private hear(hearing: ReceivedWatchEvent): void {
    this.heard.push(hearing);
    this.parts.record(hearing);
  }

  start(): void {
    for (const listener of this.listeners) void listener.run();
    for (const caller of this.callers) this.work.push(this.write(caller));
  }

  private async write(caller: Caller): Promise<void> {
    const { ground, rate } = this.parts;
    const random = ground.newRandom();
    const pacer = new Pacer(ground.clock, random, rate);
    for (;;) {
      await pacer.turn();
      await ground.ready();
      if (!this.isRunning) return;
      const operation = await caller.call(this.name, this.nextKey(random), this.nextCall(random), ground.timeoutMs);
      this.writes.push(operation);
      const { kind } = operation.outcome;
      this.counts[kind === 'refused' ? 'ok' : kind]++;
    }
  }

  /**
   * Keys change every few seconds and old ones remain, so that the check notices if a key's last write is lost later.
   */
  private nextKey(random: Random): string {
    if (chance(random, 15)) return this.oneKey;
    const generation = Math.floor((this.parts.ground.clock.nowMs() - this.startedMs) / generationMs);
    const at = randomBetween(random, 0, keysPerGeneration - 1);
    return this.parts.ground.shards.key(
      `watch/${pick(random, ['a', 'b'])}/${generation}/${at}`,
      generation * keysPerGeneration + at,
    );
  }

  private nextCall(random: Random): Call {
    const share = randomBetween(random, 1, 100);
    if (share <= 25) return { op: 'delete' };
    const value = `v${++this.values}`.padEnd(chance(random, 12) ? longBytes : 0, '-');
    return share <= 40 ? { op: 'put', value, ttlMs: randomBetween(random, ...ttlMs) } : { op: 'put', value };
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    for (const listener of this.listeners) listener.stay();
    await Promise.all(this.work);
  }

  async finish(): Promise<WorkloadReport> {
    const { connections, ground, bucketTtlMs, faults } = this.parts;
    const beganMs = ground.clock.nowMs();
    const scanned = await this.compare();
    this.comparedMs = ground.clock.nowMs() - beganMs;
    for (const listener of this.listeners) listener.end();
    await Promise.all([...connections.values()].map((connection) => connection.close().catch(() => {})));
    const clockJumps = faults().filter(({ kind }) => kind === 'clock-jump');
    const expiry = bucketTtlMs === undefined ? undefined : { bucketTtlMs, clockJumps };
    for (const violation of judgeWatches(this.writes, this.heard, expiry)) ground.report(violation);
    return {
      workload: this.name,
      ...this.counts,
      keysJudged: new Set(this.writes.map(({ key }) => key)).size,
      operationsJudged: this.writes.length + this.heard.length,
      keysReadAgain: scanned ?? 0,
      undecided: 0,
      unanswered: scanned === undefined ? ['watch: a scan of the bucket'] : [],
    };
  }

  /**
   * Waits until every watcher's copy equals a scan, or until the timeout. Returns the number of keys in the last scan,
   * or undefined if it failed.
   */
  private async compare(): Promise<number | undefined> {
    const { clock, limits } = this.parts.ground;
    const deadlineMs = clock.nowMs() + limits.watchersMs;
    for (;;) {
      const found = await this.scan();
      const whole = new WatcherState();
      for (const hearing of found) whole.take(hearing);
      const isLate = clock.nowMs() >= deadlineMs;
      const isEqual = found.length > 0 && this.listeners.every(({ copy }) => copy.differingFrom(whole).length === 0);
      if (isEqual || isLate) {
        for (const hearing of found) this.hear(hearing);
        return found.length === 0 ? undefined : whole.last.size;
      }
      await pause(clock, comparePauseMs);
    }
  }

  /**
   * Scans the bucket and returns the items as the events of a pseudo-watcher. Returns an empty list if the scan failed.
   */
  private async scan(): Promise<readonly ReceivedWatchEvent[]> {
    const { bucket, nowMs, ground } = this.parts;
    const { client, host } = pick(ground.newRandom(), this.callers);
    const startMs = nowMs();
    const found: ReceivedWatchEvent[] = [];
    const add = (heard: Omit<RecordedWatchEvent, 'op'>, key: string, revision: number): void => {
      const shard = key === '' ? 0 : ground.shards.of(key);
      const times = { startMs, endMs: nowMs() };
      const call = { op: 'hear', ...heard } as const;
      found.push({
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
    add({ what: 'begin' }, '', 0);
    try {
      const timeoutMs = ground.limits.attemptMs;
      const items = client.scan(bucket, { consistency: 'linearizable', available: false, timeoutMs });
      for await (const { key, value, revision } of items) {
        add({ what: 'put', value: value.toString() }, key.toString(), revision);
      }
    } catch (error) {
      if (isRingraftError(error)) return [];
      throw new Error(`a scan threw what is no operating error: ${messageOf(error)}`, { cause: error });
    }
    add({ what: 'caughtUp', isFresh: true }, '', 0);
    return found;
  }

  /** Call this after `finish`. */
  figures(faults: readonly Fault[]): WatchStatistics {
    const { writes, heard } = this;
    const names = new Set(heard.map(({ client }) => client));
    names.delete(scanName);
    const delays: Delay[] = [];
    for (const name of names) {
      for (const delay of delaysOf(
        writes,
        heard.filter(({ client }) => client === name),
      ))
        delays.push(delay);
    }
    const own = heard.filter(({ client }) => client !== scanName);
    const numberOf = (is: (heard: RecordedWatchEvent) => boolean): number => own.filter(({ call }) => is(call)).length;
    return {
      watchers: names.size,
      events: numberOf(({ what }) => ['put', 'del', 'expire'].includes(what)),
      caughtUp: numberOf(({ what }) => what === 'caughtUp'),
      fresh: numberOf(({ isFresh }) => isFresh === true),
      resets: numberOf(({ what }) => what === 'reset'),
      expiries: numberOf(({ what }) => what === 'expire'),
      overQuota: writes.filter(({ outcome }) => outcome.kind === 'failed' && outcome.code === 'BUCKET_FULL').length,
      behindMs: spread(delays.map(({ fromMs, toMs }) => toMs - fromMs)),
      behindByFaultMs: delaysByKind(faults, delays),
    };
  }
}
