/** The changes of a key as nodes report them in watches and histories. */
import { bytesOfField } from '../../base/index.js';
import type { WatchedSequence } from '../../protocol/wire/index.js';

export type KvChange = {
  readonly op: 'put' | 'del' | 'expire';
  readonly value?: string;
  readonly valueB64?: string;
  readonly revision: number;
  readonly writtenAtMs?: number;
  readonly expiresAtMs?: number;
  readonly afterGap?: boolean;
  /** These two are reported only for an ordered bucket. */
  readonly marker?: string | undefined;
  readonly superseded?: boolean;
};

/** `@nats-io/kv` reports the expiry of a TTL as a purge. */
const kvOperationByOp = { put: 'PUT', del: 'DEL', expire: 'PURGE' } as const;

export const operationOf = ({
  op,
  marker,
}: Pick<KvChange, 'op' | 'marker'>): (typeof kvOperationByOp)[KvChange['op']] =>
  marker === undefined ? kvOperationByOp[op] : 'PURGE';

/** Whether JetStream would still have a version of an ordered bucket. It drops an older version after the bucket's TTL. */
export function isRetained(
  { marker, superseded, writtenAtMs = 0, expiresAtMs = 0 }: KvChange,
  { ttlMs, nowMs }: WatchedSequence,
): boolean {
  const expiryMs = superseded === true && ttlMs > 0 ? writtenAtMs + ttlMs : expiresAtMs;
  return marker !== 'hidden' && (expiryMs === 0 || expiryMs > nowMs);
}

export const emptyValue = new Uint8Array();

/** Returns undefined if the value was too large for the response. */
export function valueBytesOf(change: KvChange): Uint8Array | undefined {
  const bytes = bytesOfField(change, 'value');
  if (bytes === undefined) return change.op === 'put' ? undefined : emptyValue;
  // The program gets a plain array with its own memory, not a Buffer that shares a pool.
  return new Uint8Array(bytes);
}
