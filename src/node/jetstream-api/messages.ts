/** Presents the versions of an ordered bucket as the messages of a stream. */
import { RingraftError } from '../../base/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import {
  KeyChange,
  type KeyVersion,
  type MapBucket,
  Mark,
  responseNeedsWords,
  type Version,
  type VersionPage,
  positionAfter,
} from '../../protocol/wire/index.js';
import { type OrderedBucket, type OrderedReads, retainedVersions, type Selection } from '../watch/index.js';

const none: BusHeaders = {};
const deleted: BusHeaders = { 'KV-Operation': 'DEL' };
const purged: BusHeaders = { 'KV-Operation': 'PURGE', 'Nats-Rollup': 'sub' };
const expired: BusHeaders = { 'KV-Operation': 'PURGE', 'Nats-Marker-Reason': 'MaxAge' };

export function headersOf({ kind, mark = Mark.Plain }: Pick<Version, 'kind' | 'mark'>): BusHeaders {
  if (kind === KeyChange.Put) return none;
  if (kind === KeyChange.Expire) return expired;
  return mark === Mark.Plain ? deleted : purged;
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
