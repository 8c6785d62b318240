/**
 * The `jetstream` workload. On every host a JetStream client writes to one ordered bucket, and watches all of it, a prefix
 * or one key. Everything is checked at the end.
 *
 * Invariant: only the hot key is written more often than the history keeps versions. Every other revision stays in the
 * bucket, so a watcher is owed it however far it falls behind.
 */
import { highest, messageOf, pause, type Random, RingraftError } from '../../../../src/base/index.js';
import type { ChangesConnection } from '../../../../src/client/connection/index.js';
import {
  type CheckedWorkload,
  chance,
  isAcknowledged,
  type RecordedOperation,
  RoundPacer,
  revisionOf,
  type WorkloadReport,
} from '../../../../src/tools/checker/index.js';
import { type DurationPercentiles, percentilesOf } from '../availability-summary.js';
import { checkOrderedBucket, isSelectedBy, type KeySelection, orderedHistoryDepth } from '../checkers/index.js';
import type { ChaosContext } from '../limits.js';
import type { ReceivedWatchEvent } from '../operation-kinds.js';
import type { JetStreamBucket, JetStreamConnection, JetStreamKvBucket } from './ports.js';
import { typescriptWatch } from './typescript-watch.js';
import { JetStreamWatcher } from './watcher.js';

export type JetStreamStatistics = {
  /** This includes the one that reads the bucket from revision 1 after the run. */
  readonly watchers: number;
  readonly events: number;
  /** The bucket's highest revision. */
  readonly revisions: number;
  /** Revisions that the watchers of the run skipped, because the history may no longer have retained them. */
  readonly superseded: number;
  /** Consumers that the client replaced by itself, unnoticed by its program. */
  readonly recreated: number;
  /** Watches that the client ended and the watcher resumed, by the client's reason. */
  readonly resumed: Readonly<Record<string, number>>;
  /** The time from a write's acknowledgement until a watcher of the run received it, on either side of a partition. */
  readonly behindMs: DurationPercentiles | null;
};

export type JetStreamWorkloadDeps = {
  readonly context: ChaosContext;
  readonly bucket: JetStreamBucket;
  readonly hosts: readonly string[];
  /** The shard that has the bucket. */
  readonly shard: number;
  /** Writes per second, per host. */
  readonly rate: number;
  readonly nowMs: () => number;
  readonly record: (write: RecordedOperation) => void;
  readonly recordEvent: (watchEvent: ReceivedWatchEvent) => void;
};

/** `shortTimeoutBucket` has the run's timeout of one operation, and `longTimeoutBucket` at least the client's default. */
type HostClient = {
  readonly host: string;
  readonly connection: JetStreamConnection;
  readonly shortTimeoutBucket: JetStreamKvBucket;
  readonly longTimeoutBucket: JetStreamKvBucket;
  readonly changes: ChangesConnection | undefined;
};

const defaultTimeoutMs = 5000;
const hotKey = 'a.hot';
const allKeys: KeySelection = { prefix: '', isExact: false };
/** Each of them has the hot key. */
const selections: readonly KeySelection[] = [
  allKeys,
  { prefix: 'a.', isExact: false },
  allKeys,
  { prefix: hotKey, isExact: true },
];
const keysPerGeneration = 4;
/** A consumer ends in another way after a message of this size. */
const largeValueBytes = 5000;
const pollMs = 100;
const readerName = 'reader';

/** Repeats an attempt while the nodes may still be starting to serve JetStream clients. */
async function retryUntilServed<T>({ clock, limits }: ChaosContext, attempt: () => Promise<T>): Promise<T> {
  for (const deadlineMs = clock.nowMs() + limits.recoveryMs; ; await pause(clock, pollMs)) {
    try {
      return await attempt();
    } catch (cause) {
      if (clock.nowMs() < deadlineMs) continue;
      throw new RingraftError('UNREACHABLE', `JetStream clients are not served: ${messageOf(cause)}`, { cause });
    }
  }
}

async function connectHost(host: string, { context, bucket }: JetStreamWorkloadDeps): Promise<HostClient> {
  const connection = await bucket.connect(host);
  const open = (timeoutMs: number): Promise<JetStreamKvBucket> =>
    retryUntilServed(context, () => connection.open(bucket.name, timeoutMs));
  const longTimeoutBucket = await open(Math.max(defaultTimeoutMs, context.limits.attemptMs));
  return {
    host,
    connection,
    longTimeoutBucket,
    shortTimeoutBucket: await open(context.timeoutMs),
    changes: await bucket.connectForChanges?.(host),
  };
}

export class JetStreamWorkload implements CheckedWorkload {
  readonly name = 'jetstream';
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly writes: RecordedOperation[] = [];
  private readonly watchEvents: ReceivedWatchEvent[] = [];
  private readonly watchers: readonly JetStreamWatcher[];
  /** Reads the bucket after the run. It finds the writes that took effect although no watcher heard of them. */
  private readonly reader: JetStreamWatcher;
  private readonly writerTasks: Promise<void>[] = [];
  private isRunning = true;
  private valueCount = 0;
  private coldWrites = 0;
  private superseded = 0;
  /** How long `finish` waited until every watcher had the last write. */
  caughtUpMs = 0;

  private constructor(
    private readonly deps: JetStreamWorkloadDeps,
    private readonly clients: readonly HostClient[],
  ) {
    this.watchers = clients.flatMap(({ host, longTimeoutBucket, changes }, index) => {
      const keys = selections[index % selections.length] as KeySelection;
      const nativeWatcher =
        changes &&
        this.createWatcher(host, { watch: typescriptWatch(changes, deps.bucket.name) }, `t${index + 1}`, keys);
      return [
        this.createWatcher(host, longTimeoutBucket, `j${index + 1}`, keys),
        ...(nativeWatcher ? [nativeWatcher] : []),
      ];
    });
    const { host, longTimeoutBucket } = clients[0] as HostClient;
    this.reader = this.createWatcher(host, longTimeoutBucket, readerName, allKeys);
  }

  /** Resolves once every host watches the bucket. */
  static async open(deps: JetStreamWorkloadDeps): Promise<JetStreamWorkload> {
    const workload = new JetStreamWorkload(deps, await Promise.all(deps.hosts.map((host) => connectHost(host, deps))));
    await Promise.all(
      workload.watchers.map((watcher) => retryUntilServed(deps.context, () => watcher.startPlainWatch())),
    );
    return workload;
  }

  private createWatcher(
    host: string,
    bucket: Pick<JetStreamKvBucket, 'watch'>,
    name: string,
    keys: KeySelection,
  ): JetStreamWatcher {
    const { context, shard, nowMs, recordEvent } = this.deps;
    const record = (watchEvent: ReceivedWatchEvent): void => {
      this.watchEvents.push(watchEvent);
      recordEvent(watchEvent);
    };
    return new JetStreamWatcher({ clock: context.clock, name, host, shard, bucket, keys, nowMs, record });
  }

  start(): void {
    for (const client of this.clients) this.writerTasks.push(this.runWriter(client));
  }

  private async runWriter({ host, shortTimeoutBucket }: HostClient): Promise<void> {
    const { context, rate } = this.deps;
    const random = context.newRandom();
    const pacer = new RoundPacer(context.clock, random, rate);
    for (;;) {
      await pacer.waitForTurn();
      await context.waitUntilWritable();
      if (!this.isRunning) return;
      const value = chance(random, 20) ? undefined : this.nextValue(chance(random, 3) ? largeValueBytes : 0);
      await this.write(host, shortTimeoutBucket, this.nextKey(random), value);
    }
  }

  private nextKey(random: Random): string {
    if (chance(random, 15)) return hotKey;
    const writeNumber = this.coldWrites++;
    const generation = Math.floor(writeNumber / (keysPerGeneration * orderedHistoryDepth));
    return `${writeNumber % 2 === 0 ? 'a' : 'b'}.${generation}.${writeNumber % keysPerGeneration}`;
  }

  private nextValue(bytes = 0): string {
    return `v${++this.valueCount}`.padEnd(bytes, '-');
  }

  private async write(
    host: string,
    bucket: JetStreamKvBucket,
    key: string,
    value: string | undefined,
  ): Promise<RecordedOperation> {
    const { shard, nowMs, record } = this.deps;
    const startMs = nowMs();
    const outcome = await bucket.write(key, value);
    const call = value === undefined ? ({ op: 'delete' } as const) : ({ op: 'put', value } as const);
    const write = {
      workload: this.name,
      client: host,
      host,
      shard,
      key,
      call,
      startMs,
      endMs: nowMs(),
      outcome,
    } as const;
    this.writes.push(write);
    this.counts[outcome.kind === 'refused' ? 'ok' : outcome.kind]++;
    record(write);
    return write;
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.writerTasks);
  }

  async finish(): Promise<WorkloadReport> {
    const { context } = this.deps;
    const isWritten = await this.writeFinalValue();
    const allWatchers = [...this.watchers, this.reader];
    this.reader.start();
    const startedMs = context.clock.nowMs();
    await this.waitUntilCaughtUp(allWatchers);
    this.caughtUpMs = context.clock.nowMs() - startedMs;
    await Promise.all(allWatchers.map((watcher) => watcher.finish()));
    await Promise.all(this.clients.flatMap(({ connection, changes }) => [connection.close(), changes?.close()]));
    const { violations, superseded } = checkOrderedBucket(this.writes, this.watchEvents);
    for (const violation of violations) context.report(violation);
    for (const { deps } of this.watchers) this.superseded += superseded.get(deps.name) ?? 0;
    const readerEvents = this.events.filter(({ client }) => client === readerName);
    return {
      workload: this.name,
      ...this.counts,
      keysJudged: new Set(this.writes.map(({ key }) => key)).size,
      operationsJudged: this.writes.length + this.watchEvents.length,
      keysReadAgain: new Set(readerEvents.map(({ key }) => key)).size,
      undecided: 0,
      unanswered: isWritten ? [] : [`jetstream: the last put of ${hotKey}`],
    };
  }

  /** Every watcher must receive this write, which proves that it is alive after the last fault. */
  private async writeFinalValue(): Promise<boolean> {
    const { clock, limits } = this.deps.context;
    const deadlineMs = clock.nowMs() + limits.readBackMs;
    for (let index = 0; clock.nowMs() < deadlineMs; index++) {
      const { host, longTimeoutBucket } = this.clients[index % this.clients.length] as HostClient;
      if (isAcknowledged(await this.write(host, longTimeoutBucket, hotKey, this.nextValue()))) return true;
      await pause(clock, pollMs);
    }
    return false;
  }

  /** After a timeout, the judge names what is missing. */
  private async waitUntilCaughtUp(watchers: readonly JetStreamWatcher[]): Promise<void> {
    const { clock, limits } = this.deps.context;
    const deadlineMs = clock.nowMs() + limits.jetStreamMs;
    for (const watcher of watchers) {
      const expectedRevision = highest(
        this.writes.filter(({ key }) => isSelectedBy(watcher.deps.keys, key)).map(revisionOf),
        0,
      );
      while (watcher.revision < expectedRevision && clock.nowMs() < deadlineMs) await pause(clock, pollMs);
    }
  }

  private get events(): readonly ReceivedWatchEvent[] {
    return this.watchEvents.filter(({ key }) => key !== '');
  }

  /** Call this after `finish`. */
  stats(): JetStreamStatistics {
    const { events } = this;
    const allWatchers = [...this.watchers, this.reader];
    const resumed: Record<string, number> = {};
    for (const endReason of allWatchers.flatMap(({ endReasons }) => endReasons))
      resumed[endReason] = (resumed[endReason] ?? 0) + 1;
    const acknowledgedMs = new Map(this.writes.filter(isAcknowledged).map((write) => [revisionOf(write), write.endMs]));
    const delaysMs = events.map((event) => {
      const fromMs = acknowledgedMs.get(revisionOf(event));
      return fromMs === undefined || event.client === readerName ? null : Math.max(0, event.endMs - fromMs);
    });
    return {
      watchers: allWatchers.length,
      events: events.length,
      superseded: this.superseded,
      resumed,
      revisions: highest(events.map(revisionOf), 0),
      recreated: allWatchers.reduce((sum, { recreatedCount }) => sum + recreatedCount, 0),
      behindMs: percentilesOf(delaysMs),
    };
  }
}
