/** Presents the versions of an ordered bucket as the messages of a stream. */
import { RingraftError } from '../../base/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import {
  KeyChange,
  type KeyVersion,
  type MapBucket,
  Mark,
  maxTtlMs,
  positionAfter,
  responseNeedsWords,
  usualMarkerTtlMs,
  type VersionPage,
} from '../../protocol/wire/index.js';
import { type OrderedBucket, type OrderedReads, retainedVersions, type Selection } from '../watch/index.js';

const none: BusHeaders = {};
const deleted: BusHeaders = { 'KV-Operation': 'DEL' };
const purged: BusHeaders = { 'KV-Operation': 'PURGE', 'Nats-Rollup': 'sub' };
/** nats-server sends no `KV-Operation` here, so clients older than its markers take an expiry for an empty value. */
const expired: BusHeaders = { ...purged, 'Nats-Marker-Reason': 'MaxAge' };

/** In the format of Go's durations, such as `1m30s`. */
function ttlText(ms: number): string {
  if (ms >= maxTtlMs) return 'never';
  if (ms < 1000) return `${ms}ms`;
  const [hours, minutes] = [Math.floor(ms / 3_600_000), Math.floor(ms / 60_000)];
  return `${hours > 0 ? `${hours}h` : ''}${minutes > 0 ? `${minutes % 60}m` : ''}${(ms % 60_000) / 1000}s`;
}

/** Headers are not stored. `Nats-TTL` tells how long a version stays, unless that is the bucket's TTL. */
export function headersOf(
  {
    kind,
    mark = Mark.Plain,
    writtenAtMs,
    expiresAtMs,
  }: Pick<KeyVersion, 'kind' | 'writtenAtMs' | 'expiresAtMs'> & { readonly mark?: Mark },
  { ttlMs, markerTtlMs }: MapBucket,
): BusHeaders {
  if (kind === KeyChange.Put) {
    const ownTtlMs = expiresAtMs - writtenAtMs;
    return ownTtlMs > 0 && ownTtlMs !== ttlMs ? { 'Nats-TTL': ttlText(ownTtlMs) } : none;
  }
  if (mark < Mark.Transient) return mark === Mark.Plain ? deleted : purged;
  const headers = kind === KeyChange.Expire ? expired : purged;
  return { ...headers, 'Nats-TTL': ttlText(markerTtlMs ?? usualMarkerTtlMs(ttlMs)) };
}

/**
 * Whether JetStream would have the version as a message at `wallMs`. It removes each older version when the bucket's TTL
 * has passed, whereas they stay here until the key is written or expires.
 */
export function isMessage(version: KeyVersion, { ttlMs }: MapBucket, wallMs: number): boolean {
  const { mark, expiresAtMs, isSuperseded, writtenAtMs } = version;
  const endMs = isSuperseded && ttlMs > 0 ? writtenAtMs + ttlMs : expiresAtMs;
  return mark !== Mark.Hidden && (endMs === 0 || endMs > wallMs);
}

export const messagesIn = ({ versions, wallMs }: VersionPage, bucket: MapBucket): readonly KeyVersion[] =>
  versions.filter((version) => isMessage(version, bucket, wallMs));

/** No header can have such a subject. */
export const hasLineBreak = (subject: string): boolean => /[\r\n]/.test(subject);

export const selectionIn = ({
  prefix,
  isOneKey,
}: {
  readonly prefix: string;
  readonly isOneKey: boolean;
}): Selection => ({
  prefix: Buffer.from(prefix),
  isExact: isOneKey,
});

export const everyKey = selectionIn({ prefix: '', isOneKey: false });

/** Clients wait five seconds. */
export const readMs = 4000;

/**
 * Yields the pages of retained versions after a revision, without their values, up to the bucket's newest revision at the
 * start.
 */
export async function* outlinePages(
  reads: Pick<OrderedReads, 'read'>,
  bucket: OrderedBucket,
  selection: Selection,
  first: Partial<typeof retainedVersions> = {},
): AsyncGenerator<VersionPage> {
  let query = { ...retainedVersions, withoutValues: true, ...first };
  for (let last: number | undefined; last === undefined || query.after < last; ) {
    const page = await reads.read(bucket, selection, query, readMs);
    if (page.isDiverged) throw new RingraftError('BUSY', 'the bucket was rolled back');
    last ??= page.head.revision;
    yield page;
    query = { ...query, ...positionAfter(page), maxCount: retainedVersions.maxCount };
  }
}

/** An allowance for the key and the headers that accompany a value. */
const besideValueBytes = 8192;

export const unsendableWords = (valueBytes: number): string =>
  `a value of ${valueBytes} bytes ${responseNeedsWords(valueBytes + besideValueBytes)}`;
