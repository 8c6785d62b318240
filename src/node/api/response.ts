/** Responses of the NATS API: their fields, and their encoding in each form. */
import { isUtf8 } from 'node:buffer';
import { emptyBytes, type RingraftError, type ShownBytes, shownBytes } from '../../base/index.js';
import type { KeptVersion } from '../../client/core/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import {
  answerHeaders,
  contentTypeHeader,
  encodePublicAnswer,
  errorHeaders,
  mergedHeaders,
} from '../../protocol/wire/index.js';
import { statusOf } from './statuses.js';

/**
 * The encoding of a response. `raw` has one field as the body and the rest in headers; `json` and `protobuf` have all
 * fields in the body.
 */
export type Form = 'raw' | 'json' | 'protobuf';

export type Answer = { readonly payload: Buffer; readonly headers: BusHeaders };

/** The additional fields of a response from a leaderless bucket. */
export type MergedFields = {
  readonly context?: string;
  readonly copies?: number;
  readonly quorum?: string;
  readonly overlap?: boolean;
  readonly siblings?: readonly Buffer[];
  readonly members?: readonly Buffer[];
};

/** All possible fields of a response. Each operation uses a subset. */
export type AnswerFields = MergedFields & {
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
} as const satisfies Record<Exclude<keyof AnswerFields, keyof MergedFields | 'versions' | 'keys'>, string>;

const jsonFieldNames = Object.entries(jsonNames).map(([name, as]) => ({ name: name as keyof typeof jsonNames, as }));

const mergedNames = ['siblings', 'members', 'context', 'copies', 'quorum', 'overlap'] as const;

const jsonType: BusHeaders = { [contentTypeHeader]: 'application/json' };
const protobufType: BusHeaders = { [contentTypeHeader]: 'application/protobuf' };
export const headersOf = (form: Form): BusHeaders => (form === 'protobuf' ? protobufType : jsonType);

/** Returns `{[name]: text}`, or `{[name + 'B64']: base64}` if the bytes are not UTF-8 or `isFit` rejects the text. */
export function bytesField(
  name: string,
  bytes: Buffer,
  isFit: (text: string) => boolean = () => true,
): Readonly<Record<string, string>> {
  const text = isUtf8(bytes) ? bytes.toString() : undefined;
  return text !== undefined && isFit(text) ? { [name]: text } : { [`${name}B64`]: bytes.toString('base64') };
}

/** Renders each item as text, or as `{base64}` if it is not UTF-8. The values of sets and maps use the same form. */
export const shownList = (list: readonly Buffer[]): readonly ShownBytes[] => list.map(shownBytes);

/** Renders one version as JSON. Only a put has a value. */
export const shownVersion = ({ op, value, ...version }: KeptVersion): object => ({
  op,
  ...version,
  ...(op === 'put' ? bytesField('value', value) : {}),
});

function addMerged(fields: MergedFields, shown: Record<string, unknown>): void {
  for (const name of mergedNames) {
    const field = fields[name];
    if (field !== undefined) shown[name] = typeof field === 'object' ? shownList(field) : field;
  }
}

export function jsonFields(fields: AnswerFields): Readonly<Record<string, unknown>> {
  const shown: Record<string, unknown> = {};
  for (const { name, as } of jsonFieldNames) {
    const field = fields[name];
    if (Buffer.isBuffer(field)) Object.assign(shown, bytesField(as, field));
    else if (field !== undefined) shown[as] = field;
    if (name === 'key' && fields.versions !== undefined) shown.versions = fields.versions.map(shownVersion);
  }
  if (fields.keys !== undefined) shown.keys = shownList(fields.keys);
  if (fields.context !== undefined) addMerged(fields, shown);
  return shown;
}

const headerFields = Object.entries(answerHeaders).map(([name, header]) => ({
  name: name as keyof typeof answerHeaders,
  header,
}));

function rawAnswer(fields: AnswerFields, body: keyof AnswerFields | undefined): Answer {
  const headers: Record<string, string> = {};
  for (const { name, header } of headerFields) {
    const field = fields[name];
    if (field !== undefined) headers[header] = String(field);
  }
  if (fields.context !== undefined) {
    for (const [name, header] of Object.entries(mergedHeaders) as [keyof typeof mergedHeaders, string][]) {
      const field = fields[name];
      if (field !== undefined) headers[header] = String(typeof field === 'object' ? field.length : field);
    }
  }
  if (body === 'versions') {
    return { payload: Buffer.from(JSON.stringify((fields.versions ?? []).map(shownVersion))), headers };
  }
  const field = body === undefined ? undefined : fields[body];
  if (field === undefined) return { payload: emptyBytes, headers };
  if (typeof field === 'object' && !Buffer.isBuffer(field)) {
    return { payload: Buffer.from(JSON.stringify(shownList(field))), headers };
  }
  return { payload: Buffer.isBuffer(field) ? field : Buffer.from(String(field)), headers };
}

/** `body` names the field that is the body in the raw form. */
export function keyAnswer(form: Form, fields: AnswerFields, body: keyof AnswerFields | undefined): Answer {
  switch (form) {
    case 'raw':
      return rawAnswer(fields, body);
    case 'json':
      return { payload: Buffer.from(JSON.stringify(jsonFields(fields))), headers: jsonType };
    case 'protobuf':
      return { payload: encodePublicAnswer('KvAnswer', fields), headers: protobufType };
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

const maxMessageLength = 512;

/** A header value must be one line of printable ASCII. */
const oneLine = (text: string): string => text.replaceAll(/[^\x20-\x7e]+/g, ' ').slice(0, maxMessageLength);

/** The round trip through a Buffer replaces half of a surrogate pair that the truncation may leave. */
const shortened = (text: string): string =>
  text.length <= maxMessageLength ? text : `${Buffer.from(text.slice(0, maxMessageLength - 3)).toString()}...`;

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
} & Pick<AnswerFields, 'revision' | 'consistency' | 'stale' | 'stalenessMs'> &
  MergedFields {
  const { revision, context, scope, missing, option, index } = fields;
  const served = code === 'NOT_FOUND' ? (fields.served as AnswerFields | undefined) : undefined;
  const shown = { code, message: shortened(message), happened, ...served };
  // A consistency level already shows that a read has missed its key.
  if (code === 'NOT_FOUND' && typeof missing === 'string' && served?.consistency === undefined)
    return { ...shown, missing };
  if (code === 'DENIED' && typeof scope === 'string') return { ...shown, scope };
  if (code === 'BAD_REQUEST' && typeof option === 'string') return { ...shown, option: shortened(option) };
  if ((code === 'NOT_UNIQUE' || code === 'TOO_LARGE') && typeof index === 'string') return { ...shown, index };
  if (code !== 'CONFLICT') return shown;
  if (typeof context === 'string') return { ...shown, context };
  return typeof revision === 'number' ? { ...shown, revision } : shown;
}

/** The error as the headers and the statistics show it. */
export const errorText = ({ code, message }: RingraftError): string => oneLine(`${code}: ${shortened(message)}`);

/** In every form the headers carry the error. The body is JSON unless the request used protobuf. */
export function errorAnswer(form: Form, error: RingraftError): Answer & { readonly text: string } {
  const shown = errorFields(error);
  const text = errorText(error);
  const payload =
    form === 'protobuf'
      ? encodePublicAnswer('KvAnswer', { error: shown })
      : Buffer.from(JSON.stringify({ error: shown }));
  return {
    text,
    payload,
    headers: {
      ...headersOf(form),
      [errorHeaders.error]: text,
      [errorHeaders.errorCode]: String(statusOf(error.code)),
      ...rawAnswer(shown, undefined).headers,
    },
  };
}
