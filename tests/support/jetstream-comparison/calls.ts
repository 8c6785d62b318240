/**
 * Draws bucket settings and KV calls from a seed. Calls are plain data, so that a failure can print them.
 *
 * A value is either far below the bucket's limits or above them, because JetStream also counts headers and its record
 * format. Only a put without a condition is too large: JetStream checks the condition first, and Ringraft the size.
 */
import { type Random, randomBetween } from '../../../src/base/index.js';

export type DrawnBucketSettings = {
  readonly history: number;
  readonly maxValueSize: number;
  readonly max_bytes: number;
  readonly allow_direct: boolean;
};

export type KvKeyFilter = string | string[];

export type DrawnWatchOptions = {
  readonly key: KvKeyFilter;
  readonly include: '' | 'history' | 'updates';
  readonly ignoreDeletes: boolean;
  readonly headers_only: boolean;
  readonly resumeFromRevision: number;
};

type Value = { readonly text: string; readonly bytes: number };

export type KvWriteCall =
  | { readonly type: 'put'; readonly key: string; readonly value: Value; readonly revision?: number }
  | { readonly type: 'create'; readonly key: string; readonly value: Value }
  | { readonly type: 'update'; readonly key: string; readonly value: Value; readonly revision: number }
  | { readonly type: 'delete' | 'purge'; readonly key: string; readonly revision?: number };

export type DrawnKvCall =
  | KvWriteCall
  | { readonly type: 'get'; readonly key: string; readonly revision?: number }
  | { readonly type: 'keys'; readonly filter: KvKeyFilter }
  | { readonly type: 'history'; readonly filter: KvKeyFilter; readonly headersOnly: boolean }
  | { readonly type: 'status' }
  | { readonly type: 'purgeDeletes'; readonly olderThanMs: number }
  | { readonly type: 'purgeBucket' }
  | { readonly type: 'setHistory'; readonly history: number }
  | { readonly type: 'watch'; readonly id: number; readonly options: DrawnWatchOptions }
  | { readonly type: 'stop'; readonly id: number };

export const isWrite = (call: DrawnKvCall): call is KvWriteCall =>
  ['put', 'create', 'update', 'delete', 'purge'].includes(call.type);

const keys = ['a', 'b', 'a.x', 'a.y', 'a.x.1', 'b.x', 'Ab-c_/=', 'c.y.1'];
const filters = ['>', '>', '>', '*', 'a.*', 'a.>', '*.x', '*.*.1', '*.y.>', 'none', 'none.>', ...keys];
/**
 * No two of these match the same key, since JetStream refuses filters that overlap. No two have the same first token:
 * with `a` and `a.>`, nats-server 2.10.27 announces another number of entries than it delivers.
 */
const disjointFilters = ['a.>', 'b', 'c.*.1', 'Ab-c_/=', 'none'];
const maxWatches = 4;
const hourMs = 3_600_000;

export function matches(filter: KvKeyFilter, key: string): boolean {
  const patternOf = (pattern: string) => pattern.replaceAll('.', '\\.').replaceAll('*', '[^.]+').replace('>', '.+');
  return [filter].flat().some((pattern) => new RegExp(`^${patternOf(pattern)}$`).test(key));
}

export type CallSourceOptions = { readonly isBefore210: boolean };

export class CallSource {
  readonly settings: DrawnBucketSettings;
  /** The successful writes in order; the revision of each is its index plus 1. */
  private readonly writtenKeys: string[] = [];
  private readonly watchIds: number[] = [];
  private drawCount = 0;
  private hugeValueCount = 0;

  constructor(
    private readonly random: Random,
    private readonly options: CallSourceOptions,
  ) {
    this.settings = {
      history: this.history(),
      maxValueSize: this.pick([-1, 400]),
      max_bytes: this.pick([-1, 200_000]),
      allow_direct: this.oneIn(2),
    };
  }

  /** Records a successful write, so that later calls can name right and wrong revisions. */
  recordWrite(key: string): number {
    return this.writtenKeys.push(key);
  }

  next(): DrawnKvCall {
    this.drawCount++;
    const key = this.pick(keys);
    const condition = () => (this.oneIn(2) ? { revision: this.revisionOf(key) } : {});
    const weightedDraws: readonly (readonly [number, () => DrawnKvCall])[] = [
      [20, () => ({ type: 'put', key, value: this.value() })],
      [3, () => ({ type: 'put', key, value: { ...this.value(), bytes: this.largeValueBytes() } })],
      [4, () => ({ type: 'put', key, value: this.value(), revision: this.oneIn(2) ? 0 : this.revisionOf(key) })],
      [7, () => ({ type: 'create', key, value: this.value() })],
      [9, () => ({ type: 'update', key, value: this.value(), revision: this.revisionOf(key) })],
      [8, () => ({ type: 'delete', key, ...condition() })],
      [4, () => ({ type: 'purge', key, ...condition() })],
      [8, () => ({ type: 'get', key })],
      [7, () => ({ type: 'get', key, revision: this.revisionOf(key) })],
      [5, () => ({ type: 'keys', filter: this.filter() })],
      [6, () => ({ type: 'history', filter: this.filter(), headersOnly: this.oneIn(4) })],
      [6, () => ({ type: 'status' })],
      // All markers are older, or none is: an age in between would depend on the speed of the run.
      [2, () => ({ type: 'purgeDeletes', olderThanMs: this.pick([-hourMs, hourMs]) })],
      [1, () => ({ type: this.oneIn(3) ? 'purgeBucket' : 'status' })],
      [2, () => ({ type: 'setHistory', history: this.history() })],
      [10, () => this.watchOrStop()],
    ];
    return this.pick(weightedDraws.flatMap(([weight, draw]) => new Array<() => DrawnKvCall>(weight).fill(draw)))();
  }

  /** The calls that end a run: they stop the watches, and show all that the bucket holds. */
  finalCalls(): DrawnKvCall[] {
    const stops = this.watchIds.splice(0).map((id): DrawnKvCall => ({ type: 'stop', id }));
    return [{ type: 'history', filter: '>', headersOnly: false }, { type: 'status' }, ...stops];
  }

  private watchOrStop(): DrawnKvCall {
    if (this.between(1, maxWatches) <= this.watchIds.length)
      return { type: 'stop', id: this.watchIds.shift() as number };
    this.watchIds.push(this.drawCount);
    const options: DrawnWatchOptions = {
      key: this.filter(),
      include: this.pick(['', '', 'history', 'updates']),
      ignoreDeletes: this.oneIn(4),
      headers_only: this.oneIn(4),
      // Releases of nats-server disagree about a start beyond the next revision.
      resumeFromRevision: this.oneIn(4) ? this.between(1, this.writtenKeys.length + 1) : 0,
    };
    return { type: 'watch', id: this.drawCount, options };
  }

  /** The key's last revision, one of its older ones, one of any key, or one that does not exist yet. Never 0. */
  private revisionOf(key: string): number {
    const keyRevisions = this.writtenKeys.flatMap((writtenKey, index) => (writtenKey === key ? [index + 1] : []));
    if (keyRevisions.length === 0 || this.oneIn(4)) return this.between(1, this.writtenKeys.length + 2);
    return this.pick(keyRevisions.slice(this.oneIn(3) ? -6 : -1));
  }

  private value(): Value {
    const text = `v${this.drawCount}`;
    if (this.oneIn(12)) return { text, bytes: 0 };
    return { text, bytes: this.between(5, 40) };
  }

  /** A bucket without limits gets only one huge value, because Ringraft limits the size of a key's history. */
  private largeValueBytes(): number {
    if (this.oneIn(2)) return 401;
    const isUnlimited = this.settings.maxValueSize < 0 && this.settings.max_bytes < 0;
    return isUnlimited && this.hugeValueCount++ > 0 ? 10_000 : 250_000;
  }

  private filter(): KvKeyFilter {
    if (!this.oneIn(5)) return this.pick(filters);
    const first = this.pick(disjointFilters);
    const otherFilters = disjointFilters.filter((other) => other !== first && this.oneIn(2));
    // The client refuses to send several filters to a nats-server before 2.10.
    return this.options.isBefore210 ? first : [first, ...otherFilters];
  }

  private history(): number {
    return this.pick([1, 1, 2, 3, 5, this.between(1, 64)]);
  }

  private between(min: number, max: number): number {
    return randomBetween(this.random, min, max);
  }

  private oneIn(count: number): boolean {
    return this.between(1, count) === 1;
  }

  private pick<const T>(choices: readonly T[]): T {
    return choices[this.between(0, choices.length - 1)] as T;
  }
}
