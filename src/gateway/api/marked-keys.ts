/**
 * `get`, `put` and `del` with the header `Ringraft-Markers`: in an ordered bucket they treat a marker as a version of its
 * key, as JetStream does.
 */

import { emptyBytes, RingraftError } from '../../base/index.js';
import { withBucket } from '../../protocol/calls/index.js';
import { fieldOfOption } from '../../protocol/operations/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  changeNames,
  KeyChange,
  type MapBucket,
  Mark,
  markerHeaders,
  markerNames,
  missingKeyMessage,
  type OperationResult,
  responseHeaders,
  type Version,
  writeTimesHeader,
} from '../../protocol/wire/index.js';
import type { ForwardedOperation } from '../../router/index.js';
import type { RequestContext } from './endpoint.js';
import type { ParsedOperation } from './operations.js';
import { badRequest, type RequestFieldReader } from './requests/fields.js';
import type { EncodedResponse, WireForm } from './responses/response.js';

type MarkerOptions = {
  readonly isTransient: boolean;
  readonly ownTtlMs: number | undefined;
  readonly dropBelow: number | undefined;
};

const { markers: markersHeader, dropBelow: dropHeader, ownTtlMs: ttlHeader } = markerHeaders;

const commonOptions = ['timeoutMs'];
const writeOptionNames = [...commonOptions, 'ifRevision', 'requestId'];
const allowedOptions: Readonly<Record<string, readonly string[]>> = {
  get: [...commonOptions, 'revision'],
  put: [...writeOptionNames, 'ttlMs'],
  del: [...writeOptionNames, 'purge'],
};

/** Undefined for a request without the header. Throws BAD_REQUEST. */
export function parseMarkerOptions(
  headers: BusMessage['headers'],
  { operation: { name }, options }: ParsedOperation,
  fields: RequestFieldReader,
  form: WireForm,
): MarkerOptions | undefined {
  const markersValue = headers?.[markersHeader];
  const dropBelowText = headers?.[dropHeader];
  const ttlText = headers?.[ttlHeader];
  if (markersValue === undefined && dropBelowText === undefined && ttlText === undefined) return undefined;
  if (dropBelowText !== undefined && (markersValue !== 'true' || name !== 'del' || !/^\d{1,15}$/.test(dropBelowText)))
    throw badRequest(`header ${dropHeader} must be a revision, and requires del with ${markersHeader}: true`);
  const permittedOptions = dropBelowText === undefined ? allowedOptions[name] : commonOptions;
  if (permittedOptions === undefined || form !== 'raw')
    throw badRequest(`header ${markersHeader} is only valid for get, put and del with the key in the subject`);
  const isTransient = markersValue === 'transient' && options.purge === true;
  if (markersValue !== 'true' && !isTransient)
    throw badRequest(`header ${markersHeader} must be true, or transient for a purge`);
  if (ttlText !== undefined && !(isTransient && /^[1-9]\d{0,14}$/.test(ttlText)))
    throw badRequest(`header ${ttlHeader} must be a number of milliseconds, and requires ${markersHeader}: transient`);
  const conflictingOption = Object.keys(options).find((option) => !permittedOptions.includes(option));
  if (conflictingOption !== undefined) {
    const header = dropBelowText === undefined ? markersHeader : dropHeader;
    throw badRequest(`${fields.nameOf(fieldOfOption(conflictingOption))} cannot be combined with header ${header}`);
  }
  return {
    isTransient,
    ownTtlMs: ttlText === undefined ? undefined : Number(ttlText),
    dropBelow: dropBelowText === undefined ? undefined : Number(dropBelowText),
  };
}

async function visibleVersion(
  { router, clock }: RequestContext,
  bucket: MapBucket,
  { key, options: { revision, timeoutMs } }: ParsedOperation,
): Promise<Version | undefined> {
  const orderedCalls = router.ordered;
  const lastVersion = await orderedCalls.lastVersion(bucket, key, timeoutMs);
  if (lastVersion === undefined || lastVersion.mark === Mark.Hidden) return undefined;
  if (revision === undefined || revision === lastVersion.revision) return lastVersion;
  const olderVersion = await orderedCalls.versionAt(bucket, key, revision, timeoutMs);
  return bucket.ttlMs > 0 && (olderVersion?.writtenAtMs ?? 0) + bucket.ttlMs <= clock.wallMs()
    ? undefined
    : olderVersion;
}

async function readValueOrMarker(
  context: RequestContext,
  bucket: MapBucket,
  request: ParsedOperation,
): Promise<EncodedResponse | undefined> {
  const version = await visibleVersion(context, bucket, request);
  if (version === undefined) return undefined;
  const marker = markerNames[version.mark ?? Mark.Plain];
  const hasWriteTimes = !bucket.indexes?.some(({ unique }) => unique !== undefined);
  const headers = {
    [responseHeaders.revision]: String(version.revision),
    [markerHeaders.op]: changeNames[version.kind],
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
  { router }: RequestContext,
  bucket: MapBucket,
  { key, options: { timeoutMs } }: ParsedOperation,
  below: number,
): Promise<number> {
  const orderedCalls = router.ordered;
  const lastVersion = await orderedCalls.lastVersion(bucket, key, timeoutMs);
  if (lastVersion === undefined) return 0;
  const { kind, revision } = lastVersion;
  if (kind === KeyChange.Put && revision < below) {
    const message = `header ${dropHeader}: cannot drop the current value (revision ${revision}); delete the key instead`;
    throw new RingraftError('CONFLICT', message, { happened: 'no', fields: { revision } });
  }
  // A value that is written after the read has a higher revision, and so is spared.
  return orderedCalls.trimKey(bucket, { key, below: Math.min(below, revision + 1) }, timeoutMs);
}

/** Turns a put or a delete into the write of a value or a marker. */
export function toVersionWrite(
  bucket: MapBucket,
  request: ParsedOperation,
  { isTransient, ownTtlMs }: MarkerOptions,
): ForwardedOperation {
  const { purge, ...options } = request.options;
  if (ownTtlMs !== undefined) options.ttlMs = ownTtlMs;
  const mark = isTransient ? Mark.Transient : purge === true ? Mark.Purge : Mark.Plain;
  const valueOrMarker = request.operation.name === 'put' ? (request.argument as Buffer) : mark;
  return { ...request, options, version: { bucket, valueOrMarker } };
}

async function writeOrDropVersions(
  context: RequestContext,
  bucket: MapBucket,
  request: ParsedOperation,
  marking: MarkerOptions,
): Promise<EncodedResponse> {
  const { dropBelow } = marking;
  if (dropBelow !== undefined) {
    const count = await dropVersions(context, bucket, request, dropBelow);
    return { payload: Buffer.from(String(count)), headers: {} };
  }
  const { revision } = await new Promise<OperationResult>((onResult, onError) =>
    context.router.forwarded.execute(bucket.name, toVersionWrite(bucket, request, marking), { onResult, onError }),
  );
  return { payload: emptyBytes, headers: { [responseHeaders.revision]: String(revision) } };
}

/** `runUnordered` serves the request in a bucket that is not ordered. */
export async function runMarkerAwareRequest(
  context: RequestContext,
  bucketName: string,
  request: ParsedOperation,
  marking: MarkerOptions,
  runUnordered: (context: RequestContext) => Promise<EncodedResponse>,
): Promise<EncodedResponse> {
  const response = await withBucket(context.router, bucketName, async (bucket) => {
    if (bucket.ordered === true)
      return (request.operation.isRead ? readValueOrMarker : writeOrDropVersions)(context, bucket, request, marking);
    if (marking.dropBelow !== undefined)
      throw badRequest(`header ${dropHeader} requires an ordered bucket, and ${bucketName} is not ordered`);
    return runUnordered(context);
  });
  if (response === undefined) throw new RingraftError('NOT_FOUND', missingKeyMessage, { fields: { missing: 'key' } });
  return response;
}
