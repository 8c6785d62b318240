/** What is published of a change in a bucket that announces its changes (docs/api.md): that it happened, without the value. */
import { isUtf8 } from 'node:buffer';
import type { ChangeWord } from './key-change.js';
import { unfitForSubject } from './public-api.js';

export type Announcement = { readonly subject: string; readonly payload: Buffer };

/** NATS lets 4096 bytes be in the first line of a message, or what its `max_control_line` says. */
const maxSubjectKeyBytes = 900;
/** Characters that some clients stop at, and tokens that mean other subjects. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
const mistakable = /[\u0000-\u001f\u007f]|(?:^|\.)[*>](?:\.|$)/;

/** The key as the last part of a subject that says it, and nothing else; undefined: there is none. */
function subjectPart(key: Buffer, text: string): string | undefined {
  const isFit = key.length <= maxSubjectKeyBytes && unfitForSubject(text) === undefined && !mistakable.test(text);
  return isFit ? text : undefined;
}

/** `root`: see `announcementRoot`. A key that fits no subject stands in the body alone. */
export function announcementOf(
  root: string,
  bucket: string,
  op: ChangeWord,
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
