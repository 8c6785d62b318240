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
import type { OperationDescription } from '../../protocol/operations/index.js';
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';
import {
  answerHeaders,
  blankResult,
  changeOfWord,
  decodePublicAnswer,
  encodeLeaseFacts,
  encodeMergeFacts,
  encodeVersions,
  errorHeaders,
  KeyChange,
  Mark,
  mergedHeaders,
  type OperationResult,
  type PublicAnswerName,
  type PublicError,
  type PublicKeyAnswer,
} from '../../protocol/wire/index.js';
import { consistencies, levelOf } from '../core/index.js';
import { reasonOf } from './released-errors.js';

/** The error for a malformed response, which leaves the outcome of a write unknown. */
export const senseless = (subject: string, why: string, isWrite: boolean): RingraftError =>
  new RingraftError('BAD_REQUEST', `invalid response on ${subject}: ${why}`, {
    happened: isWrite ? 'unknown' : 'no',
  });

export function decodeAnswer<Name extends PublicAnswerName>(
  name: Name,
  { payload, headers }: BusMessage,
  subject: string,
  isWrite: boolean,
): ReturnType<typeof decodePublicAnswer<Name>> {
  if (headers === undefined) throw senseless(subject, 'it has no headers', isWrite);
  try {
    return decodePublicAnswer(name, payload);
  } catch (error) {
    throw senseless(subject, (error as Error).message, isWrite);
  }
}

const isErrorCode = (code: unknown): code is ErrorCode => errorCodes.includes(code as ErrorCode);

export function errorOf(error: PublicError, bucket: string): RingraftError {
  const { code, message, happened, revision, context, scope } = error;
  const said = message || `the node responded with ${code}`;
  if (code === 'CONFLICT' && context == null && happened !== 'unknown') return new ConflictError(said, revision ?? 0);
  const { missing, option, index } = reasonOf(error);
  const fields = {
    ...(index != null && { index }),
    ...(option != null && { option }),
    ...(missing != null && { missing }),
    ...(code === 'NOT_FOUND' && { bucket }),
    ...(code === 'DENIED' && scope != null && { scope }),
    ...(code === 'CONFLICT' && context != null && { context }),
  };
  return new RingraftError(isErrorCode(code) ? code : 'BAD_REQUEST', said, {
    happened: happened === 'unknown' ? 'unknown' : 'no',
    fields,
  });
}

/**
 * Converts the response to a single-key operation into the direct client's result format. Throws the error that it
 * contains.
 */
export function resultOf(answer: PublicKeyAnswer, bucket: string): OperationResult {
  const { error } = answer;
  const result = blankResult();
  noteMerged(result, error ?? answer);
  if (error) {
    const isKeyMissing = error.consistency != null || ['key', 'lease'].includes(reasonOf(error).missing ?? '');
    if (error.code !== 'NOT_FOUND' || !isKeyMissing) throw errorOf(error, bucket);
    noteServed(result, error);
    return result;
  }
  noteServed(result, answer);
  // For a missing key, a leaderless bucket may respond with an empty result instead of an error, such as an empty
  // member list.
  result.found = answer.found ?? (answer.context == null || answer.value != null);
  result.revision = answer.revision ?? 0;
  if (answer.value) result.value = asBuffer(answer.value);
  result.number = answer.number ?? answer.bytes ?? 0;
  result.expiresAtMs = answer.expiresAtMs ?? 0;
  if (answer.versions?.length) result.value = versionsIn(answer);
  if (answer.grantedMs != null) result.value = leaseFactsIn(answer);
  return result;
}

/** Encodes the lease's details as the direct client receives them. */
const leaseFactsIn = ({ grantedMs, leftMs, keys, keyCount }: PublicKeyAnswer): Buffer =>
  encodeLeaseFacts({
    ttlMs: grantedMs ?? 0,
    leftMs: leftMs ?? 0,
    keys: (keys ?? []).map(asBuffer),
    keyCount: keyCount ?? 0,
  });

/** Encodes the versions as the direct client receives them, newest first. */
function versionsIn({ versions, more }: PublicKeyAnswer): Buffer {
  const known = (versions ?? []).map(({ revision, op, value, writtenAtMs, purged }) => ({
    revision: revision ?? 0,
    kind: changeOfWord(op) ?? KeyChange.Put,
    value: asBuffer(value ?? emptyBytes),
    writtenAtMs: writtenAtMs ?? 0,
    ...(purged === true && { mark: Mark.Purge }),
  }));
  return encodeVersions({ versions: known.reverse(), more: more ?? false });
}

/** Encodes the leaderless metadata as the direct client receives it, so that both clients return the same results. */
function noteMerged(
  result: OperationResult,
  { context, copies, quorum, overlap, siblings, members }: PublicKeyAnswer,
): void {
  if (context == null) return;
  result.merged = encodeMergeFacts({
    context: Buffer.from(context, 'base64url'),
    values: (siblings?.length ? siblings : (members ?? [])).map(asBuffer),
    copies: copies ?? 0,
    isQuorumMissed: quorum === 'missed',
    isOverlapping: overlap ?? false,
  });
}

function noteServed(
  result: OperationResult,
  { consistency, stale, stalenessMs }: Pick<PublicKeyAnswer, 'consistency' | 'stale' | 'stalenessMs'>,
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

const wholeNumber = (value: unknown): number | undefined =>
  Number.isSafeInteger(value) && (value as number) >= 0 ? (value as number) : undefined;
const textOf = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined);

/** The error in a response, if its headers mark it as one. */
export function errorIn({ headers = {}, payload }: BusMessage): PublicError | undefined {
  const said = headers[errorHeaders.error];
  if (headers[errorHeaders.errorCode] === undefined && said === undefined) return undefined;
  const error = payload.length > maxErrorBytes ? undefined : parseObject(payload)?.error;
  if (typeof error !== 'object' || error === null) {
    const [code = '', ...message] = (said ?? '').split(': ');
    return { code, message: message.join(': '), happened: 'unknown' };
  }
  const fields = error as Readonly<Record<string, unknown>>;
  const { code, message, happened, revision, consistency, stale, stalenessMs } = fields;
  return {
    code: textOf(code) ?? '',
    message: textOf(message) ?? '',
    happened: textOf(happened) ?? 'unknown',
    revision: wholeNumber(revision) ?? null,
    consistency: textOf(consistency) ?? null,
    stale: stale === true,
    stalenessMs: wholeNumber(stalenessMs) ?? null,
    context: textOf(fields.context) ?? null,
    copies: wholeNumber(fields.copies) ?? null,
    quorum: textOf(fields.quorum) ?? null,
    overlap: fields.overlap === true,
    missing: textOf(fields.missing) ?? null,
    option: textOf(fields.option) ?? null,
    index: textOf(fields.index) ?? null,
  };
}

const asNumber = (text: string | undefined): number | null =>
  text !== undefined && /^\d{1,16}$/.test(text) ? (wholeNumber(Number(text)) ?? null) : null;
const numberIn = (headers: BusHeaders, name: keyof typeof answerHeaders): number | null =>
  asNumber(headers[answerHeaders[name]]);

/** Parses a response that has one field as its body and the other fields in headers. */
export function answerIn(message: BusMessage, { answerBody }: OperationDescription): PublicKeyAnswer {
  const error = errorIn(message);
  if (error !== undefined) return { error };
  const { headers = {}, payload } = message;
  const found = headers[answerHeaders.found];
  return {
    value: answerBody === 'value' ? payload : null,
    number: answerBody === 'number' ? Number(payload.toString('latin1')) : null,
    revision: numberIn(headers, 'revision'),
    found: found === undefined ? null : found === 'true',
    bytes: numberIn(headers, 'bytes'),
    consistency: headers[answerHeaders.consistency] ?? null,
    stale: headers[answerHeaders.stale] === 'true',
    stalenessMs: numberIn(headers, 'stalenessMs'),
    expiresAtMs: numberIn(headers, 'expiresAtMs'),
    ...(headers[mergedHeaders.context] === undefined ? {} : mergedIn(headers)),
    ...(answerBody === 'members' ? { members: membersIn(payload) } : {}),
    ...(answerBody === 'keys' ? leaseIn(message) : {}),
    ...(answerBody === 'versions'
      ? { versions: shownVersions(payload), more: headers[answerHeaders.more] === 'true' }
      : {}),
  };
}

const mergedIn = (headers: BusHeaders): PublicKeyAnswer => ({
  context: headers[mergedHeaders.context] ?? null,
  copies: asNumber(headers[mergedHeaders.copies]),
  quorum: headers[mergedHeaders.quorum] ?? null,
  overlap: headers[mergedHeaders.overlap] === 'true',
});

const leaseIn = ({ headers = {}, payload }: BusMessage): PublicKeyAnswer => ({
  leftMs: numberIn(headers, 'leftMs'),
  grantedMs: numberIn(headers, 'grantedMs'),
  keyCount: numberIn(headers, 'keyCount'),
  keys: membersIn(payload),
});

/** Parses a JSON list of versions. */
function shownVersions(payload: Buffer): NonNullable<PublicKeyAnswer['versions']> {
  const list: unknown = parseObject(payload);
  if (!Array.isArray(list)) return [];
  return list.map((item: unknown) => {
    const fields = (item ?? {}) as Readonly<Record<string, unknown>>;
    const { revision, op, writtenAtMs } = fields;
    return {
      revision: wholeNumber(revision) ?? 0,
      op: textOf(op) ?? '',
      writtenAtMs: wholeNumber(writtenAtMs) ?? null,
      purged: fields.purged === true,
      value: bytesOfField(fields, 'value') ?? emptyBytes,
    };
  });
}

/** Parses a JSON list whose elements are text, or `{base64}` for binary data. */
function membersIn(payload: Buffer): Buffer[] {
  const list: unknown = parseObject(payload);
  if (!Array.isArray(list)) return [];
  return list.map((member: unknown) => {
    if (typeof member === 'string') return Buffer.from(member);
    const { base64 } = (member ?? {}) as { readonly base64?: unknown };
    return Buffer.from(String(base64 ?? ''), 'base64');
  });
}
