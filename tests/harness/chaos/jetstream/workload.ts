/**
 * The `jetstream` workload. On every host a JetStream client writes to one ordered bucket, and watches all of it, a prefix
 * or one key. Everything is checked at the end.
 *
 * Invariant: only the hot key is written more often than the history keeps versions. Every other revision stays in the
 * bucket, so a watcher is owed it however far it falls behind.
 */
import { highest, messageOf, pause, type Random, RingraftError } from '../../../../src/base/index.js';
import type { ChangesConnection } from '../../../../src/client/connection/index.js';
import { isSelectedBy, judgeOrdered, type KeySelection, orderedHistory } from '../judges/index.js';
import { isAcknowledged, type Operation, type ReceivedWatchEvent, revisionOf } from '../operation.js';
import { type Spread, spread } from '../unavailability.js';
import { chance, Pacer, type Workload, type WorkloadContext, type WorkloadReport } from '../workload.js';
import type { JetStreamBucket, JetStreamConnection, KvBucket } from './ports.js';
import { typescriptWatch } from './typescript-watch.js';
import { Watcher } from './watcher.js';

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
  readonly behindMs: Spread | null;
};

export type JetStreamParts = {
  readonly ground: WorkloadContext;
  readonly bucket: JetStreamBucket;
  readonly hosts: readonly string[];
  /** The shard that has the bucket. */
  readonly shard: number;
  /** Writes per second, per host. */
  readonly rate: number;
  readonly nowMs: () => number;
  readonly record: (write: Operation) => void;
  readonly note: (hearing: ReceivedWatchEvent) => void;
};

/** `hasty` has the run's timeout of one operation, and `patient` at least the client's default. */
type Client = {
  readonly host: string;
  readonly connection: JetStreamConnection;
  readonly hasty: KvBucket;
  readonly patient: KvBucket;
  readonly changes: ChangesConnection | undefined;
};

const usualTimeoutMs = 5000;
const hotKey = 'a.hot';
const everything: KeySelection = { prefix: '', isExact: false };
/** Each of them has the hot key. */
const selections: readonly KeySelection[] = [
  everything,
  { prefix: 'a.', isExact: false },
  everything,
  { prefix: hotKey, isExact: true },
];
const keysAtOnce = 4;
/** A consumer ends in another way after a message of this size. */
const longBytes = 5000;
const pollMs = 100;
const readerName = 'reader';

/** Repeats an attempt while the nodes may still be starting to serve JetStream clients. */
async function untilServed<T>({ clock, limits }: WorkloadContext, attempt: () => Promise<T>): Promise<T> {
  for (const deadlineMs = clock.nowMs() + limits.recoveryMs; ; await pause(clock, pollMs)) {
    try {
      return await attempt();
    } catch (cause) {
      if (clock.nowMs() < deadlineMs) continue;
      throw new RingraftError('UNREACHABLE', `JetStream clients are not served: ${messageOf(cause)}`, { cause });
    }
  }
}

async function clientOn(host: string, { ground, bucket }: JetStreamParts): Promise<Client> {
  const connection = await bucket.connect(host);
  const open = (timeoutMs: number): Promise<KvBucket> =>
    untilServed(ground, () => connection.open(bucket.name, timeoutMs));
  const patient = await open(Math.max(usualTimeoutMs, ground.limits.attemptMs));
  return {
    host,
    connection,
    patient,
    hasty: await open(ground.timeoutMs),
    changes: await bucket.connectForChanges?.(host),
  };
}

export class JetStreamWorkload implements Workload {
  readonly name = 'jetstream';
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly writes: Operation[] = [];
  private readonly heard: ReceivedWatchEvent[] = [];
  private readonly watchers: readonly Watcher[];
  /** Reads the bucket after the run. It finds the writes that took effect although no watcher heard of them. */
  private readonly reader: Watcher;
  private readonly work: Promise<void>[] = [];
  private isRunning = true;
  private values = 0;
  private coldWrites = 0;
  private superseded = 0;
  /** How long `finish` waited until every watcher had the last write. */
  caughtUpMs = 0;

  private constructor(
    private readonly parts: JetStreamParts,
    private readonly clients: readonly Client[],
  ) {
    this.watchers = clients.flatMap(({ host, patient, changes }, at) => {
      const keys = selections[at % selections.length] as KeySelection;
      const own =
        changes && this.watcherOn(host, { watch: typescriptWatch(changes, parts.bucket.name) }, `t${at + 1}`, keys);
      return [this.watcherOn(host, patient, `j${at + 1}`, keys), ...(own ? [own] : [])];
    });
    const { host, patient } = clients[0] as Client;
    this.reader = this.watcherOn(host, patient, readerName, everything);
  }

  /** Resolves once every host watches the bucket. */
  static async open(parts: JetStreamParts): Promise<JetStreamWorkload> {
    const workload = new JetStreamWorkload(parts, await Promise.all(parts.hosts.map((host) => clientOn(host, parts))));
    await Promise.all(workload.watchers.map((watcher) => untilServed(parts.ground, () => watcher.beginPlainly())));
    return workload;
  }

  private watcherOn(host: string, bucket: Pick<KvBucket, 'watch'>, name: string, keys: KeySelection): Watcher {
    const { ground, shard, nowMs, note } = this.parts;
    const record = (hearing: ReceivedWatchEvent): void => {
      this.heard.push(hearing);
      note(hearing);
    };
    return new Watcher({ clock: ground.clock, name, host, shard, bucket, keys, nowMs, record });
  }

  start(): void {
    for (const client of this.clients) this.work.push(this.keepWriting(client));
  }

  private async keepWriting({ host, hasty }: Client): Promise<void> {
    const { ground, rate } = this.parts;
    const random = ground.newRandom();
    const pacer = new Pacer(ground.clock, random, rate);
    for (;;) {
      await pacer.turn();
      await ground.ready();
      if (!this.isRunning) return;
      const value = chance(random, 20) ? undefined : this.nextValue(chance(random, 3) ? longBytes : 0);
      await this.write(host, hasty, this.nextKey(random), value);
    }
  }

  private nextKey(random: Random): string {
    if (chance(random, 15)) return hotKey;
    const turn = this.coldWrites++;
    const generation = Math.floor(turn / (keysAtOnce * orderedHistory));
    return `${turn % 2 === 0 ? 'a' : 'b'}.${generation}.${turn % keysAtOnce}`;
  }

  private nextValue(bytes = 0): string {
    return `v${++this.values}`.padEnd(bytes, '-');
  }

  private async write(host: string, bucket: KvBucket, key: string, value: string | undefined): Promise<Operation> {
    const { shard, nowMs, record } = this.parts;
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
    await Promise.all(this.work);
  }

  async finish(): Promise<WorkloadReport> {
    const { ground } = this.parts;
    const isWritten = await this.writeLast();
    const all = [...this.watchers, this.reader];
    this.reader.begin();
    const beganMs = ground.clock.nowMs();
    await this.untilCaughtUp(all);
    this.caughtUpMs = ground.clock.nowMs() - beganMs;
    await Promise.all(all.map((watcher) => watcher.end()));
    await Promise.all(this.clients.flatMap(({ connection, changes }) => [connection.close(), changes?.close()]));
    const { violations, superseded } = judgeOrdered(this.writes, this.heard);
    for (const violation of violations) ground.report(violation);
    for (const { parts } of this.watchers) this.superseded += superseded.get(parts.name) ?? 0;
    const readAgain = this.events.filter(({ client }) => client === readerName);
    return {
      workload: this.name,
      ...this.counts,
      keysJudged: new Set(this.writes.map(({ key }) => key)).size,
      operationsJudged: this.writes.length + this.heard.length,
      keysReadAgain: new Set(readAgain.map(({ key }) => key)).size,
      undecided: 0,
      unanswered: isWritten ? [] : [`jetstream: the last put of ${hotKey}`],
    };
  }

  /** Every watcher must receive this write, which proves that it is alive after the last fault. */
  private async writeLast(): Promise<boolean> {
    const { clock, limits } = this.parts.ground;
    const deadlineMs = clock.nowMs() + limits.readBackMs;
    for (let at = 0; clock.nowMs() < deadlineMs; at++) {
      const { host, patient } = this.clients[at % this.clients.length] as Client;
      if (isAcknowledged(await this.write(host, patient, hotKey, this.nextValue()))) return true;
      await pause(clock, pollMs);
    }
    return false;
  }

  /** After a timeout, the judge names what is missing. */
  private async untilCaughtUp(watchers: readonly Watcher[]): Promise<void> {
    const { clock, limits } = this.parts.ground;
    const deadlineMs = clock.nowMs() + limits.jetStreamMs;
    for (const watcher of watchers) {
      const owed = highest(this.writes.filter(({ key }) => isSelectedBy(watcher.parts.keys, key)).map(revisionOf), 0);
      while (watcher.revision < owed && clock.nowMs() < deadlineMs) await pause(clock, pollMs);
    }
  }

  private get events(): readonly ReceivedWatchEvent[] {
    return this.heard.filter(({ key }) => key !== '');
  }

  /** Call this after `finish`. */
  figures(): JetStreamStatistics {
    const { events } = this;
    const all = [...this.watchers, this.reader];
    const resumed: Record<string, number> = {};
    for (const ending of all.flatMap(({ endings }) => endings)) resumed[ending] = (resumed[ending] ?? 0) + 1;
    const acknowledgedMs = new Map(this.writes.filter(isAcknowledged).map((write) => [revisionOf(write), write.endMs]));
    const delaysMs = events.map((event) => {
      const fromMs = acknowledgedMs.get(revisionOf(event));
      return fromMs === undefined || event.client === readerName ? null : Math.max(0, event.endMs - fromMs);
    });
    return {
      watchers: all.length,
      events: events.length,
      superseded: this.superseded,
      resumed,
      revisions: highest(events.map(revisionOf), 0),
      recreated: all.reduce((sum, { recreated }) => sum + recreated, 0),
      behindMs: spread(delaysMs),
    };
  }
}
