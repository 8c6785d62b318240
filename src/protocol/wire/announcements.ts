/** The change notification that a bucket with `announce` publishes (docs/api.md). It does not contain the value. */
import { isUtf8 } from 'node:buffer';
import type { ChangeName } from './key-change.js';
import { unfitForSubject } from './public-api.js';

export type Announcement = { readonly subject: string; readonly payload: Buffer };

/** NATS limits the control line of a message to `max_control_line`, 4096 bytes by default. */
const maxSubjectKeyBytes = 900;
/** Matches control characters, at which some clients stop, and wildcard tokens. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
const mistakable = /[\u0000-\u001f\u007f]|(?:^|\.)[*>](?:\.|$)/;

/** The key as an unambiguous subject suffix; undefined if it cannot be one. */
function subjectPart(key: Buffer, text: string): string | undefined {
  const isFit = key.length <= maxSubjectKeyBytes && unfitForSubject(text) === undefined && !mistakable.test(text);
  return isFit ? text : undefined;
}

/** `root` comes from `announcementRoot`. A key that does not fit into a subject appears only in the body. */
export function announcementOf(
  root: string,
  bucket: string,
  op: ChangeName,
  key: Buffer,
  revision: number,
): Announcement {
  const text = key.toString();
  const part = subjectPart(key, text);
  const named = isUtf8(key) ? { key: text } : { keyB64: key.toString('base64') };
  return {
    subject: part === undefined ? `${root}.${bucket}` : `${root}.${bucket}.${part}`,
    payload: Buffer.from(JSON.stringify({ op, ...named, revision })),
  };
}
