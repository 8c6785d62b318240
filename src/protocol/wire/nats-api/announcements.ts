/** The change notification that a bucket with `announce` publishes, without the value (docs/client-authors.md). */
import { isUtf8 } from 'node:buffer';
import type { ChangeName } from '../key-change.js';
import { validateSubjectSuffix } from './public-api.js';

export type Announcement = { readonly subject: string; readonly payload: Buffer };

/** NATS limits the control line of a message to `max_control_line`, 4096 bytes by default. */
const maxSubjectKeyBytes = 900;
/** Matches control characters, at which some clients stop, and wildcard tokens. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
const ambiguousSubjectPattern = /[\u0000-\u001f\u007f]|(?:^|\.)[*>](?:\.|$)/;

/** The key as an unambiguous subject suffix; undefined if it cannot be one. */
function subjectSuffixOf(key: Buffer, text: string): string | undefined {
  const fitsSubject =
    key.length <= maxSubjectKeyBytes &&
    validateSubjectSuffix(text) === undefined &&
    !ambiguousSubjectPattern.test(text);
  return fitsSubject ? text : undefined;
}

/** `subjectRoot` comes from `announcementRoot`. A key that does not fit into a subject appears only in the body. */
export function announcementOf(
  subjectRoot: string,
  bucket: string,
  op: ChangeName,
  key: Buffer,
  revision: number,
): Announcement {
  const text = key.toString();
  const subjectSuffix = subjectSuffixOf(key, text);
  const keyField = isUtf8(key) ? { key: text } : { keyB64: key.toString('base64') };
  return {
    subject: subjectSuffix === undefined ? `${subjectRoot}.${bucket}` : `${subjectRoot}.${bucket}.${subjectSuffix}`,
    payload: Buffer.from(JSON.stringify({ op, ...keyField, revision })),
  };
}
