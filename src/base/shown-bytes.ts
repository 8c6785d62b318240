/** Bytes as JSON lists have them: text, or `{base64}` where they are none. */
import { isUtf8 } from 'node:buffer';

export type ShownBytes = string | { readonly base64: string };

export const shownBytes = (bytes: Buffer): ShownBytes =>
  isUtf8(bytes) ? bytes.toString() : { base64: bytes.toString('base64') };

/** undefined: it is neither. */
export function bytesOfShown(shown: unknown): Buffer | undefined {
  if (typeof shown === 'string') return Buffer.from(shown);
  if (typeof shown !== 'object' || shown === null || !('base64' in shown)) return undefined;
  return typeof shown.base64 === 'string' ? Buffer.from(shown.base64, 'base64') : undefined;
}

/** In milliseconds since 1970: one time for all members, or one for each in the order of the set, with null for never. */
export type SetExpiries = number | readonly (number | null)[];
/** When the parts of a leaderless set or map expire. The object of a map leaves out the fields that never do. */
export type MemberExpiries = SetExpiries | Readonly<Record<string, SetExpiries>>;
