/**
 * `get`, `put` and `del` with the header `Ringraft-Markers`: in an ordered bucket they treat a marker as a version of its
 * key, as JetStream does.
 */
import { emptyBytes, RingraftError } from '../../base/index.js';
import { onBucket, type ReadOptions, type RingraftClient, type WriteOptions } from '../../client/core/index.js';
import { orderedCallsOf } from '../../client/routing/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  answerHeaders,
  changeWords,
  KeyChange,
  type MapBucket,
  Mark,
  markerHeaders,
  markerWords,
  missingKeyMessage,
  type Version,
  writeTimesHeader,
} from '../../protocol/wire/index.js';
import type { Serving } from './endpoint.js';
import { badRequest, type Fields } from './fields.js';
import type { Answer, Form } from './response.js';

type Marking = {
  readonly isTransient: boolean;
  readonly ownTtlMs: number | undefined;
  readonly dropBelow: number | undefined;
};

type MarkedRequest = Marking & {
  readonly name: string;
  readonly key: Buffer;
  /** Undefined except for a put. */
  readonly value: Buffer | undefined;
  readonly options: ReadOptions & WriteOptions;
};

const { markers: markersHeader, dropBelow: dropHeader, ownTtlMs: ttlHeader } = markerHeaders;

const ofEveryRequest = ['timeoutMs'];
const ofWrites = [...ofEveryRequest, 'ifRevision', 'requestId'];
const allowed: Readonly<Record<string, readonly string[]>> = {
  get: [...ofEveryRequest, 'revision'],
  put: [...ofWrites, 'ttlMs'],
  del: [...ofWrites, 'purge'],
};
const fieldNames: Readonly<Record<string, string>> = { ifRevision: 'expectedRevision', ifValue: 'expectedValue' };

/** Undefined for a request without the header. Throws BAD_REQUEST. */
export function markingIn(
  headers: BusMessage['headers'],
  name: string,
  options: MarkedRequest['options'],
  fields: Fields,
  form: Form,
): Marking | undefined {
  const word = headers?.[markersHeader];
  const below = headers?.[dropHeader];
  const ttl = headers?.[ttlHeader];
  if (word === undefined && below === undefined && ttl === undefined) return undefined;
  if (below !== undefined && (word !== 'true' || name !== 'del' || !/^\d{1,15}$/.test(below)))
    throw badRequest(`header ${dropHeader} must be a revision, and requires del with ${markersHeader}: true`);
  const known = below === undefined ? allowed[name] : ofEveryRequest;
  if (known === undefined || form !== 'raw')
    throw badRequest(`header ${markersHeader} is only valid for get, put and del with the key in the subject`);
  const isTransient = word === 'transient' && options.purge === true;
  if (word !== 'true' && !isTransient)
    throw badRequest(`header ${markersHeader} must be true, or transient for a purge`);
  if (ttl !== undefined && !(isTransient && /^[1-9]\d{0,14}$/.test(ttl)))
    throw badRequest(`header ${ttlHeader} must be a number of milliseconds, and requires ${markersHeader}: transient`);
  const other = Object.keys(options).find((option) => !known.includes(option));
  if (other !== undefined) {
    const header = below === undefined ? markersHeader : dropHeader;
    throw badRequest(`${fields.nameOf(fieldNames[other] ?? other)} cannot be combined with header ${header}`);
  }
  return {
    isTransient,
    ownTtlMs: ttl === undefined ? undefined : Number(ttl),
    dropBelow: below === undefined ? undefined : Number(below),
  };
}

async function visibleVersion(
  { client, clock }: Serving,
  bucket: MapBucket,
  { key, options: { revision, timeoutMs } }: MarkedRequest,
): Promise<Version | undefined> {
  const calls = orderedCallsOf(client);
  const last = await calls.last(bucket, key, timeoutMs);
  if (last === undefined || last.mark === Mark.Hidden) return undefined;
  if (revision === undefined || revision === last.revision) return last;
  const older = await calls.versionAt(bucket, key, revision, timeoutMs);
  return bucket.ttlMs > 0 && (older?.writtenAtMs ?? 0) + bucket.ttlMs <= clock.wallMs() ? undefined : older;
}

async function read(serving: Serving, bucket: MapBucket, request: MarkedRequest): Promise<Answer | undefined> {
  const version = await visibleVersion(serving, bucket, request);
  if (version === undefined) return undefined;
  const marker = markerWords[version.mark ?? Mark.Plain];
  const hasWriteTimes = serving.keepsCallOrder() && !bucket.indexes?.some(({ unique }) => unique !== undefined);
  const headers = {
    [answerHeaders.revision]: String(version.revision),
    [markerHeaders.op]: changeWords[version.kind],
    [markerHeaders.writtenAtMs]: String(version.writtenAtMs),
    ...(marker && { [markerHeaders.marker]: marker }),
    ...(hasWriteTimes && { [writeTimesHeader]: 'true' }),
  };
  return { payload: version.value, headers };
}

/**
 * Returns the number of dropped versions. The key's current value is never dropped: without a marker, that would reset all
 * watchers of the bucket, and the caller may have the permission for this key only.
 */
async function dropVersions(
  { client }: Serving,
  bucket: MapBucket,
  { key, options: { timeoutMs } }: MarkedRequest,
  below: number,
): Promise<number> {
  const calls = orderedCallsOf(client);
  const last = await calls.last(bucket, key, timeoutMs);
  if (last === undefined) return 0;
  const { kind, revision } = last;
  if (kind === KeyChange.Put && revision < below) {
    const message = `header ${dropHeader}: cannot drop the current value (revision ${revision}); delete the key instead`;
    throw new RingraftError('CONFLICT', message, { happened: 'no', fields: { revision } });
  }
  // A value that is written after the read has a higher revision, and so is spared.
  return calls.trimKey(bucket, { key, below: Math.min(below, revision + 1) }, timeoutMs);
}

/** Submits the write before it returns. */
export function writeMarked(
  client: RingraftClient,
  bucket: MapBucket,
  request: MarkedRequest,
): Promise<Pick<Version, 'revision' | 'writtenAtMs'>> {
  const { purge, ...given } = request.options;
  const options = request.ownTtlMs === undefined ? given : { ...given, ttlMs: request.ownTtlMs };
  const mark = request.isTransient ? Mark.Transient : purge === true ? Mark.Purge : Mark.Plain;
  return orderedCallsOf(client).writeVersion(bucket, request.key, request.value ?? mark, options);
}

async function write(serving: Serving, bucket: MapBucket, request: MarkedRequest): Promise<Answer> {
  const { dropBelow } = request;
  if (dropBelow !== undefined) {
    const count = await dropVersions(serving, bucket, request, dropBelow);
    return { payload: Buffer.from(String(count)), headers: {} };
  }
  const { revision } = await writeMarked(serving.client, bucket, request);
  return { payload: emptyBytes, headers: { [answerHeaders.revision]: String(revision) } };
}

/** `asUsual` serves the request in a bucket that is not ordered. */
export async function runMarked(
  serving: Serving,
  name: string,
  request: MarkedRequest,
  asUsual: () => Promise<Answer>,
): Promise<Answer> {
  const answer = await onBucket(serving.client, name, async (bucket) => {
    if (bucket.ordered === true) return (request.name === 'get' ? read : write)(serving, bucket, request);
    if (request.dropBelow !== undefined)
      throw badRequest(`header ${dropHeader} requires an ordered bucket, and ${name} is not ordered`);
    return asUsual();
  });
  if (answer === undefined) throw new RingraftError('NOT_FOUND', missingKeyMessage, { fields: { missing: 'key' } });
  return answer;
}
