/** The changes of a key as nodes report them in watches and histories. */
import { bytesOfField } from '../../base/index.js';
import type { WatchedSequence } from '../../protocol/wire/index.js';

export type Change = {
  readonly op: 'put' | 'del' | 'expire';
  readonly value?: string;
  readonly valueB64?: string;
  readonly revision: number;
  readonly writtenAtMs?: number;
  readonly expiresAtMs?: number;
  /** These two are reported only for an ordered bucket. */
  readonly marker?: string | undefined;
  readonly superseded?: boolean;
};

/** `@nats-io/kv` reports the expiry of a TTL as a purge. */
const operations = { put: 'PUT', del: 'DEL', expire: 'PURGE' } as const;

export const operationOf = ({ op, marker }: Pick<Change, 'op' | 'marker'>): (typeof operations)[Change['op']] =>
  marker === undefined ? operations[op] : 'PURGE';

/** Whether JetStream would still have a version of an ordered bucket. It drops an older version after the bucket's TTL. */
export function isRetained(
  { marker, superseded, writtenAtMs = 0, expiresAtMs = 0 }: Change,
  { ttlMs, nowMs }: WatchedSequence,
): boolean {
  const endMs = superseded === true && ttlMs > 0 ? writtenAtMs + ttlMs : expiresAtMs;
  return marker !== 'hidden' && (endMs === 0 || endMs > nowMs);
}

export const nothing = new Uint8Array();

/** Returns undefined if the value was too large for the response. */
export function bytesOf(change: Change): Uint8Array | undefined {
  const bytes = bytesOfField(change, 'value');
  if (bytes === undefined) return change.op === 'put' ? undefined : nothing;
  // The program gets a plain array with its own memory, not a Buffer that shares a pool.
  return new Uint8Array(bytes);
}
