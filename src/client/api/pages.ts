/** A scan page by page: the next one is asked for while the present one is used. */
import { checkedOptions, isRingraftError, RingraftError } from '../../base/index.js';
import {
  addExpiries,
  boundsAfter,
  type KeyClient,
  outOfTime,
  type ScanBounds,
  type ScanItem,
  type ScanOptions,
  scanBounds,
  scanLimit,
  scanOptions,
  timeLeft,
  toScanItem,
} from '../direct/index.js';
import type { Exchange } from './exchange.js';
import type { Place } from './key-question.js';
import { besideOf, deniedList, type Page, type PageRequest, ScanQuestion } from './scan-question.js';

/** Most items of a page, with values and without. */
const pageItems = 1000;
const pageKeys = 5000;

export type PagesParts = {
  readonly exchange: Exchange;
  /** For scans that name none. */
  readonly timeoutMs: number;
  readonly client: Pick<KeyClient, 'batch' | 'get'>;
  /** Throws NOT_FOUND for a bucket that cannot be. */
  readonly placeOf: () => Place;
};

/** What all keys of the scan begin with, as far as its options say it. */
function commonPrefix({ prefix }: ScanOptions, { gte, lt }: ScanBounds): Buffer {
  let length = 0;
  if (lt !== undefined) while (length < Math.min(gte.length, lt.length) && gte[length] === lt[length]) length++;
  return prefix !== undefined && prefix.length > length ? Buffer.from(prefix) : gte.subarray(0, length);
}

/** Items in the order of their keys. Nothing is asked, and nothing checked, before the first one is wanted. */
export async function* scanPages(parts: PagesParts, options: ScanOptions): AsyncGenerator<ScanItem> {
  checkedOptions(options, scanOptions);
  if (options.withOver === true)
    throw new RingraftError('BAD_REQUEST', 'withOver cannot be asked for on the public subjects');
  parts.exchange.checkOpen();
  const pages = new Pages(parts, options);
  for (let next = pages.fetch(); next !== undefined; ) {
    const page = await next;
    pages.noteLevel(page.level);
    next = pages.fetch();
    // Whoever stops in the middle of a page does not want to hear what became of the next one.
    next?.catch(() => {});
    for (const pair of page.pairs) yield toScanItem(pair);
  }
}

class Pages {
  private readonly place: Place;
  private bounds: ScanBounds | undefined;
  private readonly prefix: Buffer;
  private readonly reverse: boolean;
  private readonly keysOnly: boolean;
  private consistency: PageRequest['consistency'];
  private level: Page['level'] | undefined;
  private left: number;
  private hasBegun = false;

  constructor(
    private readonly parts: PagesParts,
    private readonly options: ScanOptions,
  ) {
    this.place = parts.placeOf();
    this.bounds = scanBounds(options);
    this.left = scanLimit(options);
    this.prefix = this.bounds === undefined ? Buffer.alloc(0) : commonPrefix(options, this.bounds);
    this.reverse = options.reverse ?? false;
    this.keysOnly = options.keysOnly ?? false;
    const { consistency } = options;
    // Levels between the two are served as linearizable.
    if (consistency) this.consistency = consistency === 'one' ? 'one' : 'linearizable';
  }

  noteLevel(level: Page['level']): void {
    if (level === this.level) return;
    this.level = level;
    this.options.onLevel?.(level);
  }

  /** undefined: nothing is left to come. Call it again when the page is there. */
  fetch(): Promise<Page> | undefined {
    const { bounds, left } = this;
    return bounds === undefined || left <= 0 ? undefined : this.page(bounds);
  }

  private async page(bounds: ScanBounds): Promise<Page> {
    const { reverse, options } = this;
    if ((options[timeLeft]?.() ?? 1) <= 0) throw outOfTime();
    const limit = Math.min(this.left, this.keysOnly ? pageKeys : pageItems);
    const page = await this.ask(bounds, limit, this.keysOnly).catch((error: unknown) => {
      if (!isRingraftError(error, 'TOO_LARGE') || this.keysOnly) throw error;
      return this.largeItem(bounds);
    });
    const { pairs, resumeAfter, level } = page;
    this.hasBegun = true;
    this.left -= pairs.length;
    this.bounds = resumeAfter === undefined ? undefined : boundsAfter(bounds, resumeAfter, reverse);
    // Where there was no leader for this page the others do not wait for one either.
    if (level === 'one') this.consistency = 'one';
    if (options.withExpiry === true && pairs.length > 0) {
      await addExpiries((asked) => this.parts.client.batch(this.place.bucket, asked), pairs);
    }
    return page;
  }

  private ask(bounds: ScanBounds, limit: number, keysOnly: boolean): Promise<Page> {
    const { parts, reverse, consistency, options } = this;
    const { available, timeoutMs = parts.timeoutMs } = options;
    const asked = {
      bounds,
      prefix: this.prefix,
      reverse,
      keysOnly,
      limit,
      consistency,
      available: available ?? undefined,
    };
    const forMs = this.hasBegun ? (options.stallTimeoutMs ?? timeoutMs) : timeoutMs;
    return parts.exchange.ask(new ScanQuestion(this.place, asked), forMs ?? parts.timeoutMs).catch((error: unknown) => {
      throw isRingraftError(error, 'DENIED') ? deniedList(error) : error;
    });
  }

  /** The first item finds no room in the answer to a scan: its value is read alone. */
  private async largeItem(bounds: ScanBounds): Promise<Page> {
    const page = await this.ask(bounds, 1, true);
    const { place, parts } = this;
    const pairs: Page['pairs'] = [];
    for (const { key } of page.pairs) {
      const found = await parts.client.get(place.bucket, key, { consistency: this.consistency ?? 'linearizable' });
      if (found === undefined) continue;
      const { value, revision, siblings } = found;
      pairs.push({ key, value, revision, expiresAtMs: 0, beside: besideOf(siblings) });
    }
    return { ...page, pairs };
  }
}
