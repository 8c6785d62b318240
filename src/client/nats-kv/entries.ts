/** `KvEntry` objects: one version of a key, decoded by the bucket's codecs. */
import { Mark } from '../../protocol/wire/index.js';
import type { WatchedChange } from '../api/index.js';
import { decodeError, type KvCodecs } from './codecs.js';
import type { KvWatchEntry } from './types.js';

/** An unknown creation time is reported as 1970, as in the JetStream-compatible API (src/gateway/jetstream-api). */
const unknownCreatedMs = 0;

export type StoredKvEntry = {
  readonly rawKey: string;
  readonly bytes: Uint8Array;
  readonly revision: number;
  readonly operation: KvWatchEntry['operation'];
  readonly writtenAtMs?: number | undefined;
  readonly afterGap?: boolean;
  readonly delta?: number;
  readonly isUpdate?: boolean;
  /** The length of the value, if `bytes` omits it. */
  readonly length?: number;
};

/** `@nats-io/kv` reports the expiry of a TTL as a purge. */
const kvOperationByOp = { put: 'PUT', del: 'DEL', expire: 'PURGE' } as const;

export const operationOf = (op: WatchedChange['op'], mark: Mark = Mark.Plain): KvWatchEntry['operation'] =>
  mark === Mark.Plain ? kvOperationByOp[op] : 'PURGE';

const decoder = new TextDecoder();

class Entry implements KvWatchEntry {
  readonly key: string;
  readonly rawKey: string;
  readonly value: Uint8Array;
  readonly created: Date;
  readonly revision: number;
  readonly delta: number;
  readonly operation: KvWatchEntry['operation'];
  readonly length: number;
  readonly isUpdate: boolean;
  declare readonly afterGap?: true;

  constructor(
    readonly bucket: string,
    { key, value }: Pick<KvWatchEntry, 'key' | 'value'>,
    {
      rawKey,
      bytes,
      revision,
      operation,
      writtenAtMs,
      afterGap,
      delta = 0,
      isUpdate = false,
      length = bytes.length,
    }: StoredKvEntry,
  ) {
    this.key = key;
    this.rawKey = rawKey;
    this.value = value;
    this.created = new Date(writtenAtMs ?? unknownCreatedMs);
    this.revision = revision;
    this.delta = delta;
    this.operation = operation;
    this.length = length;
    this.isUpdate = isUpdate;
    if (afterGap === true) this.afterGap = true;
  }

  string(): string {
    return decoder.decode(this.value);
  }

  json<T>(reviver?: Parameters<typeof JSON.parse>[1]): T {
    return JSON.parse(this.string(), reviver) as T;
  }
}

const decodedValue = (codec: KvCodecs, { bytes }: StoredKvEntry): Uint8Array =>
  bytes.length === 0 ? bytes : codec.value.decode(bytes);

/** The entry of a key that the program has named. Throws what a codec throws. */
export const decodedEntry = (bucket: string, codec: KvCodecs, stored: StoredKvEntry): KvWatchEntry =>
  new Entry(bucket, { key: codec.key.decode(stored.rawKey), value: decodedValue(codec, stored) }, stored);

/**
 * An entry of a watch or a history. As in `@nats-io/kv`, a codec's error is thrown only when the property is read, so
 * iteration continues.
 */
export function entryWithLazyDecodeErrors(bucket: string, codec: KvCodecs, stored: StoredKvEntry): KvWatchEntry {
  const entry = new Entry(bucket, { key: stored.rawKey, value: stored.bytes }, stored);
  const decode = (property: 'key' | 'value', decodeProperty: () => unknown): void => {
    try {
      Object.defineProperty(entry, property, { value: decodeProperty() });
    } catch (cause) {
      const get = (): never => {
        throw decodeError(bucket, stored.rawKey, cause);
      };
      // Not enumerable, so that the entry can still be logged.
      Object.defineProperty(entry, property, { get, enumerable: false });
    }
  };
  decode('key', () => codec.key.decode(stored.rawKey));
  decode('value', () => decodedValue(codec, stored));
  return entry;
}
