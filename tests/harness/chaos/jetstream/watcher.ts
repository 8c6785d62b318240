/** One JetStream watcher. If its client ends the watch, it resumes after its last revision, as a program would. */
import { type Clock, messageOf, pause } from '../../../../src/base/index.js';
import type { KeySelection } from '../judges/index.js';
import type { ReceivedWatchEvent, RecordedWatchEvent } from '../operation.js';
import type { KvBucket, KvWatch } from './ports.js';

export type WatcherParts = {
  readonly clock: Clock;
  readonly name: string;
  readonly host: string;
  readonly shard: number;
  readonly bucket: Pick<KvBucket, 'watch'>;
  /** A prefix is empty or ends with a dot. */
  readonly keys: KeySelection;
  /** The run's clock. */
  readonly nowMs: () => number;
  readonly record: (hearing: ReceivedWatchEvent) => void;
};

const retryPauseMs = 250;

export class Watcher {
  /** The revision of the last event. */
  revision = 0;
  /** Why the client ended the watch, once for each time. */
  readonly endings: string[] = [];
  /** The consumers that the client has replaced by itself, in the watches that have ended. */
  recreated = 0;
  private watch: KvWatch | undefined;
  private following: Promise<void> = Promise.resolve();
  private isOver = false;

  constructor(readonly parts: WatcherParts) {}

  private get filter(): string {
    const { prefix, isExact } = this.parts.keys;
    return isExact ? prefix : `${prefix}>`;
  }

  /** Begins with a plain `watch`. The bucket must be empty, so that every revision is owed. */
  async beginPlainly(): Promise<void> {
    this.begin(await this.parts.bucket.watch(this.filter, undefined));
  }

  /** Without a watch, it asks for everything from revision 1. */
  begin(watch?: KvWatch): void {
    this.hear({ what: 'begin', ...this.parts.keys });
    this.watch = watch;
    this.following = this.follow();
  }

  private async follow(): Promise<void> {
    const { bucket, clock } = this.parts;
    for (;;) {
      this.watch ??= await bucket.watch(this.filter, this.revision + 1).catch(() => undefined);
      if (this.watch !== undefined) await this.listen(this.watch);
      this.watch = undefined;
      if (!this.isOver) await pause(clock, retryPauseMs);
      if (this.isOver) return;
    }
  }

  private async listen(watch: KvWatch): Promise<void> {
    let ending = 'without an error';
    if (this.isOver) watch.stop();
    try {
      for await (const { key, revision, value } of watch.events) {
        if (this.isOver) break;
        this.revision = revision;
        this.hear(value === undefined ? { what: 'del' } : { what: 'put', value }, key, revision);
      }
    } catch (error) {
      ending = messageOf(error).replace(/ at seq \d+$/, '');
    }
    this.recreated += watch.recreated();
    watch.stop();
    if (this.isOver) return;
    this.endings.push(ending);
    this.hear({ what: 'goOn' });
  }

  private hear(heard: Omit<RecordedWatchEvent, 'op'>, key = '', revision = 0): void {
    const { name: client, host, shard, nowMs, record } = this.parts;
    const atMs = nowMs();
    record({
      workload: 'jetstream',
      client,
      host,
      shard,
      key,
      startMs: atMs,
      endMs: atMs,
      call: { op: 'hear', ...heard },
      outcome: { kind: 'ok', revision },
    });
  }

  /** Ends the watcher, which should have every acknowledged write by now. */
  async end(): Promise<void> {
    this.hear({ what: 'last' });
    this.isOver = true;
    this.watch?.stop();
    await this.following;
  }
}
