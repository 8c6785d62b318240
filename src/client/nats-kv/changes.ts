/** Writes of a key as nodes tell them, in watches and histories. */

export type Change = {
  readonly op: 'put' | 'del' | 'expire';
  readonly value?: string;
  readonly valueB64?: string;
  readonly revision: number;
};

/** The end of a time to live is a purge there. */
export const operations = { put: 'PUT', del: 'DEL', expire: 'PURGE' } as const;

export const nothing = new Uint8Array();
const encoder = new TextEncoder();

/** undefined: the value was too long to be told. */
export function bytesOf({ op, value, valueB64 }: Change): Uint8Array | undefined {
  if (value !== undefined) return encoder.encode(value);
  if (valueB64 !== undefined) return Uint8Array.from(atob(valueB64), (character) => character.charCodeAt(0));
  return op === 'put' ? undefined : nothing;
}
