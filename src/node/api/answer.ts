/** Answers of the public API: what they hold, and how that looks in each form. */
import { isUtf8 } from 'node:buffer';
import { emptyBytes, type RingraftError, type ShownBytes, shownBytes } from '../../base/index.js';
import type { KeptVersion } from '../../client/direct/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import {
  answerHeaders,
  contentTypeHeader,
  encodePublicAnswer,
  errorHeaders,
  mergedHeaders,
} from '../../protocol/wire/index.js';
import { statusOf } from './statuses.js';

/** How to answer: one field as the body and the others in headers, or everything in JSON or protobuf. */
export type Form = 'raw' | 'json' | 'protobuf';

export type Answer = { readonly payload: Buffer; readonly headers: BusHeaders };

/** What an answer of a leaderless bucket has beside the rest. */
export type MergedFields = {
  readonly context?: string;
  readonly copies?: number;
  readonly quorum?: string;
  readonly overlap?: boolean;
  readonly siblings?: readonly Buffer[];
  readonly members?: readonly Buffer[];
};

/** What an answer may hold; each operation has some of it. */
export type AnswerFields = MergedFields & {
  readonly key?: Buffer;
  readonly versions?: readonly KeptVersion[];
  /** There are older versions. */
  readonly more?: boolean;
  readonly value?: Buffer;
  /** What an increment came to. */
  readonly number?: number;
  readonly bytes?: number;
  readonly found?: boolean;
  /** -1: for ever. */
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
  /** What hangs on a lease. */
  readonly keys?: readonly Buffer[];
};

/** In this order. An increment's number is its value: text that is a number. */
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

const mergedNames = ['siblings', 'members', 'context', 'copies', 'quorum', 'overlap'] as const;

const jsonType: BusHeaders = { [contentTypeHeader]: 'application/json' };
const protobufType: BusHeaders = { [contentTypeHeader]: 'application/protobuf' };
export const headersOf = (form: Form): BusHeaders => (form === 'protobuf' ? protobufType : jsonType);

/** `{[name]: text}`, or `{[name + 'B64']: base64}` for bytes that are not UTF-8, or a text that `isFit` refuses. */
export function bytesField(
  name: string,
  bytes: Buffer,
  isFit: (text: string) => boolean = () => true,
): Readonly<Record<string, string>> {
  const text = isUtf8(bytes) ? bytes.toString() : undefined;
  return text !== undefined && isFit(text) ? { [name]: text } : { [`${name}B64`]: bytes.toString('base64') };
}

/** Each as text, or as `{base64}` where it is none: so the values of sets and maps have it, too. */
export const shownList = (list: readonly Buffer[]): readonly ShownBytes[] => list.map(shownBytes);

/** One version in JSON. A key that went has no value. */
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
  for (const [name, as] of Object.entries(jsonNames) as [keyof typeof jsonNames, string][]) {
    const field = fields[name];
    if (Buffer.isBuffer(field)) Object.assign(shown, bytesField(as, field));
    else if (field !== undefined) shown[as] = field;
    if (name === 'key' && fields.versions !== undefined) shown.versions = fields.versions.map(shownVersion);
  }
  if (fields.keys !== undefined) shown.keys = shownList(fields.keys);
  if (fields.context !== undefined) addMerged(fields, shown);
  return shown;
}

function rawAnswer(fields: AnswerFields, body: keyof AnswerFields | undefined): Answer {
  const headers: Record<string, string> = {};
  for (const [name, header] of Object.entries(answerHeaders) as [keyof typeof answerHeaders, string][]) {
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

/** `body`: the field that is the body of the raw form. */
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

/** What headers take of a message's payload: a line of version, a line each, an empty line. */
export function headerBytes(headers: BusHeaders): number {
  let bytes = 'NATS/1.0\r\n\r\n'.length;
  for (const [name, value] of Object.entries(headers)) bytes += Buffer.byteLength(name) + Buffer.byteLength(value) + 4;
  return bytes;
}

const maxMessageLength = 512;

/** A header is one line of printable ASCII. */
const oneLine = (text: string): string => text.replaceAll(/[^\x20-\x7e]+/g, ' ').slice(0, maxMessageLength);

/** Of characters that are whole: the cut may go through one. */
const shortened = (text: string): string =>
  text.length <= maxMessageLength ? text : `${Buffer.from(text.slice(0, maxMessageLength - 3)).toString()}...`;

/** An error as it stands in every form. Its message may quote what was asked, which may be as long as a NATS message. */
export function errorFields({ code, message, happened, fields }: RingraftError): {
  readonly code: string;
  readonly message: string;
  readonly happened: string;
} & Pick<AnswerFields, 'revision' | 'consistency' | 'stale' | 'stalenessMs'> &
  MergedFields {
  const { revision, context } = fields;
  const served = code === 'NOT_FOUND' ? (fields.served as AnswerFields | undefined) : undefined;
  const shown = { code, message: shortened(message), happened, ...served };
  if (code !== 'CONFLICT') return shown;
  if (typeof context === 'string') return { ...shown, context };
  return typeof revision === 'number' ? { ...shown, revision } : shown;
}

/** The headers say it in every form; the body is JSON unless protobuf was asked for. */
export function errorAnswer(form: Form, error: RingraftError): Answer & { readonly text: string } {
  const shown = errorFields(error);
  const { code, message, happened: _, ...facts } = shown;
  const text = oneLine(`${code}: ${message}`);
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
      ...rawAnswer(facts, undefined).headers,
    },
  };
}
