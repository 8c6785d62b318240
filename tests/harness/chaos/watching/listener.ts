/**
 * One watcher, which applies its events to a local copy. Now and then it disconnects, and then resumes or starts from
 * scratch on any host. Part of the time it also requests confirmation that it has everything committed before the
 * request.
 */
import { type Clock, messageOf, pause, type Random, randomBetween, type Timer } from '../../../../src/base/index.js';
import type { Changes, ChangesConnection, Watched } from '../../../../src/client/connection/index.js';
import { WatcherState } from '../judges/index.js';
import type { ReceivedWatchEvent, RecordedWatchEvent } from '../operation.js';
import { chance, pick } from '../workload.js';

const stayMs = [5000, 20_000] as const;
const awayMs = [0, 2000] as const;
const askEveryMs = 1000;
/** A reader that pauses this long after a page is pushed nothing, and uses long polls. */
const slowReaderPauseMs = 100;

export type ListenerParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly name: string;
  readonly watched: Watched;
  readonly connections: ReadonlyMap<string, ChangesConnection>;
  readonly shardOf: (key: string) => number;
  /** The run's clock. */
  readonly nowMs: () => number;
  readonly record: (hearing: ReceivedWatchEvent) => void;
  /** Called if the watch ends by itself, which is a violation. */
  readonly onEnd: (what: string) => void;
};

type SyncRequest = { readonly number: number; readonly askedMs: number };

export class Listener {
  readonly copy = new WatcherState();
  private since: string | undefined;
  private host = '';
  private changes: Changes | undefined;
  private question: SyncRequest | undefined;
  private timers: Timer[] = [];
  private mayLeave = true;
  /**
   * Whether this connection asks the store to confirm that the watcher is caught up. Every second connection does,
   * starting with the first, so that short runs have confirmations too.
   */
  private asks = false;
  private isOver = false;

  constructor(private readonly parts: ListenerParts) {}

  async run(): Promise<void> {
    const { clock, random, connections, watched, name, onEnd } = this.parts;
    while (!this.isOver) {
      this.host = pick(random, [...connections.keys()]);
      if (chance(random, 30)) this.since = undefined;
      const changes = (connections.get(this.host) as ChangesConnection).read(watched, this.since);
      const { prefix, isExact } = watched;
      const keys = { prefix: prefix.toString(), isExact };
      this.hear(this.since === undefined ? { what: 'begin', ...keys } : { what: 'goOn' });
      try {
        await this.listen(changes);
      } catch (error) {
        if (this.changes === changes) {
          onEnd(`${name} was told that its watch is over: ${messageOf(error)}`);
          return;
        }
      }
      if (this.mayLeave) await pause(clock, randomBetween(random, ...awayMs));
    }
  }

  private async listen(changes: Changes): Promise<void> {
    const { clock, random } = this.parts;
    this.changes = changes;
    this.question = undefined;
    const leave = clock.after(randomBetween(random, ...stayMs), () => {
      if (this.mayLeave) this.leave();
    });
    this.timers = [leave];
    this.asks = !this.asks;
    if (this.asks) this.askLater(changes);
    const isSlow = chance(random, 30);
    for (;;) {
      const page = await changes.next();
      // A page that arrives after the watcher left is dropped. The watcher receives it again when it resumes.
      if (this.changes !== changes) return;
      this.take(page);
      if (isSlow && chance(random, 70)) await pause(clock, slowReaderPauseMs);
    }
  }

  private leave(): void {
    const { changes } = this;
    this.changes = undefined;
    changes?.close();
    for (const timer of this.timers) timer.cancel();
  }

  private askLater(changes: Changes): void {
    const ask = this.parts.clock.after(askEveryMs, () => {
      this.question = { askedMs: this.parts.nowMs(), number: changes.confirm() };
    });
    this.timers = [...this.timers.slice(0, 1), ask];
  }

  private take({ changes, since, isReset, isCaughtUp, confirms }: Awaited<ReturnType<Changes['next']>>): void {
    if (isReset) this.hear({ what: 'reset' });
    for (const { op, key, value, revision } of changes) {
      this.hear({ what: op, ...(op === 'put' ? { value: String(value) } : {}) }, key.toString(), revision);
    }
    this.since = since;
    if (!isCaughtUp) return;
    const asked = this.question;
    if (asked === undefined || confirms < asked.number) {
      this.hear({ what: 'caughtUp' });
      return;
    }
    this.hear({ what: 'caughtUp', isFresh: true }, '', 0, asked.askedMs);
    this.question = undefined;
    if (this.changes !== undefined) this.askLater(this.changes);
  }

  private hear(heard: Omit<RecordedWatchEvent, 'op'>, key = '', revision = 0, startMs = this.parts.nowMs()): void {
    const { name: client, nowMs, shardOf, record } = this.parts;
    const hearing: ReceivedWatchEvent = {
      workload: 'watch',
      client,
      host: this.host,
      shard: key === '' ? 0 : shardOf(key),
      key,
      call: { op: 'hear', ...heard },
      startMs,
      endMs: nowMs(),
      outcome: { kind: 'ok', revision },
    };
    this.copy.take(hearing);
    record(hearing);
  }

  /** Stops the disconnects, so that the watcher's local copy of the keys can be compared with a scan. */
  stay(): void {
    this.mayLeave = false;
  }

  /** Ends the watcher after its copy has been compared with a scan. */
  end(): void {
    this.hear({ what: 'last' });
    this.isOver = true;
    this.leave();
  }
}
