/**
 * Parses the changes for `kvctl edit`: the same JSON list that the NATS API takes. The client validates each change.
 */
import { isUtf8 } from 'node:buffer';
import { isRecord, messageOf, RingraftError } from '../../../../base/index.js';
import { tryDecodeText } from '../../../../base/text/index.js';
import type { Change } from '../../../../protocol/calls/index.js';

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

function fromBase64(text: unknown, label: string): Buffer {
  const bytes = typeof text === 'string' ? tryDecodeText(text, 'base64') : undefined;
  if (bytes !== undefined) return bytes;
  throw badRequest(`${label} is not valid base64`);
}

function requireValidUnicode(text: unknown): unknown {
  // A lone surrogate would be stored as U+FFFD.
  if (typeof text === 'string' && /\p{Surrogate}/u.test(text))
    throw badRequest('a change contains invalid Unicode (a lone surrogate). Pass binary data in base64');
  return text;
}

const parseMember = (member: unknown): unknown =>
  isRecord(member) && Object.keys(member).join() === 'base64'
    ? fromBase64(member.base64, 'a member')
    : requireValidUnicode(member);

function parseChange(rawChange: unknown): unknown {
  if (!isRecord(rawChange)) return rawChange;
  const fields = Object.entries(rawChange).map(([name, value]) => {
    if (name === 'members' && Array.isArray(value)) return [name, value.map(parseMember)];
    if (name !== 'fieldB64' && name !== 'valueB64') return [name, requireValidUnicode(value)];
    const plainName = name.slice(0, -'B64'.length);
    if (plainName in rawChange) throw badRequest(`"${plainName}" cannot be combined with "${name}"`);
    return [plainName, fromBase64(value, `"${name}"`)];
  });
  return Object.fromEntries(fields);
}

export function parseEditChanges(text: Buffer): readonly Change[] {
  if (!isUtf8(text)) throw badRequest('the changes must be JSON in UTF-8');
  let parsed: unknown;
  try {
    parsed = JSON.parse(text.toString());
  } catch (error) {
    throw badRequest(`the changes are not valid JSON: ${messageOf(error)}`);
  }
  if (!Array.isArray(parsed))
    throw badRequest('the changes must be a JSON array, such as [{"op":"add","members":["a","b"]}]');
  return parsed.map(parseChange) as Change[];
}
