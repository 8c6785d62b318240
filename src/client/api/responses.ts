/**
 * Converts responses of the NATS API, in either form, into results and errors. Any NATS client could respond, so a
 * malformed response is an error.
 */
import {
  asBuffer,
  bytesOfField,
  ConflictError,
  type ErrorCode,
  emptyBytes,
  errorCodes,
  RingraftError,
} from '../../base/index.js';
import { consistencies, levelOf } from '../../protocol/calls/index.js';
import type { CatalogueEntry } from '../../protocol/operations/index.js';
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';
import {
  blankResult,
  changeOfName,
  decodePublicResponse,
  encodeLeaseDetails,
  encodeMergeMetadata,
  encodeVersions,
  errorHeaders,
  KeyChange,
  leaderlessHeaders,
  Mark,
  type OperationResult,
  type PublicError,
  type PublicResponseName,
  type PublicSingleKeyResponse,
  responseHeaders,
} from '../../protocol/wire/index.js';

/** The error for a malformed response, which leaves the outcome of a write unknown. */
export const invalidResponseError = (subject: string, reason: string, isWrite: boolean): RingraftError =>
  new RingraftError('BAD_REQUEST', `invalid response on ${subject}: ${reason}`, {
    happened: isWrite ? 'unknown' : 'no',
  });

export function decodeResponse<Name extends PublicResponseName>(
  name: Name,
  { payload, headers }: BusMessage,
  subject: string,
  isWrite: boolean,
): ReturnType<typeof decodePublicResponse<Name>> {
  if (headers === undefined) throw invalidResponseError(subject, 'it has no headers', isWrite);
  try {
    return decodePublicResponse(name, payload);
  } catch (error) {
    throw invalidResponseError(subject, (error as Error).message, isWrite);
  }
}

const isErrorCode = (code: unknown): code is ErrorCode => errorCodes.includes(code as ErrorCode);

export function toRingraftError(error: PublicError, bucket: string): RingraftError {
  const { code, message, happened, revision, context, scope, missing, option, index } = error;
  const errorMessage = message || `the node responded with ${code}`;
  if (code === 'CONFLICT' && context == null && happened !== 'unknown')
    return new ConflictError(errorMessage, revision ?? 0);
  const fields = {
    ...(index != null && { index }),
    ...(option != null && { option }),
    ...(missing != null && { missing }),
    ...(code === 'NOT_FOUND' && { bucket }),
    ...(code === 'DENIED' && scope != null && { scope }),
    ...(code === 'CONFLICT' && context != null && { context }),
  };
  return new RingraftError(isErrorCode(code) ? code : 'BAD_REQUEST', errorMessage, {
    happened: happened === 'unknown' ? 'unknown' : 'no',
    fields,
  });
}

/**
 * Converts the response to a single-key operation into the direct client's result format. Throws the error that it
 * contains.
 */
export function resultOf(response: PublicSingleKeyResponse, bucket: string): OperationResult {
  const { error } = response;
  const result = blankResult();
  copyLeaderlessInfo(result, error ?? response);
  if (error) {
    const isKeyMissing = error.consistency != null || error.missing === 'key' || error.missing === 'lease';
    if (error.code !== 'NOT_FOUND' || !isKeyMissing) throw toRingraftError(error, bucket);
    copyConsistencyInfo(result, error);
    return result;
  }
  copyConsistencyInfo(result, response);
  // For a missing key, a leaderless bucket may respond with an empty result instead of an error, such as an empty
  // member list.
  result.found = response.found ?? (response.context == null || response.value != null);
  result.revision = response.revision ?? 0;
  if (response.value) result.value = asBuffer(response.value);
  result.number = response.number ?? response.bytes ?? 0;
  result.expiresAtMs = response.expiresAtMs ?? 0;
  if (response.versions?.length) result.value = encodeVersionsOf(response);
  if (response.grantedMs != null) result.value = encodeLeaseInfoOf(response);
  return result;
}

/** Encodes the lease's details as the direct client receives them. */
const encodeLeaseInfoOf = ({ grantedMs, leftMs, keys, keyCount }: PublicSingleKeyResponse): Buffer =>
  encodeLeaseDetails({
    ttlMs: grantedMs ?? 0,
    leftMs: leftMs ?? 0,
    keys: (keys ?? []).map(asBuffer),
    keyCount: keyCount ?? 0,
  });

/** Encodes the versions as the direct client receives them, newest first. */
function encodeVersionsOf({ versions, more }: PublicSingleKeyResponse): Buffer {
  const keyVersions = (versions ?? []).map(({ revision, op, value, writtenAtMs, purged, afterGap }) => ({
    revision: revision ?? 0,
    kind: changeOfName(op) ?? KeyChange.Put,
    value: asBuffer(value ?? emptyBytes),
    writtenAtMs: writtenAtMs ?? 0,
    ...(purged === true && { mark: Mark.Purge }),
    ...(afterGap === true && { afterGap }),
  }));
  return encodeVersions({ versions: keyVersions.reverse(), more: more ?? false });
}

/** Encodes the leaderless metadata as the direct client receives it, so that both clients return the same results. */
function copyLeaderlessInfo(
  result: OperationResult,
  { context, copies, quorum, overlap, siblings, members }: PublicSingleKeyResponse,
): void {
  if (context == null) return;
  result.merged = encodeMergeMetadata({
    context: Buffer.from(context, 'base64url'),
    values: (siblings?.length ? siblings : (members ?? [])).map(asBuffer),
    copies: copies ?? 0,
    isQuorumMissed: quorum === 'missed',
    isOverlapping: overlap ?? false,
  });
}

function copyConsistencyInfo(
  result: OperationResult,
  { consistency, stale, stalenessMs }: Pick<PublicSingleKeyResponse, 'consistency' | 'stale' | 'stalenessMs'>,
): void {
  result.servedLevel = levelOf(consistencies.find((level) => level === consistency));
  result.maybeStale = stale ?? false;
  result.ageMs = stalenessMs ?? 0;
}

/** An upper bound of the size of a node's error response. */
const maxErrorBytes = 16 * 1024;

/** Returns undefined if the payload is not a JSON object or array. */
export function parseObject(payload: Buffer): Readonly<Record<string, unknown>> | undefined {
  try {
    const parsed: unknown = JSON.parse(payload.toString());
    return typeof parsed === 'object' && parsed !== null ? (parsed as Record<string, unknown>) : undefined;
  } catch {
    return undefined;
  }
}

const asNonNegativeInteger = (value: unknown): number | undefined =>
  Number.isSafeInteger(value) && (value as number) >= 0 ? (value as number) : undefined;
const asString = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined);

/** The error in a response, if its headers mark it as one. */
export function parseError({ headers = {}, payload }: BusMessage): PublicError | undefined {
  const errorHeader = headers[errorHeaders.error];
  if (headers[errorHeaders.errorCode] === undefined && errorHeader === undefined) return undefined;
  const error = payload.length > maxErrorBytes ? undefined : parseObject(payload)?.error;
  if (typeof error !== 'object' || error === null) {
    const [code = '', ...message] = (errorHeader ?? '').split(': ');
    return { code, message: message.join(': '), happened: 'unknown' };
  }
  const fields = error as Readonly<Record<string, unknown>>;
  const { code, message, happened, revision, consistency, stale, stalenessMs } = fields;
  return {
    code: asString(code) ?? '',
    message: asString(message) ?? '',
    happened: asString(happened) ?? 'unknown',
    revision: asNonNegativeInteger(revision) ?? null,
    consistency: asString(consistency) ?? null,
    stale: stale === true,
    stalenessMs: asNonNegativeInteger(stalenessMs) ?? null,
    context: asString(fields.context) ?? null,
    copies: asNonNegativeInteger(fields.copies) ?? null,
    quorum: asString(fields.quorum) ?? null,
    overlap: fields.overlap === true,
    missing: asString(fields.missing) ?? null,
    option: asString(fields.option) ?? null,
    index: asString(fields.index) ?? null,
  };
}

const asNumber = (text: string | undefined): number | null =>
  text !== undefined && /^\d{1,16}$/.test(text) ? (asNonNegativeInteger(Number(text)) ?? null) : null;
const numberHeader = (headers: BusHeaders, name: keyof typeof responseHeaders): number | null =>
  asNumber(headers[responseHeaders[name]]);

/** Parses a response that has one field as its body and the other fields in headers. */
export function parseKeyFormResponse(message: BusMessage, { responseBody }: CatalogueEntry): PublicSingleKeyResponse {
  const error = parseError(message);
  if (error !== undefined) return { error };
  const { headers = {}, payload } = message;
  const foundHeader = headers[responseHeaders.found];
  return {
    value: responseBody === 'value' ? payload : null,
    number: responseBody === 'number' ? Number(payload.toString('latin1')) : null,
    revision: numberHeader(headers, 'revision'),
    found: foundHeader === undefined ? null : foundHeader === 'true',
    bytes: numberHeader(headers, 'bytes'),
    consistency: headers[responseHeaders.consistency] ?? null,
    stale: headers[responseHeaders.stale] === 'true',
    stalenessMs: numberHeader(headers, 'stalenessMs'),
    expiresAtMs: numberHeader(headers, 'expiresAtMs'),
    ...(headers[leaderlessHeaders.context] === undefined ? {} : parseLeaderlessHeaders(headers)),
    ...(responseBody === 'members' ? { members: parseMembers(payload) } : {}),
    ...(responseBody === 'keys' ? parseLease(message) : {}),
    ...(responseBody === 'versions'
      ? { versions: parseVersions(payload), more: headers[responseHeaders.more] === 'true' }
      : {}),
  };
}

const parseLeaderlessHeaders = (headers: BusHeaders): PublicSingleKeyResponse => ({
  context: headers[leaderlessHeaders.context] ?? null,
  copies: asNumber(headers[leaderlessHeaders.copies]),
  quorum: headers[leaderlessHeaders.quorum] ?? null,
  overlap: headers[leaderlessHeaders.overlap] === 'true',
});

const parseLease = ({ headers = {}, payload }: BusMessage): PublicSingleKeyResponse => ({
  leftMs: numberHeader(headers, 'leftMs'),
  grantedMs: numberHeader(headers, 'grantedMs'),
  keyCount: numberHeader(headers, 'keyCount'),
  keys: parseMembers(payload),
});

/** Parses a JSON list of versions. */
function parseVersions(payload: Buffer): NonNullable<PublicSingleKeyResponse['versions']> {
  const list: unknown = parseObject(payload);
  if (!Array.isArray(list)) return [];
  return list.map((item: unknown) => {
    const fields = (item ?? {}) as Readonly<Record<string, unknown>>;
    const { revision, op, writtenAtMs } = fields;
    return {
      revision: asNonNegativeInteger(revision) ?? 0,
      op: asString(op) ?? '',
      writtenAtMs: asNonNegativeInteger(writtenAtMs) ?? null,
      purged: fields.purged === true,
      afterGap: fields.afterGap === true,
      value: bytesOfField(fields, 'value') ?? emptyBytes,
    };
  });
}

/** Parses a JSON list whose elements are text, or `{base64}` for binary data. */
function parseMembers(payload: Buffer): Buffer[] {
  const list: unknown = parseObject(payload);
  if (!Array.isArray(list)) return [];
  return list.map((member: unknown) => {
    if (typeof member === 'string') return Buffer.from(member);
    const { base64 } = (member ?? {}) as { readonly base64?: unknown };
    return Buffer.from(String(base64 ?? ''), 'base64');
  });
}
