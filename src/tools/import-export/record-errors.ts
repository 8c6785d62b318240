/** Words the errors of an import, which name a line and may quote the file. */
import { RingraftError } from '../../base/index.js';
import type { BadRecord } from './record.js';

/** Error messages are limited, because they may quote the file and many can be in memory at once. */
const maxMessageLength = 2000;

/** A copy that shares no memory with a longer string. V8 keeps the whole of a string alive for each slice of it. */
export const detachString = (text: string): string => Buffer.from(text, 'utf16le').toString('utf16le');

/** The start of a text from the file, in quotation marks. */
export const quotedExcerpt = (text: string): string =>
  JSON.stringify(text.length > 40 ? `${text.slice(0, 40)}...` : text);

/** Cuts out the middle of a long message, because the end often says what to do. */
const shortenMessage = (message: string): string =>
  message.length <= maxMessageLength
    ? message
    : detachString(`${message.slice(0, maxMessageLength / 2)} ... ${message.slice(-maxMessageLength / 2)}`);

export const errorAtLine = (line: number, message: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `line ${line}: ${shortenMessage(message)}`, { fields: { line } });

/** Appends advice to the message of an error. It is not shortened, because it may end in a command. `option` names an option that the advice asks for. */
export const withAdvice = ({ code, message, fields }: RingraftError, advice: string, option?: string): RingraftError =>
  new RingraftError(code, `${message}${message.endsWith('?') ? advice.replace(/^\./, '') : advice}`, {
    fields: { ...fields, ...(option && { option }) },
  });

/** Wraps a `RingraftError` as a bad record. Rethrows any other error. */
export function badRecord(line: number, source: string, error: unknown): BadRecord {
  if (error instanceof RingraftError) return { line, source, error };
  throw error;
}
