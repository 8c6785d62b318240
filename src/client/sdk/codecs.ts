/** Codecs convert a program's values, and keys, to and from bytes. */
import { isUtf8 } from 'node:buffer';
import {
  describeValue,
  isRingraftError,
  messageOf,
  parseExactJson,
  RingraftError,
  stringifyExactJson,
  toJsonBytes,
  withPreviousDigits,
} from '../../base/index.js';
import { type Change, captureBytes, checkList, type Key } from '../../protocol/calls/index.js';

export type Codec<Read, Write = Read> = {
  readonly encode: (value: Write) => string | Uint8Array;
  /** Throws if the bytes are not a valid value. */
  readonly decode: (bytes: Buffer) => Read;
};

/**
 * The identity codec. A value that is read is a view into the response message: copy a small value if you keep it for
 * long.
 */
export const bytes: Codec<Buffer, string | Uint8Array> = {
  encode: (value) => value,
  decode: (value) => value,
};

export const text: Codec<string> = {
  encode(value) {
    if (typeof value === 'string') return value;
    throw new RingraftError('BAD_REQUEST', `the codec \`text\` requires a string, not ${describeValue(value)}`);
  },
  decode(value) {
    if (isUtf8(value)) return value.toString();
    throw new RingraftError(
      'BAD_REQUEST',
      'the bytes are not valid UTF-8; open the bucket with the codec `bytes` to read them',
    );
  },
};

/**
 * The JSON codec. It does not check that a stored value is a `T`. If other programs write to the bucket, use your own
 * validating codec. A value that JSON cannot hold, such as a `Map` or `NaN`, is refused with BAD_REQUEST. An integer outside
 * the safe range of a number is read as a `bigint`.
 */
export function json<T>(): Codec<T> {
  return jsonCodec as Codec<T>;
}

const jsonCodec: Codec<unknown> = {
  encode: stringifyExactJson,
  decode(value) {
    try {
      return parseExactJson(value.toString());
    } catch (cause) {
      throw new RingraftError('BAD_REQUEST', 'the value is not valid JSON', { cause });
    }
  },
};

/** Encodes a value that a program has derived from the stored value `previous`, if there was one. */
export const encodeModified = <Write>(
  codec: Codec<unknown, Write>,
  value: Write,
  previous: Buffer | undefined,
): string | Uint8Array =>
  codec === jsonCodec && previous !== undefined
    ? withPreviousDigits(stringifyExactJson(value), previous.toString())
    : codec.encode(value);

type StoredEntry = {
  readonly key: Buffer;
  readonly value: Buffer | undefined;
  readonly siblings?: readonly Buffer[];
};

type DecodedEntry<Value, Key> = { readonly key: Key; readonly value: Value; readonly siblings?: readonly Value[] };

/**
 * The key and value codecs of a bucket. Decoding errors name the key. Unless `wrapsErrors` is set, an error from the
 * caller's own codec passes unchanged, because programs catch it by its class.
 */
export class Codecs<Value, Key> {
  constructor(
    private readonly bucket: string,
    private readonly keyCodec: Codec<Key>,
    private readonly valueCodec: Pick<Codec<Value, never>, 'decode'>,
    private readonly wrapsErrors = false,
  ) {}

  /** The same codecs with `wrapsErrors`, for watches, whose errors must say which change was skipped. */
  get withWrappedErrors(): Codecs<Value, Key> {
    return new Codecs(this.bucket, this.keyCodec, this.valueCodec, true);
  }

  keyBytes(key: Key): Buffer {
    return captureBytes(this.keyCodec.encode(key), 'key');
  }

  /** The stored key of a call that has failed. Undefined for an invalid key, and for an object, which may have changed since. */
  keyBytesForError(key: unknown): Buffer | undefined {
    if (key === undefined || (typeof key === 'object' && !ArrayBuffer.isView(key))) return undefined;
    try {
      return this.keyBytes(key as Key);
    } catch {
      return undefined;
    }
  }

  key(bytes: Buffer): Key {
    try {
      return this.keyCodec.decode(bytes);
    } catch (error) {
      throw this.decodeError(bytes, undefined, error);
    }
  }

  value(key: Key, bytes: Buffer): Value {
    try {
      return this.valueCodec.decode(bytes);
    } catch (error) {
      throw this.decodeError(this.keyBytes(key), key, error);
    }
  }

  entry({ key: keyBytes, value, siblings }: StoredEntry): DecodedEntry<Value, Key> {
    const key = this.key(keyBytes);
    const decode = (bytes: Buffer): Value => this.valueCodec.decode(bytes);
    try {
      const entry = { key, value: decode(value ?? Buffer.alloc(0)) };
      return siblings === undefined ? entry : { ...entry, siblings: siblings.map(decode) };
    } catch (error) {
      throw this.decodeError(keyBytes, key, error);
    }
  }

  private decodeError(keyBytes: Buffer, key: Key | undefined, cause: unknown): unknown {
    if (!this.wrapsErrors && !isRingraftError(cause)) return cause;
    const { bucket } = this;
    const code = isRingraftError(cause) ? cause.code : 'BAD_REQUEST';
    const message = `key ${formatKey(keyBytes, key)} of bucket ${bucket}: ${messageOf(cause)}`;
    return new RingraftError(code, message, { cause, fields: { bucket, key: toJsonBytes(keyBytes) } });
  }
}

/** Formats a key for a message: the program's key if it is a primitive, and otherwise the stored bytes. */
function formatKey(bytes: Buffer, key: unknown): string {
  if (key !== undefined && typeof key !== 'object') return JSON.stringify(String(key));
  return isUtf8(bytes) ? JSON.stringify(bytes.toString()) : `0x${bytes.toString('hex')}`;
}

/**
 * Encodes the members and values in the changes of an `edit` with the bucket's codec. Malformed changes pass through
 * unchanged, and the client refuses them later.
 */
export function encodedChanges<Value>(changes: readonly Change<Value>[], encode: (value: Value) => Key): Change[] {
  checkList(changes, 'changes');
  return changes.map((change) => {
    if (change?.op === 'put') return { ...change, value: encode(change.value) };
    if (change?.op !== 'add' && change?.op !== 'remove') return change as Change;
    checkList(change.members, 'members');
    return { ...change, members: change.members.map((member) => encode(member)) };
  });
}
