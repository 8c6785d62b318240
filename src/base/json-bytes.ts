/** Bytes as they appear in JSON output: a string, or `{base64}` if they are not valid UTF-8. */
import { isUtf8 } from 'node:buffer';

export type JsonBytes = string | { readonly base64: string };

export const toJsonBytes = (bytes: Buffer): JsonBytes =>
  isUtf8(bytes) ? bytes.toString() : { base64: bytes.toString('base64') };

/** The inverse of `toJsonBytes`. Returns undefined if the value has neither form. */
export function fromJsonBytes(json: unknown): Buffer | undefined {
  if (typeof json === 'string') return Buffer.from(json);
  if (typeof json !== 'object' || json === null || !('base64' in json)) return undefined;
  return typeof json.base64 === 'string' ? Buffer.from(json.base64, 'base64') : undefined;
}

/** Reads bytes from a JSON object: text in the field `name`, or base64 in `<name>B64`. */
export const bytesOfField = (fields: Readonly<Record<string, unknown>>, name: string): Buffer | undefined => {
  const { [name]: text, [`${name}B64`]: base64 } = fields;
  if (typeof text === 'string') return Buffer.from(text);
  return typeof base64 === 'string' ? Buffer.from(base64, 'base64') : undefined;
};

/**
 * Expiry times in milliseconds since 1970: one for all members, or one per member in the order of the set, with null
 * for never.
 */
export type SetExpiries = number | readonly (number | null)[];
/**
 * The expiry times of a leaderless set's members or a map's fields. For a map it is an object by field name, which
 * omits the fields that never expire.
 */
export type MemberExpiries = SetExpiries | Readonly<Record<string, SetExpiries>>;
