/**
 * A watcher that maintains a copy of a bucket, disconnects occasionally, and resumes with its token, whatever happened
 * to the bucket meanwhile.
 *
 * 1. Every event is a real change, and the events of one key never go back in time.
 * 2. A watcher that requests everything and is reported as caught up has exactly what was committed before its request.
 * 3. It gets `diverged` only after a rollback or a new cluster.
 *
 * In an ordered bucket it also resumes from the revision of its last event, and `watch-order.ts` checks its events.
 */
import { pause } from '../../../../src/base/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { CheckedCall, hidesLockKeys, validateListing } from '../checkers/reads.js';
import { WatchOrderCheck, type WatchPage } from '../checkers/watch-order.js';
import { formatValue } from '../oracle/oracle.js';
import { type ClientProgram, ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import { filters, isLockKey, type KeyFilterCase } from './keys.js';

export class StoreWatchLoad {
  private readonly localCopy = new Map<string, string>();
  private readonly revisions = new Map<string, number>();
  private since: string | undefined;
  private isStopped = false;
  /** The time of its last request that found it caught up, in a settled bucket. */
  caughtUpAtMs = 0;
  readonly counts = { answers: 0, events: 0, caughtUp: 0, resets: 0 };
  private readonly prefix: string;
  private readonly filter: KeyFilterCase | undefined;
  private readonly selects = (key: string): boolean =>
    key.startsWith(this.prefix) && this.filter?.selectedKeys.test(key) !== false;
  private readonly orderCheck: WatchOrderCheck;
  /** While `since` is a plain revision: when the watcher dropped its token, and the site's rollbacks until then. */
  private plainResume: { readonly call: CheckedCall; readonly rollbacks: number } | undefined;

  constructor(
    private readonly run: StoreRun,
    readonly program: ClientProgram,
    readonly bucket: string,
  ) {
    this.prefix = program.pick(['', '', 'k', 'hot-1']);
    const isFiltered = run.has('filter') && this.prefix === '' && program.between(0, 2) > 0;
    this.filter = isFiltered ? program.pick(filters) : undefined;
    this.orderCheck = new WatchOrderCheck((key) => this.selects(key) && !isLockKey(key));
    void program.repeat(
      () => !this.isStopped,
      100,
      () => this.watchOnce(),
    );
  }

  stop(): void {
    this.isStopped = true;
  }

  /** The number of times that the site has lost its history other than by a forced recovery. */
  private get rollbacks(): number {
    const { timelines, lostTimelines } = this.program.site;
    return timelines.length - lostTimelines.length;
  }

  /** A plain revision identifies no history, but a bucket that has leapt past it must reset the watcher. */
  private get lacksLineageProtection(): boolean {
    if (this.plainResume === undefined || this.plainResume.call.era !== undefined) return false;
    const floor = this.program.site.eras.currentOf(this.bucket)?.oracle.sequence.floor ?? 0;
    return floor <= Number(this.since) || this.plainResume.rollbacks !== this.rollbacks;
  }

  private async watchOnce(): Promise<void> {
    const { program, bucket, prefix, run } = this;
    const { clock } = program;
    const revision =
      this.plainResume === undefined && program.between(0, 1) === 0 ? this.orderCheck.dropToken() : undefined;
    if (revision !== undefined) {
      this.since = String(revision);
      this.plainResume = { call: this.newCall(), rollbacks: this.rollbacks };
    }
    if (run.isLoadRunning && program.between(0, 2) === 0) await pause(clock, program.pick([300, 3000, 9000]));
    if (this.lacksLineageProtection) {
      this.resetCopy();
    }
    const startCall = this.newCall();
    if (this.since === undefined) this.orderCheck.begin(startCall);
    const reader = program.watcher.openReader(
      { bucket, prefix: Buffer.from(prefix), isExact: prefix === 'hot-1', filter: this.filter?.patterns.join(' ') },
      this.since,
    );
    const calls = new Map<number, CheckedCall>();
    const confirm = (): void => {
      calls.set(reader.requestCatchUpCheck(), this.newCall());
      timer = clock.after(program.between(100, 1500), confirm);
    };
    let timer = clock.after(program.between(0, 500), confirm);
    const untilMs = clock.nowMs() + program.between(500, 6000);
    try {
      while (!this.isStopped && clock.nowMs() < untilMs) {
        const page = await reader.next();
        if (this.lacksLineageProtection) return;
        this.onPage(page, startCall, calls);
      }
    } catch (error) {
      ignoreClientError(error);
    } finally {
      timer.cancel();
      reader.close();
    }
  }

  private newCall(): CheckedCall {
    return new CheckedCall(this.program.site, this.bucket, `the watcher of ${this.program.name}`);
  }

  private resetCopy(): void {
    this.plainResume = undefined;
    this.since = undefined;
    this.localCopy.clear();
    this.revisions.clear();
  }

  private fail(description: string): never {
    throw new Violation('watch', `the watcher of ${this.program.name} in ${this.bucket}: ${description}`);
  }

  private onPage(page: WatchPage, startCall: CheckedCall, calls: ReadonlyMap<number, CheckedCall>): void {
    const { counts, program } = this;
    const { site } = program;
    const { isReset, isCaughtUp, confirms, changes } = page;
    const events = changes.map(({ op, key, revision }) => `${op} ${key} ${revision}`);
    site.trace(program.name, 'heard', {
      bucket: this.bucket,
      isReset,
      isCaughtUp,
      confirms,
      events,
      since: page.since,
    });
    counts.answers++;
    if (isReset) {
      if (page.resetReason === 'diverged' && site.timelines.length === 1)
        this.fail('its history is intact, and is called diverged');
      counts.resets++;
      this.orderCheck.onReset();
      this.orderCheck.begin(startCall);
      this.resetCopy();
    }
    this.orderCheck.onPage(page);
    for (const change of changes) this.applyChange(change);
    // A node without a leader returns the position that it was given.
    if (page.since !== this.since) this.plainResume = undefined;
    this.since = page.since;
    const call = isCaughtUp ? calls.get(confirms) : undefined;
    if (call?.era === undefined) return;
    call.check('watch', (callWindow) => validateListing(callWindow, this.localCopy, this.selects));
    this.orderCheck.onCaughtUp(call);
    counts.caughtUp++;
    this.caughtUpAtMs = call.fromMs;
    if (this.localCopy.size > 0) this.run.effects.record('watch', this.bucket);
  }

  private applyChange({ key: bytes, op, value, revision }: WatchPage['changes'][number]): void {
    const key = bytes.toString();
    const text = op === 'put' ? value?.toString() : undefined;
    this.counts.events++;
    if (!this.selects(key)) this.fail(`${op} ${key} is not among the watched keys`);
    // Only the operator deletes a ticket key.
    if (isLockKey(key) && hidesLockKeys(this.program.site) && !(op === 'del' && key.includes('/lock/')))
      this.fail(`${op} ${key} belongs to a lock`);
    if (text !== undefined && !this.program.site.timelines.some(({ values }) => values.has(text)))
      this.fail(`no client wrote ${formatValue(text)} to ${key}`);
    const lastRevision = this.revisions.get(key) ?? 0;
    if (revision < lastRevision) this.fail(`${op} ${key} ${revision} came after ${lastRevision}, without a reset`);
    this.revisions.set(key, revision);
    if (text === undefined) this.localCopy.delete(key);
    else this.localCopy.set(key, text);
  }
}
