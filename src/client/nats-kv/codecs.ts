/** The codecs of a bucket, and the checks on what they return. */
import { isUint8Array } from 'node:util/types';
import { describeValue, messageOf, RingraftError } from '../../base/index.js';
import { badRequestError, JetStreamApiError } from './errors.js';

export type Payload = Uint8Array | string;

export type KvCodec<T> = { encode(value: T): T; decode(value: T): T };
/** A key codec must encode each token separately, so that wildcards keep their meaning. */
export type KvKeyCodec = { encode(key: string): string; decode(key: string): string };
export type KvPayloadCodec = { encode(value: Payload): Uint8Array; decode(value: Uint8Array): Uint8Array };
export type KvCodecs = { key: KvKeyCodec; value: KvPayloadCodec };

const isCodec = (codec: Partial<KvKeyCodec | KvPayloadCodec> | undefined): boolean =>
  typeof codec?.encode === 'function' && typeof codec.decode === 'function';

export function isCodecs(codecs: unknown): boolean {
  const { key, value } = (codecs ?? {}) as Partial<KvCodecs>;
  return isCodec(key) && isCodec(value);
}

/**
 * Converts a key or a bucket name to text. Numbers are accepted, because JavaScript programs also pass numeric ids.
 * Other values are refused, because they would become text such as `undefined`.
 */
export function nameToString(label: string, name: unknown): string {
  if (typeof name === 'string' || typeof name === 'bigint' || Number.isFinite(name)) return String(name);
  throw badRequestError(`${label} must be a string, not ${describeValue(name)}`);
}

/** Checks what the codec returns, not what it is given: a program's own codec may take objects. */
export function encodeKey({ key: codec }: KvCodecs, key: string): string {
  const encoded = nameToString('a key', key === undefined || key === null ? key : codec.encode(key));
  // A codec that goes through UTF-8 would merge such keys.
  if (typeof key === 'string' && /\p{Surrogate}/u.test(key) && codec.decode(encoded) !== key)
    throw badRequestError(`invalid key ${JSON.stringify(key)}: it contains half of a surrogate pair`);
  return encoded;
}

/** Returns a copy, because the program or its codec may reuse the buffer. */
export function encodeValue({ value: codec }: KvCodecs, value: Payload): Buffer {
  const encoded: unknown = value === undefined ? value : codec.encode(value);
  if (typeof encoded === 'string' || isUint8Array(encoded)) return Buffer.from(encoded);
  throw badRequestError(`a value must be a string or a Uint8Array, not ${describeValue(encoded)}`);
}

/** The error for a listed entry that the codec cannot decode. It names the key, which the program does not know yet. */
export function decodeError(bucket: string, rawKey: string, cause: unknown): JetStreamApiError {
  const message = `key ${JSON.stringify(rawKey)} of bucket ${bucket}: ${messageOf(cause)}`;
  return new JetStreamApiError(new RingraftError('BAD_REQUEST', message, { cause, fields: { bucket, key: rawKey } }));
}
