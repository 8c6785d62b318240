/** The `scan` and `count` endpoints. A scan returns one page per request. */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import {
  onPassed,
  resumedAfter,
  type ScanItem,
  type ScanOptions,
  timeLeft,
  withSizes,
} from '../../../protocol/calls/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { bytesHeader, encodePublicResponse, fitsHeader, sizesHeader } from '../../../protocol/wire/index.js';
import type { RangeReadBudget } from '../admission/range-read-admission.js';
import type { PreparedRequest, RequestContext } from '../endpoint.js';
import { badRequest, quoted, type RequestFieldReader } from '../requests/fields.js';
import { omitUndefined, timeoutOf } from '../requests/options.js';
import {
  bytesField,
  type EncodedResponse,
  encodeJson,
  formatByteList,
  headersOf,
  keyResponse,
  maxJsonBytesPerByte,
  responseOverheadBytes,
  type WireForm,
} from '../responses/response.js';
import { parseSnapshotRequest, prepareRenewOrRelease, type RequestedSnapshot, withSnapshot } from './scan-snapshot.js';

const defaultScanLimit = 100;
export const maxScanLimit = 10_000;
/** Memory pressure never shortens a page below this size. */
const minPageBytes = 64 * 1024;

function boundsOf(fields: RequestFieldReader): ScanOptions {
  const bounds = { gte: fields.bytes('gte'), lt: fields.bytes('lt'), filter: fields.string('filter')?.split(' ') };
  return { ...rangeOptions(fields), ...omitUndefined<ScanOptions>(bounds) };
}

/** The options that scans, counts and finds share. */
export function rangeOptions(fields: RequestFieldReader): Omit<ScanOptions, 'gte' | 'lt'> {
  const prefix = fields.bytes('prefix');
  const consistency = fields.string('consistency');
  if (consistency !== undefined && consistency !== 'linearizable' && consistency !== 'one') {
    throw badRequest(`the consistency of a scan must be linearizable or one, not ${quoted(consistency)}`);
  }
  const available = fields.boolean('available');
  return omitUndefined<ScanOptions>({ prefix, consistency, available, timeoutMs: timeoutOf(fields) });
}

export function scanLimitOf(fields: RequestFieldReader): number {
  const limit = fields.integer('limit', 1) ?? defaultScanLimit;
  if (limit <= maxScanLimit) return limit;
  throw badRequest(`limit must be at most ${maxScanLimit}, not ${limit}; read more keys page by page`);
}

/** `after` resumes after a key of an earlier page, in the direction of the scan. */
function scanOptions(fields: RequestFieldReader): ScanOptions & { readonly limit: number } {
  const bounds = boundsOf(fields);
  const after = fields.bytes('after');
  const reverse = fields.boolean('reverse');
  const keysOnly = fields.boolean('keysOnly');
  const withExpiry = fields.boolean('lifetimes');
  const options = {
    ...bounds,
    ...omitUndefined<ScanOptions>({ reverse, keysOnly, withExpiry }),
    limit: scanLimitOf(fields),
  };
  return after === undefined ? options : resumedAfter(options, after);
}

export function prepareScan(fields: RequestFieldReader, bucket: string, form: WireForm): PreparedRequest {
  const noticeRequest = prepareRenewOrRelease(fields, bucket, () => pageResponse(form, [], undefined, {}));
  if (noticeRequest !== undefined) return noticeRequest;
  const options = scanOptions(fields);
  const snapshotRequest = parseSnapshotRequest(fields, options);
  // A caller that only repeats `snapshot` would get each page from another moment, and not know it.
  if (snapshotRequest !== undefined && snapshotRequest.id === undefined && fields.bytes('after') !== undefined) {
    const id = fields.nameOf('snapshotId');
    throw badRequest(
      `the next page of a read snapshot requires ${id}; to start a new snapshot at a key, use gte or lt instead of after`,
    );
  }
  fields.finish();
  const run = (context: RequestContext): Promise<EncodedResponse> =>
    context.rangeReads.runPage(options.timeoutMs, (budget) =>
      scan(context, budget, { bucket, form, snapshotRequest }, options),
    );
  return { weight: 1, run };
}

/** Reads one item beyond the limit, to find out whether there are more. */
async function scan(
  context: RequestContext,
  budget: RangeReadBudget,
  request: {
    readonly bucket: string;
    readonly form: WireForm;
    readonly snapshotRequest: RequestedSnapshot | undefined;
  },
  options: ScanOptions & { readonly limit: number },
): Promise<EncodedResponse> {
  const { router, maxPayloadBytes } = context;
  const { bucket, form } = request;
  const { limit } = options;
  const { response } = await withSnapshot(context, budget, request, async (snapshot, snapshotId) => {
    const maxBytes = maxPayloadBytes - responseOverheadBytes - (snapshotId?.length ?? 0);
    const page = new ScanPageBuilder(form, maxBytes, options.keysOnly === true, budget);
    page.snapshotId = snapshotId;
    page.hasLifetimes = options.withExpiry === true;
    const level = new ScanLevelTracker();
    const items = router.scan(bucket, {
      ...options,
      ...snapshot,
      ...page.scanHooks,
      limit: limit + 1,
      onLevel: level.record,
    });
    const more = await page.fill(items, limit, ({ key }) => key);
    return { more, response: page.finish(more, level.responseFields) };
  });
  return response;
}

const itemTooLargeError = (): RingraftError =>
  new RingraftError(
    'TOO_LARGE',
    'an item of the scan does not fit into a NATS message (max_payload); scan keys only, and get the value separately',
  );

/** Tracks the weakest consistency level at which any part of the response was served. */
export class ScanLevelTracker {
  private level: 'linearizable' | 'one' = 'linearizable';

  readonly record = (level: 'linearizable' | 'one'): void => {
    this.level = level;
  };

  get responseFields(): { readonly consistency: string; readonly stale: boolean } {
    return { consistency: this.level, stale: this.level === 'one' };
  }
}

/** Collects the items of a scan until the message is full, or the request's time or memory budget is spent. */
export class ScanPageBuilder {
  private readonly chunks: Buffer[] = [];
  private bytes = 0;
  private resumeToken: Buffer | undefined;
  /** Set for the page of a snapshot. Its items have their expiry times, which no later request could tell. */
  snapshotId: string | undefined;
  hasLifetimes = false;

  constructor(
    private readonly form: WireForm,
    private readonly maxBytes: number,
    private readonly keysOnly: boolean,
    private readonly budget: RangeReadBudget,
    /** Converts a key or index position into the token that the client sends as `after`. */
    private readonly tokenOf: (position: Buffer) => Buffer = (key) => key,
  ) {}

  /** The options for the scan or find whose items are passed to `fill`. */
  get scanHooks(): ScanOptions {
    return {
      [timeLeft]: () => this.remainingMs,
      [onPassed]: (position) => this.advanceResumeToken(position),
    };
  }

  private get remainingMs(): number {
    return this.resumeToken === undefined ? this.budget.remainingMs() : this.budget.pageRemainingMs();
  }

  private advanceResumeToken(position: Buffer): void {
    const token = this.tokenOf(position);
    if (this.bytes + maxJsonBytesPerByte * token.length <= this.maxBytes) this.resumeToken = token;
  }

  /**
   * Returns whether there may be more items. When its time is up, the page ends with the items that it has, possibly
   * none.
   */
  async fill<Item extends ScanItem>(
    items: AsyncIterable<Item>,
    limit: number,
    positionOf: (item: Item) => Buffer,
  ): Promise<boolean> {
    const { chunks } = this;
    try {
      for await (const item of items) {
        const isAdded = chunks.length < limit && this.add(item, this.tokenOf(positionOf(item)));
        if (!isAdded && chunks.length === 0) throw itemTooLargeError();
        if (!isAdded || this.hasUsedMemoryShare) return true;
      }
      return false;
    } catch (error) {
      if (this.resumeToken !== undefined && this.remainingMs <= 0 && isRingraftError(error) && error.mayRetry)
        return true;
      throw error;
    }
  }

  private get hasUsedMemoryShare(): boolean {
    return this.bytes >= minPageBytes && this.bytes >= this.budget.memoryShareBytes();
  }

  /** Returns false if the item and its resume token do not fit. */
  private add(item: ScanItem, resumeAfter: Buffer): boolean {
    const resumeBytes = maxJsonBytesPerByte * resumeAfter.length;
    const chunk = this.encode(item, this.maxBytes - resumeBytes);
    if (this.bytes + chunk.length + resumeBytes > this.maxBytes) return false;
    this.chunks.push(chunk);
    this.bytes += chunk.length;
    this.resumeToken = resumeAfter;
    return true;
  }

  private encode(scanItem: ScanItem, maxBytes: number): Buffer {
    const { key, value, revision, siblings, expiresAtMs } = scanItem;
    const snapshotExpiry = this.snapshotId === undefined || expiresAtMs === undefined ? undefined : { expiresAtMs };
    const expiry = this.hasLifetimes ? lifetimeFields(scanItem, this.form) : snapshotExpiry;
    if (this.form === 'protobuf') {
      const item = this.keysOnly ? { key, revision, ...expiry } : { key, value, revision, siblings, ...expiry };
      return encodePublicResponse('KvScanAnswer', { items: [item] });
    }
    const fields = {
      ...bytesField('key', key),
      ...(this.keysOnly ? {} : bytesField('value', value)),
      revision,
      ...expiry,
    };
    // Leaderless buckets have no revisions, and JSON omits undefined fields.
    const json =
      revision === 0 ? { ...fields, revision: undefined, siblings: siblings && formatByteList(siblings) } : fields;
    return encodeJson(json, maxBytes, ',');
  }

  /** `more` tells the client to request the next page, with `after` set to `resumeAfter`. */
  finish(more: boolean, level: ScanLevelTracker['responseFields']): EncodedResponse {
    const nextPage = more ? { resumeAfter: this.resumeToken, snapshotId: this.snapshotId } : undefined;
    return pageResponse(this.form, this.chunks, nextPage, level);
  }
}

/** Where the next page begins. */
type NextPage = { readonly resumeAfter: Buffer | undefined; readonly snapshotId: string | undefined };

function pageResponse(
  form: WireForm,
  chunks: Buffer[],
  nextPage: NextPage | undefined,
  level: Partial<ScanLevelTracker['responseFields']>,
): EncodedResponse {
  const headers = headersOf(form);
  const more = nextPage !== undefined;
  const { resumeAfter, snapshotId } = nextPage ?? {};
  if (form === 'protobuf') {
    const trailer = encodePublicResponse('KvScanAnswer', omitUndefined({ more, resumeAfter, snapshotId, ...level }));
    return { payload: Buffer.concat([...chunks, trailer]), headers };
  }
  // A client of the raw form sends the token back in a header, so it must be valid there.
  const acceptsText = form === 'raw' ? fitsHeader : undefined;
  const resumeField = resumeAfter === undefined ? {} : bytesField('resumeAfter', resumeAfter, acceptsText);
  const items = Buffer.concat(chunks);
  const list = items.subarray(0, Math.max(0, items.length - 1));
  const trailer = Buffer.from(`],${JSON.stringify({ more, ...resumeField, snapshotId, ...level }).slice(1)}`);
  return { payload: Buffer.concat([Buffer.from('{"items":['), list, trailer]), headers };
}

/** Counts the keys, and their stored bytes. */
async function countWithSizes({ router }: RequestContext, bucket: string, options: ScanOptions) {
  const totals = { count: 0, bytes: 0 };
  for await (const { key, valueBytes = 0 } of router.scan(bucket, { ...options, keysOnly: true, [withSizes]: true })) {
    totals.count++;
    totals.bytes += key.length + valueBytes;
  }
  return totals;
}

export function prepareCount(
  fields: RequestFieldReader,
  bucket: string,
  form: WireForm,
  _prefix: Buffer,
  headers: BusMessage['headers'],
): PreparedRequest {
  const sizesValue = headers?.[sizesHeader] ?? 'false';
  if (sizesValue !== 'true' && sizesValue !== 'false') throw badRequest(`header ${sizesHeader} must be true or false`);
  const options = boundsOf(fields);
  const snapshotRequest = parseSnapshotRequest(fields, options);
  fields.finish();
  const run = async (context: RequestContext): Promise<EncodedResponse> => {
    const { router, rangeReads } = context;
    const level = new ScanLevelTracker();
    const { count, bytes } = await rangeReads.runCount(context, (budget) =>
      withSnapshot(context, budget, { bucket, snapshotRequest }, async (snapshot) => {
        const countOptions = {
          ...options,
          ...snapshot,
          [timeLeft]: budget.remainingMs,
          onLevel: level.record,
        };
        const totals =
          sizesValue === 'true'
            ? await countWithSizes(context, bucket, countOptions)
            : { count: await router.count(bucket, countOptions), bytes: undefined };
        // A count does not finish a snapshot that a scan is reading.
        return { ...totals, more: snapshotRequest?.id !== undefined };
      }),
    );
    const response = keyResponse(form, { count, ...level.responseFields }, 'count');
    return bytes === undefined
      ? response
      : { ...response, headers: { ...response.headers, [bytesHeader]: String(bytes) } };
  };
  return { weight: 1, run };
}

/** The fields that `lifetimes` adds to the items of a scan: what ends a key, which an export must know. */
function lifetimeFields({ expiresAtMs, lease, memberExpiries }: ScanItem, form: WireForm): object {
  const isProtobuf = form === 'protobuf';
  return {
    ...(expiresAtMs !== undefined && { expiresAtMs }),
    ...(lease && {
      ...(isProtobuf ? { lease: lease.name } : bytesField('lease', lease.name)),
      leaseRevision: lease.revision,
    }),
    ...(memberExpiries && { memberExpiries: isProtobuf ? JSON.stringify(memberExpiries) : memberExpiries }),
  };
}
