/** The changes of a key as nodes report them in watches and histories. */

export type Change = {
  readonly op: 'put' | 'del' | 'expire';
  readonly value?: string;
  readonly valueB64?: string;
  readonly revision: number;
};

/** `@nats-io/kv` reports the expiry of a TTL as a purge. */
export const operations = { put: 'PUT', del: 'DEL', expire: 'PURGE' } as const;

export const nothing = new Uint8Array();
const encoder = new TextEncoder();

/** Returns undefined if the value was too large for the response. */
export function bytesOf({ op, value, valueB64 }: Change): Uint8Array | undefined {
  if (value !== undefined) return encoder.encode(value);
  if (valueB64 !== undefined) return Uint8Array.from(atob(valueB64), (character) => character.charCodeAt(0));
  return op === 'put' ? undefined : nothing;
}
