/** The pages of the API client's watches, and their changes in the terms of `@nats-io/kv`. */
import { isUtf8 } from 'node:buffer';
import { RingraftError, withDeadline } from '../../base/index.js';
import { type KeyFilter, Mark, type WatchedSequence } from '../../protocol/wire/index.js';
import type { ChangePage, ChangeReader, WatchedChange, WatchedKeyRange } from '../api/index.js';
import type { KvClient } from './client.js';
import { operationOf, type StoredKvEntry } from './entries.js';
import { nodeFilterOf } from './keys.js';

/** A page may take this long even in a bucket with a shorter timeout, because a node may have to read many keys for it. */
const minPageTimeoutMs = 10_000;

export type KeyedChange = Omit<WatchedChange, 'key' | 'expiresAtMs'> & {
  readonly key: string;
  readonly expiresAtMs?: number;
};

export type ReceivedChange = Omit<StoredKvEntry, 'bytes'> & {
  /** undefined if the value was too large for the response and must be read separately. */
  readonly bytes: Uint8Array | undefined;
  readonly isUpdate: boolean;
  readonly delta: number;
};

/** The keys of one bucket that match a filter. */
export class PageSource {
  constructor(
    readonly client: KvClient,
    private readonly bucket: string,
    private readonly filter: KeyFilter,
    private readonly versions: WatchedKeyRange['versions'],
    private readonly timeoutMs = 0,
  ) {}

  openReader(since?: string, isUpdatesOnly = false): ChangeReader {
    const { bucket, filter, versions } = this;
    const keys = { bucket, prefix: Buffer.from(filter.prefix), isExact: filter.isOneKey, filter: nodeFilterOf(filter) };
    return this.client.watches.openReader({ ...keys, isUpdatesOnly, ...(versions && { versions }) }, since);
  }

  /** The reader's next page, for a call that must fail in an outage. The reader is then closed. */
  async nextInTime(reader: ChangeReader): Promise<ChangePage> {
    const timeoutMs = Math.max(minPageTimeoutMs, this.timeoutMs);
    try {
      const page = await withDeadline<ChangePage | undefined>(this.client.clock, timeoutMs, reader.next(), undefined);
      if (page !== undefined) return page;
      const message = `no node has served the keys of bucket ${this.bucket} within ${timeoutMs} ms`;
      throw reader.lastFailure ?? new RingraftError('TIMEOUT', message);
    } catch (error) {
      reader.close();
      return this.client.rethrow(error);
    }
  }

  /** Binary keys are not valid in JetStream and are skipped. */
  matchingChanges({ changes }: ChangePage): readonly KeyedChange[] {
    return changes
      .filter(({ key }) => isUtf8(key))
      .map((change) => ({ ...change, key: change.key.toString() }))
      .filter(({ key }) => this.filter.matches(key));
  }
}

/** Whether JetStream would still have a version of an ordered bucket. It drops an older version after the bucket's TTL. */
export function isRetained({ version, expiresAtMs = 0 }: KeyedChange, { ttlMs, nowMs }: WatchedSequence): boolean {
  const expiryMs = version?.isSuperseded && ttlMs > 0 ? version.writtenAtMs + ttlMs : expiresAtMs;
  return version?.mark !== Mark.Hidden && (expiryMs === 0 || expiryMs > nowMs);
}

export const toReceivedChange = (
  { op, key, value, revision, version }: KeyedChange,
  delta: number,
  isUpdate = false,
  afterGap = false,
): ReceivedChange => ({
  rawKey: key,
  revision,
  writtenAtMs: version?.writtenAtMs,
  afterGap: afterGap || version?.afterGap === true,
  operation: operationOf(op, version?.mark),
  // The program gets a plain array with its own memory, not a view of the message.
  bytes: op === 'put' && value === undefined ? undefined : new Uint8Array(value ?? []),
  isUpdate,
  delta,
});
