/**
 * Uniform access to the fields of a request in any form: a raw body, a JSON object or a protobuf message, and headers.
 * Parsing is strict: a field that the endpoint does not read is refused, because a misspelt condition would otherwise
 * turn a conditional write into an unconditional one. The methods throw BAD_REQUEST for invalid input.
 */
import { messageOf, parseExactJson, RingraftError } from '../../../base/index.js';

export type RequestFieldReader = {
  string(name: string): string | undefined;
  boolean(name: string): boolean | undefined;
  /** An integer of at least `min`. */
  integer(name: string, min: number): number | undefined;
  bytes(name: string): Buffer | undefined;
  /** Any JSON value. */
  json(name: string): unknown;
  /** Nested requests. Each is opened separately, so that an invalid one does not fail the rest. */
  list(name: string): readonly (() => RequestFieldReader)[] | undefined;
  /** A list of byte strings. Only the changes of an edit have one. */
  byteStrings?(name: string): readonly Buffer[] | undefined;
  /** A nested message. Only protobuf has such fields. */
  nested?(name: string): RequestFieldReader | undefined;
  /** Whether the request has a field that has not been read yet. */
  hasUnreadFields(): boolean;
  /** Whether all fields but `timeoutMs` have been read. A form has it if that is cheaper than looking for each option. */
  hasOnlyTimeout?(): boolean;
  /** The field's name in this form, for error messages. A bytes field may have two names. */
  nameOf(name: string, isBytes?: boolean): string;
  /** Must be called last. Throws if the request has a field that was not read. */
  finish(): void;
};

export const badRequest = (message: string, cause?: unknown): RingraftError =>
  new RingraftError('BAD_REQUEST', message, cause === undefined ? {} : { cause });

const maxQuotedLength = 80;

/** Quotes untrusted input for an error message, truncated. */
export function quoted(text: string): string {
  const truncated = text.length > maxQuotedLength ? `${text.slice(0, maxQuotedLength)}...` : text;
  return JSON.stringify(truncated);
}

export function requiredBytes(fields: RequestFieldReader, name: string): Buffer {
  const bytes = fields.bytes(name);
  if (bytes === undefined) throw badRequest(`${fields.nameOf(name, true)} is missing`);
  return bytes;
}

export function checkedInteger(fields: RequestFieldReader, name: string, value: unknown, min: number): number {
  if (Number.isSafeInteger(value) && (value as number) >= min) return value as number;
  const range = min === Number.MIN_SAFE_INTEGER ? 'between -2^53 and 2^53' : `of at least ${min}`;
  throw badRequest(`${fields.nameOf(name)} must be an integer ${range}`);
}

/** NaN unless the text is a decimal integer. */
export const integerIn = (text: string): number => (/^-?\d{1,16}$/.test(text) ? Number(text) : Number.NaN);

/** Padding is optional. */
export function fromBase64(text: string, label: string): Buffer {
  // For short text, the pool of buffers is much faster than `Uint8Array.fromBase64`.
  const bytes = Buffer.allocUnsafe(text.length);
  try {
    // The decoder would skip white space, which is invalid here.
    return bytes.subarray(0, bytes.setFromBase64(text.replace(/\s/, '!')).written);
  } catch {
    throw badRequest(`${label} is not valid base64`);
  }
}

export function parsedJson(text: string, label: string, parse = parseExactJson): unknown {
  try {
    return parse(text);
  } catch (cause) {
    throw badRequest(`${label} is not valid JSON: ${messageOf(cause)}`, cause);
  }
}
