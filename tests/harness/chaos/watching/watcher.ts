/**
 * One watcher, which applies its events to a local copy. Now and then it disconnects, and then resumes or starts from
 * scratch on any host. Part of the time it also requests confirmation that it has everything committed before the
 * request.
 */
import { type Clock, messageOf, pause, type Random, randomBetween, type Timer } from '../../../../src/base/index.js';
import type { ChangePageReader, ChangesConnection, WatchedKeyRange } from '../../../../src/client/connection/index.js';
import { chance, pick, type RecordedWatchEvent } from '../../../../src/tools/checker/index.js';
import { WatcherState } from '../checkers/index.js';
import type { ReceivedWatchEvent } from '../operation-kinds.js';

const connectedMs = [5000, 20_000] as const;
const disconnectedMs = [0, 2000] as const;
const confirmIntervalMs = 1000;
/** A reader that pauses this long after a page is pushed nothing, and uses long polls. */
const slowReaderPauseMs = 100;

export type ChaosWatcherDeps = {
  readonly clock: Clock;
  readonly random: Random;
  readonly name: string;
  readonly watched: WatchedKeyRange;
  readonly connections: ReadonlyMap<string, ChangesConnection>;
  readonly shardOf: (key: string) => number;
  /** The run's clock. */
  readonly nowMs: () => number;
  readonly record: (watchEvent: ReceivedWatchEvent) => void;
  /** Called if the watch ends by itself, which is a violation. */
  readonly onEnd: (description: string) => void;
};

type ConfirmRequest = { readonly number: number; readonly requestedMs: number };

export class ChaosWatcher {
  readonly localCopy = new WatcherState();
  private resumeToken: string | undefined;
  private host = '';
  private changes: ChangePageReader | undefined;
  private pendingConfirm: ConfirmRequest | undefined;
  private timers: Timer[] = [];
  private mayDisconnect = true;
  /**
   * Whether this connection asks the store to confirm that the watcher is caught up. Every second connection does,
   * starting with the first, so that short runs have confirmations too.
   */
  private requestsConfirms = false;
  private isStopped = false;

  constructor(private readonly deps: ChaosWatcherDeps) {}

  async run(): Promise<void> {
    const { clock, random, connections, watched, name, onEnd } = this.deps;
    while (!this.isStopped) {
      this.host = pick(random, [...connections.keys()]);
      if (chance(random, 30)) this.resumeToken = undefined;
      const changes = (connections.get(this.host) as ChangesConnection).openReader(watched, this.resumeToken);
      const { prefix, isExact } = watched;
      const keys = { prefix: prefix.toString(), isExact };
      this.recordEvent(this.resumeToken === undefined ? { what: 'begin', ...keys } : { what: 'goOn' });
      try {
        await this.listen(changes);
      } catch (error) {
        if (this.changes === changes) {
          onEnd(`${name} was told that its watch is over: ${messageOf(error)}`);
          return;
        }
      }
      if (this.mayDisconnect) await pause(clock, randomBetween(random, ...disconnectedMs));
    }
  }

  private async listen(changes: ChangePageReader): Promise<void> {
    const { clock, random } = this.deps;
    this.changes = changes;
    this.pendingConfirm = undefined;
    const disconnectTimer = clock.after(randomBetween(random, ...connectedMs), () => {
      if (this.mayDisconnect) this.disconnect();
    });
    this.timers = [disconnectTimer];
    this.requestsConfirms = !this.requestsConfirms;
    if (this.requestsConfirms) this.scheduleConfirm(changes);
    const isSlow = chance(random, 30);
    for (;;) {
      const page = await changes.next();
      // A page that arrives after the watcher left is dropped. The watcher receives it again when it resumes.
      if (this.changes !== changes) return;
      this.applyPage(page);
      if (isSlow && chance(random, 70)) await pause(clock, slowReaderPauseMs);
    }
  }

  private disconnect(): void {
    const { changes } = this;
    this.changes = undefined;
    changes?.close();
    for (const timer of this.timers) timer.cancel();
  }

  private scheduleConfirm(changes: ChangePageReader): void {
    const confirmTimer = this.deps.clock.after(confirmIntervalMs, () => {
      this.pendingConfirm = { requestedMs: this.deps.nowMs(), number: changes.requestCatchUpCheck() };
    });
    this.timers = [...this.timers.slice(0, 1), confirmTimer];
  }

  private applyPage({
    changes,
    since: resumeToken,
    isReset,
    isCaughtUp,
    confirms,
  }: Awaited<ReturnType<ChangePageReader['next']>>): void {
    if (isReset) this.recordEvent({ what: 'reset' });
    for (const { op, key, value, revision } of changes) {
      this.recordEvent({ what: op, ...(op === 'put' ? { value: String(value) } : {}) }, key.toString(), revision);
    }
    this.resumeToken = resumeToken;
    if (!isCaughtUp) return;
    const confirmRequest = this.pendingConfirm;
    if (confirmRequest === undefined || confirms < confirmRequest.number) {
      this.recordEvent({ what: 'caughtUp' });
      return;
    }
    this.recordEvent({ what: 'caughtUp', isFresh: true }, '', 0, confirmRequest.requestedMs);
    this.pendingConfirm = undefined;
    if (this.changes !== undefined) this.scheduleConfirm(this.changes);
  }

  private recordEvent(
    event: Omit<RecordedWatchEvent, 'op'>,
    key = '',
    revision = 0,
    startMs = this.deps.nowMs(),
  ): void {
    const { name: client, nowMs, shardOf, record } = this.deps;
    const watchEvent: ReceivedWatchEvent = {
      workload: 'watch',
      client,
      host: this.host,
      shard: key === '' ? 0 : shardOf(key),
      key,
      call: { op: 'hear', ...event },
      startMs,
      endMs: nowMs(),
      outcome: { kind: 'ok', revision },
    };
    this.localCopy.apply(watchEvent);
    record(watchEvent);
  }

  /** Stops the disconnects, so that the watcher's local copy of the keys can be compared with a scan. */
  stayConnected(): void {
    this.mayDisconnect = false;
  }

  /** Ends the watcher after its copy has been compared with a scan. */
  finish(): void {
    this.recordEvent({ what: 'last' });
    this.isStopped = true;
    this.disconnect();
  }
}
