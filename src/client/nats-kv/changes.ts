/** The changes of a key as nodes report them in watches and histories. */
import { bytesOfField } from '../../base/index.js';

export type Change = {
  readonly op: 'put' | 'del' | 'expire';
  readonly value?: string;
  readonly valueB64?: string;
  readonly revision: number;
};

/** `@nats-io/kv` reports the expiry of a TTL as a purge. */
export const operations = { put: 'PUT', del: 'DEL', expire: 'PURGE' } as const;

export const nothing = new Uint8Array();

/** Returns undefined if the value was too large for the response. */
export function bytesOf(change: Change): Uint8Array | undefined {
  const bytes = bytesOfField(change, 'value');
  if (bytes === undefined) return change.op === 'put' ? undefined : nothing;
  // The program gets a plain array with its own memory, not a Buffer that shares a pool.
  return new Uint8Array(bytes);
}
