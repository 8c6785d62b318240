/** One JetStream watcher. If its client ends the watch, it resumes after its last revision, as a program would. */
import { type Clock, messageOf, pause } from '../../../../src/base/index.js';
import type { RecordedWatchEvent } from '../../../../src/tools/checker/index.js';
import type { KeySelection } from '../checkers/index.js';
import type { ReceivedWatchEvent } from '../operation-kinds.js';
import type { JetStreamKvBucket, KvWatch } from './ports.js';

export type JetStreamWatcherDeps = {
  readonly clock: Clock;
  readonly name: string;
  readonly host: string;
  readonly shard: number;
  readonly bucket: Pick<JetStreamKvBucket, 'watch'>;
  /** A prefix is empty or ends with a dot. */
  readonly keys: KeySelection;
  /** The run's clock. */
  readonly nowMs: () => number;
  readonly record: (watchEvent: ReceivedWatchEvent) => void;
};

const retryPauseMs = 250;

export class JetStreamWatcher {
  /** The revision of the last event. */
  revision = 0;
  /** Why the client ended the watch, once for each time. */
  readonly endReasons: string[] = [];
  /** The consumers that the client has replaced by itself, in the watches that have ended. */
  recreatedCount = 0;
  private watch: KvWatch | undefined;
  private followTask: Promise<void> = Promise.resolve();
  private isStopped = false;

  constructor(readonly deps: JetStreamWatcherDeps) {}

  private get filter(): string {
    const { prefix, isExact } = this.deps.keys;
    return isExact ? prefix : `${prefix}>`;
  }

  /** Begins with a plain `watch`. The bucket must be empty, so that every revision is owed. */
  async startPlainWatch(): Promise<void> {
    this.start(await this.deps.bucket.watch(this.filter, undefined));
  }

  /** Without a watch, it asks for everything from revision 1. */
  start(watch?: KvWatch): void {
    this.recordEvent({ what: 'begin', ...this.deps.keys });
    this.watch = watch;
    this.followTask = this.follow();
  }

  private async follow(): Promise<void> {
    const { bucket, clock } = this.deps;
    for (;;) {
      this.watch ??= await bucket.watch(this.filter, this.revision + 1).catch(() => undefined);
      if (this.watch !== undefined) await this.listen(this.watch);
      this.watch = undefined;
      if (!this.isStopped) await pause(clock, retryPauseMs);
      if (this.isStopped) return;
    }
  }

  private async listen(watch: KvWatch): Promise<void> {
    let endReason = 'without an error';
    if (this.isStopped) watch.stop();
    try {
      for await (const { key, revision, value } of watch.events) {
        if (this.isStopped) break;
        this.revision = revision;
        this.recordEvent(value === undefined ? { what: 'del' } : { what: 'put', value }, key, revision);
      }
    } catch (error) {
      endReason = messageOf(error).replace(/ at seq \d+$/, '');
    }
    this.recreatedCount += watch.recreatedCount();
    watch.stop();
    if (this.isStopped) return;
    this.endReasons.push(endReason);
    this.recordEvent({ what: 'goOn' });
  }

  private recordEvent(event: Omit<RecordedWatchEvent, 'op'>, key = '', revision = 0): void {
    const { name: client, host, shard, nowMs, record } = this.deps;
    const atMs = nowMs();
    record({
      workload: 'jetstream',
      client,
      host,
      shard,
      key,
      startMs: atMs,
      endMs: atMs,
      call: { op: 'hear', ...event },
      outcome: { kind: 'ok', revision },
    });
  }

  /** Ends the watcher, which should have every acknowledged write by now. */
  async finish(): Promise<void> {
    this.recordEvent({ what: 'last' });
    this.isStopped = true;
    this.watch?.stop();
    await this.followTask;
  }
}
