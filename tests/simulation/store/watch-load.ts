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
import { pause } from '../../../src/base/index.js';
import { Violation } from '../checks.js';
import { type Filter, filters } from './keys.js';
import { expected, type Program } from './program.js';
import { Call, wrongListing } from './reads.js';
import type { Run } from './run.js';
import { shown } from './truth.js';
import { type Page, WatchOrder } from './watch-order.js';

export class WatchLoad {
  private readonly copy = new Map<string, string>();
  private readonly revisions = new Map<string, number>();
  private since: string | undefined;
  /** The timeline and the arrival time of the last page, which a node may have sent a little earlier. */
  private heard = { timelines: 1, atMs: 0 };
  private isStopped = false;
  /** The time of its last request that found it caught up, in a settled bucket. */
  caughtUpMs = 0;
  readonly counts = { answers: 0, events: 0, caughtUp: 0, resets: 0 };
  private readonly prefix: string;
  private readonly filter: Filter | undefined;
  private readonly selects = (key: string): boolean =>
    key.startsWith(this.prefix) && this.filter?.selected.test(key) !== false;
  private readonly order: WatchOrder;
  /** While `since` is a plain revision: when the watcher dropped its token, and the site's rollbacks until then. */
  private plain: { readonly call: Call; readonly rollbacks: number } | undefined;

  constructor(
    private readonly run: Run,
    readonly program: Program,
    readonly bucket: string,
  ) {
    this.prefix = program.pick(['', '', 'k', 'hot-1']);
    const isFiltered = run.has('filter') && this.prefix === '' && program.between(0, 2) > 0;
    this.filter = isFiltered ? program.pick(filters) : undefined;
    this.order = new WatchOrder(this.selects);
    void program.repeat(
      () => !this.isStopped,
      100,
      () => this.attend(),
    );
  }

  stop(): void {
    this.isStopped = true;
  }

  get isRefused(): boolean {
    return this.filter !== undefined && this.program.site.withholds('wildcardFilters');
  }

  /** The number of times that the site has lost its history other than by a forced recovery. */
  private get rollbacks(): number {
    const { timelines, lostTimelines } = this.program.site;
    return timelines.length - lostTimelines.length;
  }

  /**
   * Whether its history was lost while it may have had a token of release 0.2, which identifies no history. A plain
   * revision identifies none either, but a bucket that has leapt past it must reset the watcher.
   */
  private get isUnprotected(): boolean {
    const { beganWithoutLineage, lineageSinceMs, timelines, eras } = this.program.site;
    if (this.plain !== undefined && this.plain.call.era === undefined) {
      const floor = eras.of(this.bucket)?.truth.sequence.floor ?? 0;
      if (floor <= Number(this.since) || this.plain.rollbacks !== this.rollbacks) return true;
    }
    return beganWithoutLineage && this.heard.atMs < lineageSinceMs + 4000 && this.heard.timelines < timelines.length;
  }

  private async attend(): Promise<void> {
    const { program, bucket, prefix, run } = this;
    const { site, clock } = program;
    const revision = this.plain === undefined && program.between(0, 1) === 0 ? this.order.dropToken() : undefined;
    if (revision !== undefined) {
      this.since = String(revision);
      this.plain = { call: this.newCall(), rollbacks: this.rollbacks };
    }
    if (run.isLoaded && program.between(0, 2) === 0) await pause(clock, program.pick([300, 3000, 9000]));
    if (this.isUnprotected) {
      this.forget();
      this.heard = { timelines: site.timelines.length, atMs: site.world.nowMs };
    }
    const began = this.newCall();
    if (this.since === undefined) this.order.begin(began);
    const reader = program.watcher.read(
      { bucket, prefix: Buffer.from(prefix), isExact: prefix === 'hot-1', filter: this.filter?.patterns.join(' ') },
      this.since,
    );
    const calls = new Map<number, Call>();
    const confirm = (): void => {
      calls.set(reader.confirm(), this.newCall());
      timer = clock.after(program.between(100, 1500), confirm);
    };
    let timer = clock.after(program.between(0, 500), confirm);
    const untilMs = clock.nowMs() + program.between(500, 6000);
    try {
      while (!this.isStopped && clock.nowMs() < untilMs) {
        const page = await reader.next();
        if (this.isUnprotected) return;
        this.hear(page, began, calls);
      }
    } catch (error) {
      expected(error);
    } finally {
      timer.cancel();
      reader.close();
    }
  }

  private newCall(): Call {
    return new Call(this.program.site, this.bucket, `the watcher of ${this.program.name}`);
  }

  private forget(): void {
    this.plain = undefined;
    this.since = undefined;
    this.copy.clear();
    this.revisions.clear();
  }

  private fail(what: string): never {
    throw new Violation('watch', `the watcher of ${this.program.name} in ${this.bucket}: ${what}`);
  }

  private hear(page: Page, began: Call, calls: ReadonlyMap<number, Call>): void {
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
      this.order.onReset();
      this.order.begin(began);
      this.forget();
    }
    this.order.hear(page);
    for (const change of changes) this.take(change);
    // A node without a leader returns the position that it was given.
    if (page.since !== this.since) this.plain = undefined;
    this.since = page.since;
    this.heard = { timelines: site.timelines.length, atMs: site.world.nowMs };
    const call = isCaughtUp ? calls.get(confirms) : undefined;
    if (call?.era === undefined) return;
    call.judge('watch', (moment) => wrongListing(moment, this.copy, this.selects));
    this.order.onCaughtUp(call);
    counts.caughtUp++;
    this.caughtUpMs = call.fromMs;
    if (this.copy.size > 0) this.run.effects.note('watch', this.bucket);
  }

  private take({ key: bytes, op, value, revision }: Page['changes'][number]): void {
    const key = bytes.toString();
    const text = op === 'put' ? value?.toString() : undefined;
    this.counts.events++;
    if (!this.selects(key)) this.fail(`${op} ${key} is not among the watched keys`);
    if (text !== undefined && !this.program.site.timelines.some(({ values }) => values.has(text)))
      this.fail(`no client wrote ${shown(text)} to ${key}`);
    const last = this.revisions.get(key) ?? 0;
    if (revision < last) this.fail(`${op} ${key} ${revision} came after ${last}, without a reset`);
    this.revisions.set(key, revision);
    if (text === undefined) this.copy.delete(key);
    else this.copy.set(key, text);
  }
}
