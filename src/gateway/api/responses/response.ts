/** Responses of the NATS API: their fields, and their encoding in each form. */
import { isUtf8 } from 'node:buffer';
import { emptyBytes, type JsonBytes, type RingraftError, toJsonBytes } from '../../../base/index.js';
import type { KeptVersion } from '../../../protocol/calls/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import {
  contentTypeHeader,
  encodePublicResponse,
  errorHeaders,
  leaderlessHeaders,
  responseHeaders,
} from '../../../protocol/wire/index.js';
import { statusOf } from './status-codes.js';

/**
 * The encoding of a response. `raw` has one field as the body and the rest in headers; `json` and `protobuf` have all
 * fields in the body.
 */
export type WireForm = 'raw' | 'json' | 'protobuf';

export type EncodedResponse = { readonly payload: Buffer; readonly headers: BusHeaders };

/** The additional fields of a response from a leaderless bucket. */
export type LeaderlessFields = {
  readonly context?: string;
  readonly copies?: number;
  readonly quorum?: string;
  readonly overlap?: boolean;
  readonly siblings?: readonly Buffer[];
  readonly members?: readonly Buffer[];
};

/** All possible fields of a response. Each operation uses a subset. */
export type ResponseFields = LeaderlessFields & {
  readonly key?: Buffer;
  readonly versions?: readonly KeptVersion[];
  /** Older versions exist that are not in `versions`. */
  readonly more?: boolean;
  readonly value?: Buffer;
  /** The result of an increment. */
  readonly number?: number;
  readonly bytes?: number;
  readonly found?: boolean;
  /** -1 means that the key never expires. */
  readonly ttlMs?: number;
  readonly count?: number;
  readonly rank?: number;
  readonly revision?: number;
  readonly consistency?: string;
  readonly stale?: boolean;
  readonly stalenessMs?: number;
  readonly expiresAtMs?: number;
  readonly leftMs?: number;
  readonly grantedMs?: number;
  readonly keyCount?: number;
  /** The keys that are attached to a lease. */
  readonly keys?: readonly Buffer[];
};

/**
 * The JSON name of each field, in output order. The result of an increment appears as `value`, since it is the key's
 * new value.
 */
const jsonNames = {
  key: 'key',
  value: 'value',
  number: 'value',
  bytes: 'bytes',
  more: 'more',
  found: 'found',
  ttlMs: 'ttlMs',
  count: 'count',
  rank: 'rank',
  revision: 'revision',
  consistency: 'consistency',
  stale: 'stale',
  stalenessMs: 'stalenessMs',
  expiresAtMs: 'expiresAtMs',
  leftMs: 'leftMs',
  grantedMs: 'grantedMs',
  keyCount: 'keyCount',
} as const satisfies Record<Exclude<keyof ResponseFields, keyof LeaderlessFields | 'versions' | 'keys'>, string>;

const jsonFieldNames = Object.entries(jsonNames).map(([name, jsonName]) => ({
  name: name as keyof typeof jsonNames,
  jsonName,
}));

const leaderlessFieldNames = ['siblings', 'members', 'context', 'copies', 'quorum', 'overlap'] as const;

const jsonHeaders: BusHeaders = { [contentTypeHeader]: 'application/json' };
const protobufHeaders: BusHeaders = { [contentTypeHeader]: 'application/protobuf' };
export const headersOf = (form: WireForm): BusHeaders => (form === 'protobuf' ? protobufHeaders : jsonHeaders);

/** Returns `{[name]: text}`, or `{[name + 'B64']: base64}` if the bytes are not UTF-8 or `acceptsText` rejects the text. */
export function bytesField(
  name: string,
  bytes: Buffer,
  acceptsText: (text: string) => boolean = () => true,
): Readonly<Record<string, string>> {
  const text = isUtf8(bytes) ? bytes.toString() : undefined;
  return text !== undefined && acceptsText(text) ? { [name]: text } : { [`${name}B64`]: bytes.toString('base64') };
}

/** Renders each item as text, or as `{base64}` if it is not UTF-8. The values of sets and maps use the same form. */
export const formatByteList = (list: readonly Buffer[]): readonly JsonBytes[] => list.map(toJsonBytes);

/** Escaping makes text up to six times as long, and base64 only a third longer. */
const isShorterAsBase64 = (json: unknown): json is string =>
  typeof json === 'string' &&
  Buffer.byteLength(JSON.stringify(json)) > Math.ceil(Buffer.byteLength(json) / 3) * 4 + '{"base64":""}'.length;

const base64Of = (text: string): string => Buffer.from(text).toString('base64');

/** A replacer for `JSON.stringify`. It changes the results of `bytesField` for a value, and those of `formatByteList`. */
function withShortestValues(_name: string, json: unknown): unknown {
  if (Array.isArray(json)) return json.map((item) => (isShorterAsBase64(item) ? { base64: base64Of(item) } : item));
  if (typeof json !== 'object' || json === null || !('value' in json)) return json;
  const { value, ...otherFields } = json;
  return isShorterAsBase64(value) ? { ...otherFields, valueB64: base64Of(value) } : json;
}

/**
 * Encodes a response or one of its items, followed by `suffix`. If that exceeds `maxBytes`, each value takes the shorter of
 * text and base64. The result may still be too large.
 */
export function encodeJson(json: object, maxBytes: number, suffix = ''): Buffer {
  const asText = Buffer.from(JSON.stringify(json) + suffix);
  return asText.length <= maxBytes ? asText : Buffer.from(JSON.stringify(json, withShortestValues) + suffix);
}

/** Renders one version as JSON. Only a put has a value. */
const formatVersion = ({ op, value, ...version }: KeptVersion): object => ({
  op,
  ...version,
  ...(op === 'put' ? bytesField('value', value) : {}),
});

function addLeaderlessFields(fields: LeaderlessFields, json: Record<string, unknown>): void {
  for (const name of leaderlessFieldNames) {
    const field = fields[name];
    if (field !== undefined) json[name] = typeof field === 'object' ? formatByteList(field) : field;
  }
}

export function jsonFields(fields: ResponseFields): Readonly<Record<string, unknown>> {
  const json: Record<string, unknown> = {};
  for (const { name, jsonName } of jsonFieldNames) {
    const field = fields[name];
    if (Buffer.isBuffer(field)) Object.assign(json, bytesField(jsonName, field));
    else if (field !== undefined) json[jsonName] = field;
    if (name === 'key' && fields.versions !== undefined) json.versions = fields.versions.map(formatVersion);
  }
  if (fields.keys !== undefined) json.keys = formatByteList(fields.keys);
  if (fields.context !== undefined) addLeaderlessFields(fields, json);
  return json;
}

/** Hot path: a loop over `responseHeaders` would look each field up by name, which is much slower. */
function rawHeadersOf(fields: ResponseFields): BusHeaders {
  const headers: Record<string, string> = {};
  if (fields.revision !== undefined) headers[responseHeaders.revision] = String(fields.revision);
  if (fields.consistency !== undefined) headers[responseHeaders.consistency] = String(fields.consistency);
  if (fields.stale !== undefined) headers[responseHeaders.stale] = String(fields.stale);
  if (fields.stalenessMs !== undefined) headers[responseHeaders.stalenessMs] = String(fields.stalenessMs);
  if (fields.expiresAtMs !== undefined) headers[responseHeaders.expiresAtMs] = String(fields.expiresAtMs);
  if (fields.found !== undefined) headers[responseHeaders.found] = String(fields.found);
  if (fields.bytes !== undefined) headers[responseHeaders.bytes] = String(fields.bytes);
  if (fields.more !== undefined) headers[responseHeaders.more] = String(fields.more);
  if (fields.leftMs !== undefined) headers[responseHeaders.leftMs] = String(fields.leftMs);
  if (fields.grantedMs !== undefined) headers[responseHeaders.grantedMs] = String(fields.grantedMs);
  if (fields.keyCount !== undefined) headers[responseHeaders.keyCount] = String(fields.keyCount);
  if (fields.context !== undefined) {
    for (const [name, header] of Object.entries(leaderlessHeaders) as [keyof typeof leaderlessHeaders, string][]) {
      const field = fields[name];
      if (field !== undefined) headers[header] = String(typeof field === 'object' ? field.length : field);
    }
  }
  return headers;
}

function rawResponse(
  fields: ResponseFields,
  body: keyof ResponseFields | undefined,
  maxPayloadBytes: number,
): EncodedResponse {
  const headers = rawHeadersOf(fields);
  if (body === 'versions') return jsonResponse((fields.versions ?? []).map(formatVersion), headers, maxPayloadBytes);
  const field = body === undefined ? undefined : fields[body];
  if (field === undefined) return { payload: emptyBytes, headers };
  if (typeof field === 'object' && !Buffer.isBuffer(field))
    return jsonResponse(formatByteList(field), headers, maxPayloadBytes);
  return { payload: Buffer.isBuffer(field) ? field : Buffer.from(String(field)), headers };
}

const jsonResponse = (json: object, headers: BusHeaders, maxPayloadBytes: number): EncodedResponse => ({
  payload: encodeJson(json, maxPayloadBytes - headerBytes(headers)),
  headers,
});

/** `body` names the field that is the body in the raw form. `maxPayloadBytes` matters only for JSON with values. */
export function keyResponse(
  form: WireForm,
  fields: ResponseFields,
  body: keyof ResponseFields | undefined,
  maxPayloadBytes = Number.POSITIVE_INFINITY,
): EncodedResponse {
  switch (form) {
    case 'raw':
      return rawResponse(fields, body, maxPayloadBytes);
    case 'json':
      return jsonResponse(jsonFields(fields), jsonHeaders, maxPayloadBytes);
    case 'protobuf':
      return { payload: encodePublicResponse('KvAnswer', fields), headers: protobufHeaders };
  }
}

/**
 * The bytes that headers take of a message's payload limit: the version line, one line per header, and an empty line.
 */
export function headerBytes(headers: BusHeaders): number {
  let bytes = 'NATS/1.0\r\n\r\n'.length;
  for (const name in headers) bytes += Buffer.byteLength(name) + Buffer.byteLength(headers[name] as string) + 4;
  return bytes;
}

const maxErrorMessageLength = 512;

/** A header value must be one line of printable ASCII. */
const toHeaderValue = (text: string): string => text.replaceAll(/[^\x20-\x7e]+/g, ' ').slice(0, maxErrorMessageLength);

/** The round trip through a Buffer replaces half of a surrogate pair that the truncation may leave. */
const truncateMessage = (text: string): string =>
  text.length <= maxErrorMessageLength
    ? text
    : `${Buffer.from(text.slice(0, maxErrorMessageLength - 3)).toString()}...`;

/**
 * The fields of an error, in every form. The message is truncated, because it may quote a request as long as a NATS
 * message.
 */
export function errorFields({ code, message, happened, fields }: RingraftError): {
  readonly code: string;
  readonly message: string;
  readonly happened: string;
  readonly scope?: string;
  readonly missing?: string;
  readonly option?: string;
  readonly index?: string;
} & Pick<ResponseFields, 'revision' | 'consistency' | 'stale' | 'stalenessMs'> &
  LeaderlessFields {
  const { revision, context, scope, missing, option, index } = fields;
  const served = code === 'NOT_FOUND' ? (fields.served as ResponseFields | undefined) : undefined;
  const baseFields = { code, message: truncateMessage(message), happened, ...served };
  // A consistency level already shows that a read has missed its key.
  if (code === 'NOT_FOUND' && typeof missing === 'string' && served?.consistency === undefined)
    return { ...baseFields, missing };
  if (code === 'DENIED' && typeof scope === 'string') return { ...baseFields, scope };
  if (option === 'session' || (code === 'BAD_REQUEST' && typeof option === 'string'))
    return { ...baseFields, option: truncateMessage(option) };
  if ((code === 'NOT_UNIQUE' || code === 'TOO_LARGE') && typeof index === 'string') return { ...baseFields, index };
  if (code !== 'CONFLICT') return baseFields;
  if (typeof context === 'string') return { ...baseFields, context };
  return typeof revision === 'number' ? { ...baseFields, revision } : baseFields;
}

/** The error as the headers and the statistics show it. */
export const errorText = ({ code, message }: RingraftError): string =>
  toHeaderValue(`${code}: ${truncateMessage(message)}`);

/** In every form the headers carry the error. The body is JSON unless the request used protobuf. */
export function errorResponse(form: WireForm, error: RingraftError): EncodedResponse & { readonly text: string } {
  const errorBody = errorFields(error);
  const text = errorText(error);
  const payload =
    form === 'protobuf'
      ? encodePublicResponse('KvAnswer', { error: errorBody })
      : Buffer.from(JSON.stringify({ error: errorBody }));
  return {
    text,
    payload,
    headers: Object.freeze({
      ...headersOf(form),
      [errorHeaders.error]: text,
      [errorHeaders.errorCode]: String(statusOf(error.code)),
      ...rawHeadersOf(errorBody),
    }),
  };
}

/** The space reserved for the headers, and for the body's fields around a list of items. */
export const responseOverheadBytes = 1024;
/** The worst-case size of one byte of text in JSON, as in `\u0001`. */
export const maxJsonBytesPerByte = 6;

/**
 * Limits a write that returns the old value to values that fit into the response. With a larger value the write does
 * nothing, because a removed value could not be fetched again.
 */
export function maxOldValueBytesIn(freeBytes: number, form: WireForm): number {
  // In JSON a value takes at most the space of its base64.
  return Math.max(1, Math.floor(form === 'json' ? Math.floor(freeBytes / 4) * 3 : freeBytes));
}

/** The protobuf size of a version apart from its value. */
const versionOverheadBytes = 48;

const bytesOf = (version: KeptVersion, form: WireForm): number =>
  form === 'protobuf'
    ? version.value.length + versionOverheadBytes
    : Buffer.byteLength(JSON.stringify(formatVersion(version))) + 1;

/**
 * Fits the versions of a value into a response: keeps as many of the newest as fit, and sets `more` if some are
 * dropped. The newest version is always kept. If it alone is too large, the response becomes a TOO_LARGE error.
 */
export function trimVersionsToFit(fields: ResponseFields, form: WireForm, freeBytes: number): ResponseFields {
  const { versions } = fields;
  if (versions === undefined) return fields;
  let remainingBytes = freeBytes;
  let firstKeptIndex = versions.length;
  while (firstKeptIndex > 0) {
    remainingBytes -= bytesOf(versions[firstKeptIndex - 1] as KeptVersion, form);
    if (remainingBytes < 0 && firstKeptIndex < versions.length)
      return { ...fields, versions: versions.slice(firstKeptIndex), more: true };
    firstKeptIndex--;
  }
  return fields;
}
