/** One side of the comparison: makes calls through `@nats-io/kv`, and turns the results into plain data. */
import { createHash } from 'node:crypto';
import { JetStreamApiError, type JetStreamManager, type PushConsumer } from '@nats-io/jetstream';
import type { KV, KvEntry, KvWatchEntry } from '@nats-io/kv';
import { collect } from '../collect.js';
import { type DrawnKvCall, type DrawnWatchOptions, matches } from './calls.js';

const wrongLastSequence = 10071;
/** Servers and test share a clock, but a server may round it or read it once for several writes. */
const clockSlackMs = 2000;

export type ComparedWatch = {
  readonly options: DrawnWatchOptions;
  readonly events: unknown[];
  /** The number of messages that the server owes so far, including those that `ignoreDeletes` hides. */
  expectedMessages: number;
  /** Whether the server's pending counts for this watch are known to be unreliable. */
  isMiscounted?: boolean;
  hasEnded: boolean;
  readonly consumer: PushConsumer;
  stop(): void;
};

/** The text is compared only where clients parse it. */
function describeError(error: unknown): object {
  if (!(error instanceof JetStreamApiError)) return { error: String(error) };
  const text = error.code === wrongLastSequence ? { message: error.message } : {};
  return { error: error.code, status: error.status, ...text };
}

function describeValue(value: Uint8Array): string {
  const valueStart = Buffer.from(value.subarray(0, 12)).toString();
  return value.length <= 12
    ? valueStart
    : `${valueStart}#${createHash('sha256').update(value).digest('hex').slice(0, 8)}`;
}

export class ComparedBucket {
  readonly watches = new Map<number, ComparedWatch>();
  /** The most recent error, for the report. */
  lastError = '';
  private readonly timesMs = new Map<number, number>();
  private readonly startMs = Date.now();

  constructor(
    private readonly kv: KV,
    private readonly stream: { readonly manager: JetStreamManager; readonly name: string },
  ) {}

  async resultOf(call: DrawnKvCall): Promise<unknown> {
    this.lastError = '';
    try {
      return (await this.perform(call)) ?? null;
    } catch (error) {
      this.lastError = String(error);
      return describeError(error);
    }
  }

  recordWrite(key: string): void {
    for (const watch of this.watches.values()) if (matches(watch.options.key, key)) watch.expectedMessages++;
  }

  stopWatches(): void {
    for (const watch of this.watches.values()) watch.stop();
  }

  private async perform(call: DrawnKvCall): Promise<unknown> {
    const { kv } = this;
    const value = 'value' in call ? Buffer.alloc(call.value.bytes, `${call.value.text} `) : Buffer.alloc(0);
    const condition = 'revision' in call && call.revision !== undefined ? { previousSeq: call.revision } : {};
    switch (call.type) {
      case 'put':
        return kv.put(call.key, value, condition);
      case 'create':
        return kv.create(call.key, value);
      case 'update':
        return kv.update(call.key, value, call.revision);
      case 'delete':
      case 'purge':
        return kv[call.type](call.key, condition);
      case 'get': {
        const entry = await kv.get(call.key, { revision: call.revision ?? 0 });
        return entry && this.describe(entry);
      }
      case 'keys':
        return collect(kv.keys(call.filter));
      case 'history': {
        const options = { key: call.filter, headers_only: call.headersOnly };
        const entries = await collect(kv.history(options));
        return entries.map((entry) => this.describe(entry));
      }
      case 'status':
        return this.status();
      // The client has these two methods, but leaves them out of its interface.
      case 'purgeDeletes':
        return (await (kv as KvWithPurge).purgeDeletes(call.olderThanMs)).purged;
      case 'purgeBucket':
        return (await (kv as KvWithPurge).purgeBucket()).purged;
      case 'setHistory': {
        const { manager, name } = this.stream;
        return (await manager.streams.update(name, { max_msgs_per_subject: call.history })).config.max_msgs_per_subject;
      }
      case 'watch':
        return this.watch(call.id, call.options);
      case 'stop':
        this.watches.get(call.id)?.stop();
        return this.watches.delete(call.id);
    }
  }

  private async status(): Promise<object> {
    const { values, size, history, ttl, maxValueSize, max_bytes, streamInfo } = await this.kv.status();
    const { first_seq, last_seq, num_subjects = 0 } = streamInfo.state;
    const bytes = size > 0;
    return { values, bytes, first_seq, last_seq, num_subjects, history, ttl, maxValueSize, max_bytes };
  }

  private async watch(id: number, options: DrawnWatchOptions): Promise<object> {
    const entries = await this.kv.watch(options);
    // Only the consumer tells how many initial entries there are, and the client keeps it in a private field.
    const consumer = (entries as unknown as { _data: PushConsumer })._data;
    const expectedMessages = (await consumer.info(true)).num_pending;
    const watch: ComparedWatch = {
      options,
      events: [],
      expectedMessages,
      hasEnded: false,
      consumer,
      stop: () => entries.stop(),
    };
    this.watches.set(id, watch);
    void this.record(watch, entries);
    return { initialEntries: expectedMessages };
  }

  private async record(watch: ComparedWatch, entries: AsyncIterable<KvWatchEntry>): Promise<void> {
    try {
      for await (const entry of entries)
        watch.events.push(`${this.describe(entry)} ${entry.isUpdate ? 'update' : 'initial'}`);
    } catch (error) {
      watch.events.push(describeError(error));
    }
    watch.hasEnded = true;
  }

  private describe(entry: KvEntry): string {
    const { operation, key, revision, value, length, delta } = entry;
    return `${operation} ${key}@${revision} "${describeValue(value)}" length ${length} delta ${delta}${this.timestampProblem(entry)}`;
  }

  /** Empty if the time lies within the run and fits the times seen before. Gets and watches round differently, by 1 ms. */
  private timestampProblem({ revision, created }: KvEntry): string {
    const timeMs = created.getTime();
    if (!(timeMs >= this.startMs - clockSlackMs && timeMs <= Date.now() + clockSlackMs))
      return `, but its time ${created.toJSON()} is outside the run`;
    for (const [otherRevision, otherMs] of this.timesMs) {
      if ((otherRevision <= revision && otherMs > timeMs + 1) || (otherRevision >= revision && otherMs < timeMs - 1))
        return `, but its time is ${timeMs} and that of revision ${otherRevision} was ${otherMs}`;
    }
    this.timesMs.set(revision, timeMs);
    return '';
  }
}

type KvWithPurge = KV & {
  purgeDeletes(olderThanMs: number): Promise<{ purged: number }>;
  purgeBucket(): Promise<{ purged: number }>;
};
