/** Presents the versions of an ordered bucket as the messages of a stream. */
import { isRingraftError, RingraftError } from '../../base/index.js';
import {
  type KeySelection,
  type OrderedBucket,
  type OrderedReads,
  retainedVersionsQuery,
} from '../../node/watch/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import {
  defaultMarkerTtlMs,
  KeyChange,
  type KeyFilter,
  type MapBucket,
  Mark,
  maxTtlMs,
  type OrderedKeyVersion,
  positionAfter,
  responseTooLargeAdvice,
  type VersionPage,
  WildcardFilter,
} from '../../protocol/wire/index.js';

const noHeaders: BusHeaders = {};
const createHeaders: BusHeaders = { 'Nats-Expected-Last-Subject-Sequence': '0' };
const deleteHeaders: BusHeaders = { 'KV-Operation': 'DEL' };
const purgeHeaders: BusHeaders = { 'KV-Operation': 'PURGE', 'Nats-Rollup': 'sub' };
/** nats-server sends no `KV-Operation` here, so clients older than its markers take an expiry for an empty value. */
const expiryHeaders: BusHeaders = { ...purgeHeaders, 'Nats-Marker-Reason': 'MaxAge' };

/** The headers as nats-server sends them, for a kind of consumer that no client older than its markers makes. */
export function natsServerHeaders(headers: BusHeaders): BusHeaders {
  if (headers['Nats-Marker-Reason'] === undefined) return headers;
  const { 'KV-Operation': _, ...remainingHeaders } = headers;
  return remainingHeaders;
}

/** In the format of Go's durations, such as `1m30s`. */
function formatTtl(ms: number): string {
  if (ms >= maxTtlMs) return 'never';
  if (ms < 1000) return `${ms}ms`;
  const [hours, minutes] = [Math.floor(ms / 3_600_000), Math.floor(ms / 60_000)];
  return `${hours > 0 ? `${hours}h` : ''}${minutes > 0 ? `${minutes % 60}m` : ''}${(ms % 60_000) / 1000}s`;
}

/** JetStream has no way to say that earlier versions were dropped for their size. */
export const withGapHeader = (headers: BusHeaders, afterGap: boolean | undefined): BusHeaders =>
  afterGap === true ? { ...headers, 'Ringraft-After-Gap': 'true' } : headers;

export const headersOf = (
  version: Parameters<typeof jetStreamHeadersOf>[0] & Pick<OrderedKeyVersion, 'afterGap'>,
  bucket: MapBucket,
): BusHeaders => withGapHeader(jetStreamHeadersOf(version, bucket), version.afterGap);

/** Headers are derived from the version. `Nats-TTL` tells how long a version stays, unless that is the bucket's TTL. */
function jetStreamHeadersOf(
  {
    kind,
    mark = Mark.Plain,
    writtenAtMs,
    expiresAtMs,
    isCreate,
    ownTtlMs,
  }: Pick<OrderedKeyVersion, 'kind' | 'writtenAtMs' | 'expiresAtMs' | 'isCreate' | 'ownTtlMs'> & {
    readonly mark?: Mark;
  },
  { ttlMs, markerTtlMs }: MapBucket,
): BusHeaders {
  if (kind === KeyChange.Put) {
    const [headers, lifetimeMs] = [isCreate ? createHeaders : noHeaders, expiresAtMs - writtenAtMs];
    return lifetimeMs > 0 && lifetimeMs !== ttlMs ? { ...headers, 'Nats-TTL': formatTtl(lifetimeMs) } : headers;
  }
  if (mark < Mark.Transient) return mark === Mark.Plain ? deleteHeaders : purgeHeaders;
  const headers = kind === KeyChange.Expire ? expiryHeaders : purgeHeaders;
  return { ...headers, 'Nats-TTL': formatTtl(ownTtlMs || (markerTtlMs ?? defaultMarkerTtlMs(ttlMs))) };
}

/**
 * Whether JetStream would have the version as a message at `wallMs`. It removes each older version when its TTL
 * has passed, whereas they stay here until the key is written or expires.
 */
export function isVisibleAsMessage(version: OrderedKeyVersion, { ttlMs }: MapBucket, wallMs: number): boolean {
  const { mark, expiresAtMs, isSuperseded, writtenAtMs, ownTtlMs } = version;
  const lifetimeMs = Math.min(ttlMs || Infinity, ownTtlMs || Infinity);
  const endMs = isSuperseded ? writtenAtMs + lifetimeMs : expiresAtMs;
  return mark !== Mark.Hidden && (endMs === 0 || endMs > wallMs);
}

export const visibleMessagesIn = ({ versions, wallMs }: VersionPage, bucket: MapBucket): readonly OrderedKeyVersion[] =>
  versions.filter((version) => isVisibleAsMessage(version, bucket, wallMs));

/** No header can have such a subject. */
export const hasLineBreak = (subject: string): boolean => /[\r\n]/.test(subject);

export const selectionOf = ({
  prefix,
  isOneKey,
}: {
  readonly prefix: string;
  readonly isOneKey: boolean;
}): KeySelection => ({
  prefix: Buffer.from(prefix),
  isExact: isOneKey,
});

/**
 * With the filter itself, the leader of an ordered bucket reads only the records that match. It accepts fewer filters than
 * JetStream, so the caller must still test each key.
 */
export function narrowSelectionOf(filter: KeyFilter): KeySelection {
  const selection = selectionOf(filter);
  if (filter.isOneKey || filter.patterns.includes(`${filter.prefix}>`)) return selection;
  try {
    return { ...selection, filter: new WildcardFilter(filter.patterns) };
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return selection;
  }
}

export const allKeysSelection = selectionOf({ prefix: '', isOneKey: false });

/** Clients wait five seconds. */
export const readTimeoutMs = 4000;

/**
 * Yields the pages of retained versions after a revision, without their values, up to the bucket's newest revision at the
 * start.
 */
export async function* pagesWithoutValues(
  reads: Pick<OrderedReads, 'read'>,
  bucket: OrderedBucket,
  selection: KeySelection,
  initialQuery: Partial<typeof retainedVersionsQuery> = {},
): AsyncGenerator<VersionPage> {
  let query = { ...retainedVersionsQuery, withoutValues: true, ...initialQuery };
  for (let lastRevision: number | undefined; lastRevision === undefined || query.after < lastRevision;) {
    const page = await reads.read(bucket, selection, query, readTimeoutMs);
    if (page.isDiverged) throw new RingraftError('BUSY', 'the bucket was rolled back during the read; retry');
    lastRevision ??= page.head.revision;
    yield page;
    query = { ...query, ...positionAfter(page), maxCount: retainedVersionsQuery.maxCount };
  }
}

/** An allowance for the key and the headers that accompany a value. */
const valueOverheadBytes = 8192;

export const valueTooLargeMessage = (valueBytes: number): string =>
  `a value of ${valueBytes} bytes ${responseTooLargeAdvice(valueBytes + valueOverheadBytes)}`;
