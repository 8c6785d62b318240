/** The `scan` and `count` endpoints. A scan returns one page per request. */
import { isRingraftError, RingraftError } from '../../base/index.js';
import {
  onPassed,
  resumedAfter,
  type ScanItem,
  type ScanOptions,
  timeLeft,
  withSizes,
} from '../../client/core/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { bytesHeader, encodePublicAnswer, fitsHeader, sizesHeader } from '../../protocol/wire/index.js';
import type { Serving, Work } from './endpoint.js';
import { badRequest, type Fields, quoted } from './fields.js';
import { lifetimeFields } from './item-lifetimes.js';
import { defined, timeoutOf } from './options.js';
import type { RangeTurn } from './range-reads.js';
import { type Answer, bytesField, type Form, headersOf, keyAnswer, shownList } from './response.js';
import { maxEscapedBytes, surroundingBytes } from './response-budget.js';
import { type AskedSnapshot, askedSnapshot, prepareNotice, withSnapshot } from './scan-snapshot.js';

const defaultScanLimit = 100;
export const maxScanLimit = 10_000;
/** Memory pressure never shortens a page below this size. */
const minShareBytes = 64 * 1024;

function boundsOf(fields: Fields): ScanOptions {
  const bounds = { gte: fields.bytes('gte'), lt: fields.bytes('lt'), filter: fields.string('filter')?.split(' ') };
  return { ...rangeOptions(fields), ...defined<ScanOptions>(bounds) };
}

/** The options that scans, counts and finds share. */
export function rangeOptions(fields: Fields): Omit<ScanOptions, 'gte' | 'lt'> {
  const prefix = fields.bytes('prefix');
  const consistency = fields.string('consistency');
  if (consistency !== undefined && consistency !== 'linearizable' && consistency !== 'one') {
    throw badRequest(`the consistency of a scan must be linearizable or one, not ${quoted(consistency)}`);
  }
  const available = fields.boolean('available');
  return defined<ScanOptions>({ prefix, consistency, available, timeoutMs: timeoutOf(fields) });
}

export function scanLimitOf(fields: Fields): number {
  const limit = fields.integer('limit', 1) ?? defaultScanLimit;
  if (limit <= maxScanLimit) return limit;
  throw badRequest(`limit must be at most ${maxScanLimit}, not ${limit}; read more keys page by page`);
}

/** `after` resumes after a key of an earlier page, in the direction of the scan. */
function scanOptions(fields: Fields): ScanOptions & { readonly limit: number } {
  const bounds = boundsOf(fields);
  const after = fields.bytes('after');
  const reverse = fields.boolean('reverse');
  const keysOnly = fields.boolean('keysOnly');
  const withExpiry = fields.boolean('lifetimes');
  const options = { ...bounds, ...defined<ScanOptions>({ reverse, keysOnly, withExpiry }), limit: scanLimitOf(fields) };
  return after === undefined ? options : resumedAfter(options, after);
}

export function prepareScan(fields: Fields, bucket: string, form: Form): Work {
  const notice = prepareNotice(fields, bucket, () => pageAnswer(form, [], undefined, {}));
  if (notice !== undefined) return notice;
  const options = scanOptions(fields);
  const asked = askedSnapshot(fields, options);
  // A caller that only repeats `snapshot` would get each page from another moment, and not know it.
  if (asked !== undefined && asked.id === undefined && fields.bytes('after') !== undefined) {
    const id = fields.nameOf('snapshotId');
    throw badRequest(
      `the next page of a read snapshot requires ${id}; to start a new snapshot at a key, use gte or lt instead of after`,
    );
  }
  fields.finish();
  const run = (serving: Serving): Promise<Answer> =>
    serving.ranges.page(options.timeoutMs, (turn) => scan(serving, turn, { bucket, form, asked }, options));
  return { weight: 1, run };
}

/** Reads one item beyond the limit, to find out whether there are more. */
async function scan(
  serving: Serving,
  turn: RangeTurn,
  request: { readonly bucket: string; readonly form: Form; readonly asked: AskedSnapshot | undefined },
  options: ScanOptions & { readonly limit: number },
): Promise<Answer> {
  const { client, maxPayloadBytes } = serving;
  const { bucket, form } = request;
  const { limit } = options;
  const { answer } = await withSnapshot(serving, turn, request, async (snapshot, snapshotId) => {
    const maxBytes = maxPayloadBytes - surroundingBytes - (snapshotId?.length ?? 0);
    const page = new ScanPage(form, maxBytes, options.keysOnly === true, turn);
    page.snapshotId = snapshotId;
    page.hasLifetimes = options.withExpiry === true;
    const level = new ScanLevel();
    const items = client.scan(bucket, {
      ...options,
      ...snapshot,
      ...page.hooks,
      limit: limit + 1,
      onLevel: level.note,
    });
    const more = await page.fill(items, limit, ({ key }) => key);
    return { more, answer: page.finish(more, level.facts) };
  });
  return answer;
}

const noItemFits = (): RingraftError =>
  new RingraftError(
    'TOO_LARGE',
    'an item of the scan does not fit into a NATS message (max_payload); scan keys only, and get the value separately',
  );

/** Tracks the weakest consistency level at which any part of the response was served. */
export class ScanLevel {
  private level: 'linearizable' | 'one' = 'linearizable';

  readonly note = (level: 'linearizable' | 'one'): void => {
    this.level = level;
  };

  get facts(): { readonly consistency: string; readonly stale: boolean } {
    return { consistency: this.level, stale: this.level === 'one' };
  }
}

/** Collects the items of a scan until the message is full, or the request's time or memory budget is spent. */
export class ScanPage {
  private readonly pieces: Buffer[] = [];
  private bytes = 0;
  private last: Buffer | undefined;
  /** Set for the page of a snapshot. Its items have their expiry times, which no later request could tell. */
  snapshotId: string | undefined;
  hasLifetimes = false;

  constructor(
    private readonly form: Form,
    private readonly maxBytes: number,
    private readonly keysOnly: boolean,
    private readonly turn: RangeTurn,
    /** Converts a key or index position into the token that the client sends as `after`. */
    private readonly tokenOf: (place: Buffer) => Buffer = (key) => key,
  ) {}

  /** The options for the scan or find whose items are passed to `fill`. */
  get hooks(): ScanOptions {
    return { [timeLeft]: () => this.leftMs, [onPassed]: (place) => this.pass(place) };
  }

  private get leftMs(): number {
    return this.last === undefined ? this.turn.leftMs() : this.turn.pageLeftMs();
  }

  private pass(place: Buffer): void {
    const token = this.tokenOf(place);
    if (this.bytes + maxEscapedBytes * token.length <= this.maxBytes) this.last = token;
  }

  /**
   * Returns whether there may be more items. When its time is up, the page ends with the items that it has, possibly
   * none.
   */
  async fill<Item extends ScanItem>(
    items: AsyncIterable<Item>,
    limit: number,
    placeOf: (item: Item) => Buffer,
  ): Promise<boolean> {
    const { pieces } = this;
    try {
      for await (const item of items) {
        const isAdded = pieces.length < limit && this.add(item, this.tokenOf(placeOf(item)));
        if (!isAdded && pieces.length === 0) throw noItemFits();
        if (!isAdded || this.hasItsShare) return true;
      }
      return false;
    } catch (error) {
      if (this.last !== undefined && this.leftMs <= 0 && isRingraftError(error) && error.mayRetry) return true;
      throw error;
    }
  }

  private get hasItsShare(): boolean {
    return this.bytes >= minShareBytes && this.bytes >= this.turn.shareBytes();
  }

  /** Returns false if the item and its resume token do not fit. */
  private add(item: ScanItem, resumeAfter: Buffer): boolean {
    const piece = this.encode(item);
    const resumeBytes = maxEscapedBytes * resumeAfter.length;
    if (this.bytes + piece.length + resumeBytes > this.maxBytes) return false;
    this.pieces.push(piece);
    this.bytes += piece.length;
    this.last = resumeAfter;
    return true;
  }

  private encode(scanned: ScanItem): Buffer {
    const { key, value, revision, siblings, expiresAtMs } = scanned;
    const ofSnapshot = this.snapshotId === undefined || expiresAtMs === undefined ? undefined : { expiresAtMs };
    const expiry = this.hasLifetimes ? lifetimeFields(scanned, this.form) : ofSnapshot;
    if (this.form === 'protobuf') {
      const item = this.keysOnly ? { key, revision, ...expiry } : { key, value, revision, siblings, ...expiry };
      return encodePublicAnswer('KvScanAnswer', { items: [item] });
    }
    const fields = {
      ...bytesField('key', key),
      ...(this.keysOnly ? {} : bytesField('value', value)),
      revision,
      ...expiry,
    };
    // Leaderless buckets have no revisions, and JSON omits undefined fields.
    const shown =
      revision === 0 ? { ...fields, revision: undefined, siblings: siblings && shownList(siblings) } : fields;
    return Buffer.from(`${JSON.stringify(shown)},`);
  }

  /** `more` tells the client to request the next page, with `after` set to `resumeAfter`. */
  finish(more: boolean, level: ScanLevel['facts']): Answer {
    const next = more ? { resumeAfter: this.last, snapshotId: this.snapshotId } : undefined;
    return pageAnswer(this.form, this.pieces, next, level);
  }
}

/** Where the next page begins. */
type NextPage = { readonly resumeAfter: Buffer | undefined; readonly snapshotId: string | undefined };

function pageAnswer(
  form: Form,
  pieces: Buffer[],
  next: NextPage | undefined,
  level: Partial<ScanLevel['facts']>,
): Answer {
  const headers = headersOf(form);
  const more = next !== undefined;
  const { resumeAfter, snapshotId } = next ?? {};
  if (form === 'protobuf') {
    const rest = encodePublicAnswer('KvScanAnswer', defined({ more, resumeAfter, snapshotId, ...level }));
    return { payload: Buffer.concat([...pieces, rest]), headers };
  }
  // A client of the raw form sends the token back in a header, so it must be valid there.
  const isFit = form === 'raw' ? fitsHeader : undefined;
  const resume = resumeAfter === undefined ? {} : bytesField('resumeAfter', resumeAfter, isFit);
  const items = Buffer.concat(pieces);
  const list = items.subarray(0, Math.max(0, items.length - 1));
  const rest = Buffer.from(`],${JSON.stringify({ more, ...resume, snapshotId, ...level }).slice(1)}`);
  return { payload: Buffer.concat([Buffer.from('{"items":['), list, rest]), headers };
}

/** Counts the keys, and their stored bytes. Those are NaN if a node of release 0.2 reports no sizes. */
async function measure({ client }: Serving, bucket: string, options: ScanOptions) {
  const totals = { count: 0, bytes: 0 };
  for await (const { key, valueBytes } of client.scan(bucket, { ...options, keysOnly: true, [withSizes]: true })) {
    totals.count++;
    totals.bytes += key.length + (valueBytes ?? Number.NaN);
  }
  return totals;
}

export function prepareCount(
  fields: Fields,
  bucket: string,
  form: Form,
  _prefix: Buffer,
  headers: BusMessage['headers'],
): Work {
  const sizes = headers?.[sizesHeader] ?? 'false';
  if (sizes !== 'true' && sizes !== 'false') throw badRequest(`header ${sizesHeader} must be true or false`);
  const options = boundsOf(fields);
  const asked = askedSnapshot(fields, options);
  fields.finish();
  const run = async (serving: Serving): Promise<Answer> => {
    const { client, ranges } = serving;
    const level = new ScanLevel();
    const { count, bytes } = await ranges.count(serving, (turn) =>
      withSnapshot(serving, turn, { bucket, asked }, async (snapshot) => {
        const all = { ...options, ...snapshot, [timeLeft]: turn.leftMs, onLevel: level.note };
        const totals =
          sizes === 'true'
            ? await measure(serving, bucket, all)
            : { count: await client.count(bucket, all), bytes: Number.NaN };
        // A count does not finish a snapshot that a scan is reading.
        return { ...totals, more: asked?.id !== undefined };
      }),
    );
    const answer = keyAnswer(form, { count, ...level.facts }, 'count');
    return Number.isNaN(bytes) ? answer : { ...answer, headers: { ...answer.headers, [bytesHeader]: String(bytes) } };
  };
  return { weight: 1, run };
}
