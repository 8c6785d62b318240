/**
 * The client workload of a run: few keys, many conflicts, and a unique value for every write, so that the history
 * constrains the checker tightly.
 */
import {
  type Clock,
  isRingraftError,
  pause,
  type Random,
  RingraftError,
  randomBetween,
} from '../../../src/base/index.js';
import { connectClient, type RoutedClient } from '../../../src/client/direct/index.js';
import type { GetResult } from '../../../src/protocol/calls/index.js';
import type { LocalChannel } from '../../../src/protocol/transport/index.js';
import type { OperationRecord } from '../../../src/tools/linearizability/index.js';
import { connectNodeClient } from '../../support/node-client.js';
import type { SimEndpoint } from '../world/network.js';
import type { SimProcess } from '../world/sim-process.js';
import type { SimWorld } from '../world/world.js';

export type WorkloadOptions = {
  readonly cluster: string;
  readonly bucket: string;
  readonly keys: number;
  /** The number of concurrent operations per client. */
  readonly concurrency: number;
  readonly thinkMs: number;
  /** The share of reads that rely on the leader's lease. */
  readonly leaseShare: number;
  /** The shares of reads that go to a quorum of replicas, and to any one replica. */
  readonly quorumShare: number;
  readonly singleReplicaShare: number;
  /** The share of values that are too large to share a message. */
  readonly largeShare: number;
  /** Whether values are JSON strings. */
  readonly isJson?: boolean;
  readonly timeoutMs: number;
  /** The in-memory channel to the node in whose process this client runs. */
  readonly localChannel?: LocalChannel;
};

/**
 * Among successful reads, `proven` counts those that a majority of replicas confirmed, and `aged` those from one
 * replica that reported a staleness bound.
 */
export type WorkloadCounts = {
  ok: number;
  refused: number;
  failed: number;
  unknown: number;
  proven: number;
  aged: number;
};

type StampedTime = { readonly timeMs: number; readonly stamp: number };
const counterKey = 'counter';
/** One in this many operations is a scan. */
const scanEvery = 20;
/** An increment with a request id, which any client may repeat. `response` is the counter's value after it. */
type IncrementRequest = { readonly id: string; response: number | undefined };
/** Shared by all workloads of a world: the responses to increments, and the number with an unknown outcome. */
type CounterTally = { readonly responses: Set<number>; unknownCount: number; readonly requests: IncrementRequest[] };
const tallyByWorld = new WeakMap<SimWorld, CounterTally>();
/** The time at which each stamp was issued, across all workloads of a world. */
const stampsByWorld = new WeakMap<SimWorld, StampedTime[]>();

const textOf = (value: Buffer | undefined): string | null => (value === undefined ? null : value.toString('latin1'));

export class SimClientWorkload {
  private readonly finishedRecords: OperationRecord[] = [];
  private readonly pendingRecords = new Set<OperationRecord>();
  readonly counts: WorkloadCounts = { ok: 0, refused: 0, failed: 0, unknown: 0, proven: 0, aged: 0 };
  private client: RoutedClient | undefined;
  private isStopped = false;
  private valueCount = 0;
  private runningLoops = 0;
  private stepCount = 0;
  private readonly random: Random;
  private readonly stamps: StampedTime[];
  private readonly tally: CounterTally;
  /** The last value that this client saw of each key, which its compare-and-swap expects. */
  private readonly lastSeenValues = new Map<string, string | null>();
  /** The highest revision that this client has seen of each key. */
  private readonly revisions = new Map<string, number>();

  constructor(
    private readonly clientNumber: number,
    private readonly world: SimWorld,
    private readonly process: SimProcess,
    private readonly bus: SimEndpoint,
    private readonly options: WorkloadOptions,
    /** Issues the stamps that order events across all clients. */
    private readonly nextStamp: () => number,
  ) {
    this.random = world.fork();
    this.stamps = stampsByWorld.get(world) ?? [];
    stampsByWorld.set(world, this.stamps);
    this.tally = tallyByWorld.get(world) ?? { responses: new Set(), unknownCount: 0, requests: [] };
    tallyByWorld.set(world, this.tally);
  }

  start(): void {
    const { clock } = this.process;
    const { cluster, timeoutMs, localChannel } = this.options;
    const connect = localChannel === undefined ? connectClient : connectNodeClient;
    connect(this.bus, { cluster, clock, random: this.random, timeoutMs, door: localChannel }).then(
      (client) => {
        this.client = client;
        for (let i = 0; i < this.options.concurrency; i++) void this.loop(client, clock);
      },
      () => {
        if (!this.isStopped) clock.after(50, () => this.start());
      },
    );
  }

  /** Starts no new operation. */
  stop(): void {
    this.isStopped = true;
  }

  get isConnected(): boolean {
    return this.client !== undefined;
  }

  get isIdle(): boolean {
    return this.runningLoops === 0 || this.process.isDead;
  }

  /** Operations that were in flight when the client's process died have an unknown outcome. */
  get history(): readonly OperationRecord[] {
    const pendingWrites = [...this.pendingRecords].filter(({ input }) => input.op !== 'get');
    return this.process.isDead ? [...this.finishedRecords, ...pendingWrites] : this.finishedRecords;
  }

  private async loop(client: RoutedClient, clock: Clock): Promise<void> {
    this.runningLoops++;
    while (!this.isStopped) {
      await this.step(client).catch((error: unknown) => this.world.fail(error));
      await new Promise<void>((resolve) => clock.after(randomBetween(this.random, 0, this.options.thinkMs), resolve));
    }
    this.runningLoops--;
  }

  private async step(client: RoutedClient): Promise<void> {
    if (++this.stepCount % scanEvery === 0) {
      await this.scan(client);
      return;
    }
    const key = `key-${randomBetween(this.random, 1, this.options.keys)}`;
    const kind = randomBetween(this.random, 0, 10);
    if (kind < 4) await this.get(client, key);
    else if (kind < 7) await this.put(client, key);
    else if (kind < 9) await this.cas(client, key);
    else if (kind < 10) await this.delete(client, key);
    else if (this.chance(0.5)) await this.increment(client);
    else await this.incrementWithId(client);
  }

  /** A linearizable read of every key, once faults are over. */
  async readAll(): Promise<void> {
    if (this.client === undefined) throw new Error('this client never reached the cluster');
    const client = this.client;
    for (let n = 1; n <= this.options.keys; n++) {
      await this.untilServed(() => this.get(client, `key-${n}`, 'linearizable'));
    }
    await this.untilServed(() => this.checkCounter(client));
  }

  /**
   * A disk may have hung until the faults ended, so its shards elect a leader only then. The caller sets the deadline.
   */
  private async untilServed(request: () => Promise<void>): Promise<void> {
    for (;;) {
      try {
        return await request();
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        await pause(this.process.clock, 50);
      }
    }
  }

  /** Every increment must take effect once, across retries and leader changes. */
  private async increment(client: RoutedClient): Promise<void> {
    const { tally } = this;
    tally.unknownCount++;
    try {
      const { value } = await client.incr(this.options.bucket, counterKey, 1);
      if (tally.responses.has(value)) this.world.fail(new Error(`two increments were answered ${value}`));
      tally.responses.add(value);
      tally.unknownCount--;
      this.counts.ok++;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (error.happened === 'no') tally.unknownCount--;
      this.counts[error.happened === 'no' ? 'failed' : 'unknown']++;
    }
  }

  /** A request id must take effect once and get the same response, however often and by whichever client it is sent. */
  private async incrementWithId(client: RoutedClient): Promise<void> {
    const { tally } = this;
    const { requests } = tally;
    const isNew = requests.length === 0 || this.chance(0.4);
    if (isNew) {
      requests.push({ id: `request-${requests.length}`, response: undefined });
      tally.unknownCount++;
    }
    const incrementRequest = (
      isNew ? requests.at(-1) : requests[randomBetween(this.random, 0, requests.length - 1)]
    ) as IncrementRequest;
    try {
      const { value } = await client.incr(this.options.bucket, counterKey, 1, { requestId: incrementRequest.id });
      this.counts.ok++;
      if (incrementRequest.response === value) return;
      if (incrementRequest.response !== undefined || tally.responses.has(value))
        this.world.fail(
          new Error(
            `${incrementRequest.id} was answered ${value}, and ${incrementRequest.response ?? 'another increment'} before`,
          ),
        );
      incrementRequest.response = value;
      tally.responses.add(value);
      tally.unknownCount--;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      // Another client's repeat may still apply it.
      this.counts[error.happened === 'no' ? 'failed' : 'unknown']++;
    }
  }

  /** Call after all increments have ended. */
  private async checkCounter(client: RoutedClient): Promise<void> {
    const { responses, unknownCount } = this.tally;
    const total = Number(textOf((await client.get(this.options.bucket, counterKey))?.value) ?? '0');
    if (total >= responses.size && total <= responses.size + unknownCount) return;
    this.world.fail(
      new Error(
        `the counter is at ${total} after ${responses.size} increments and ${unknownCount} that nobody knows of`,
      ),
    );
  }

  private newValue(): string {
    const isLarge = randomBetween(this.random, 0, 99) < 100 * this.options.largeShare;
    const size = isLarge ? randomBetween(this.random, 400, 2000) : 10;
    const value = `${this.clientNumber}-${++this.valueCount}-`.padEnd(size, 'x');
    return this.options.isJson === true ? JSON.stringify(value) : value;
  }

  private async record(
    key: string,
    input: OperationRecord['input'],
    run: () => Promise<OperationRecord['output'] & { readonly kind: 'ok' }>,
  ): Promise<void> {
    const invoked = this.stampNow();
    const { clientNumber: client } = this;
    const unknown = { kind: 'unknown' } as const;
    const pendingRecord = { client, invoked, completed: Number.POSITIVE_INFINITY, key, input, output: unknown };
    this.pendingRecords.add(pendingRecord);
    let output: OperationRecord['output'];
    try {
      output = await run();
      this.counts.ok++;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (error.code === 'CONFLICT') {
        this.counts.refused++;
        output = { kind: 'refused' };
      } else if (error.happened === 'no') {
        this.counts.failed++;
        return;
      } else {
        this.counts.unknown++;
        if (input.op === 'get') return;
        output = unknown;
      }
    } finally {
      this.pendingRecords.delete(pendingRecord);
    }
    const completed = output.kind === 'unknown' ? Number.POSITIVE_INFINITY : this.stampNow();
    this.world.addToDigest(completed);
    this.finishedRecords.push({ client, invoked, completed, key, input, output });
  }

  private get(client: RoutedClient, key: string, level?: 'linearizable'): Promise<void> {
    if (level === undefined && this.chance(this.options.singleReplicaShare)) return this.getFromOneReplica(client, key);
    const isQuorum = level === undefined && this.chance(this.options.quorumShare);
    const leaderConsistency = level ?? (this.chance(this.options.leaseShare) ? 'lease' : 'linearizable');
    return this.record(key, { op: 'get' }, async () => {
      const consistency = isQuorum ? 'quorum' : leaderConsistency;
      const { item, maybeStale } = await client.lookUp(this.options.bucket, key, { consistency });
      if (maybeStale) throw new RingraftError('NO_QUORUM', 'not proven');
      this.recordRevision(key, item);
      const value = textOf(item?.value);
      this.lastSeenValues.set(key, value);
      if (isQuorum) this.counts.proven++;
      return { kind: 'ok', value };
    });
  }

  /**
   * Every page is linearizable for its shards, so the scan counts as a read of each key between its start and its end.
   */
  private async scan(client: RoutedClient): Promise<void> {
    const invoked = this.stampNow();
    const scannedValues = new Map<string, string>();
    try {
      for await (const { key, value } of client.scan(this.options.bucket))
        scannedValues.set(key.toString(), String(textOf(value)));
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.counts.failed++;
      return;
    }
    this.counts.ok++;
    const completed = this.stampNow();
    for (let n = 1; n <= this.options.keys; n++) {
      const output = { kind: 'ok' as const, value: scannedValues.get(`key-${n}`) ?? null };
      this.finishedRecords.push({
        client: this.clientNumber,
        invoked,
        completed,
        key: `key-${n}`,
        input: { op: 'get' },
        output,
      });
    }
  }

  private chance(share: number): boolean {
    return randomBetween(this.random, 0, 99) < 100 * share;
  }

  private stampNow(): number {
    const stamp = this.nextStamp();
    this.stamps.push({ timeMs: this.world.nowMs, stamp });
    return stamp;
  }

  /** Every event since that time has this stamp or a higher one. */
  private firstStampSince(timeMs: number): number {
    const lastEarlierIndex = this.stamps.findLastIndex((stamped) => stamped.timeMs < timeMs);
    return this.stamps[lastEarlierIndex + 1]?.stamp ?? this.stampNow();
  }

  private recordRevision(key: string, item: GetResult | undefined): void {
    if (item !== undefined) this.revisions.set(key, Math.max(item.revision, this.revisions.get(key) ?? 0));
  }

  /**
   * A read from one replica may be stale, but never older than what this client has seen of the key. If the replica
   * reports a staleness bound, the read enters the history as if it had started that much earlier.
   */
  private async getFromOneReplica(client: RoutedClient, key: string): Promise<void> {
    const minRevision = this.revisions.get(key) ?? 0;
    const startMs = this.world.nowMs;
    const stalenessOption = this.chance(0.5) ? { maxStalenessMs: randomBetween(this.random, 1, 500) } : {};
    try {
      const { item, stalenessMs, maybeStale } = await client.lookUp(this.options.bucket, key, {
        consistency: 'one',
        ...stalenessOption,
      });
      if (item !== undefined && item.revision < minRevision) {
        this.world.fail(new Error(`${key} went back from revision ${minRevision} to ${item.revision}`));
      }
      this.recordRevision(key, item);
      this.counts.ok++;
      if (maybeStale && stalenessMs === undefined) return;
      // Clocks drift by at most 10 %.
      const invoked = this.firstStampSince(startMs - 1.2 * (stalenessMs ?? 0)) - 0.5;
      const output = { kind: 'ok' as const, value: textOf(item?.value) };
      this.counts.aged++;
      this.finishedRecords.push({
        client: this.clientNumber,
        invoked,
        completed: this.stampNow(),
        key,
        input: { op: 'get' },
        output,
      });
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.counts.failed++;
    }
  }

  private put(client: RoutedClient, key: string): Promise<void> {
    const value = this.newValue();
    return this.record(key, { op: 'put', value }, async () => {
      await client.put(this.options.bucket, key, Buffer.from(value, 'latin1'));
      this.lastSeenValues.set(key, value);
      return { kind: 'ok' };
    });
  }

  private cas(client: RoutedClient, key: string): Promise<void> {
    const value = this.newValue();
    const expected = this.lastSeenValues.get(key) ?? null;
    const condition = expected === null ? { ifAbsent: true } : { ifValue: Buffer.from(expected, 'latin1') };
    return this.record(key, { op: 'cas', expected, value }, async () => {
      await client.put(this.options.bucket, key, Buffer.from(value, 'latin1'), condition);
      this.lastSeenValues.set(key, value);
      return { kind: 'ok' };
    });
  }

  private delete(client: RoutedClient, key: string): Promise<void> {
    return this.record(key, { op: 'delete' }, async () => {
      await client.delete(this.options.bucket, key);
      this.lastSeenValues.set(key, null);
      return { kind: 'ok' };
    });
  }
}
