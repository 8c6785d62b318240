/** Words the errors of an import, which name a line and a key, and may quote the file. */
import { RingraftError } from '../../base/index.js';
import type { BadRecord, ImportedRecord } from './record.js';

/** Error messages are limited, because they may quote the file and many can be in memory at once. */
const maxMessageLength = 2000;

/** A copy that shares no memory with a longer string. V8 keeps the whole of a string alive for each slice of it. */
export const detachString = (text: string): string => Buffer.from(text, 'utf16le').toString('utf16le');

/** The start of a text from the file, in quotation marks. */
export const quotedExcerpt = (text: string): string =>
  JSON.stringify(text.length > 40 ? `${text.slice(0, 40)}...` : text);

const maxShownKeyLength = 100;

/** The start of a key, in quotation marks. */
export const quotedKey = (key: Buffer | string): string =>
  `${JSON.stringify(key.slice(0, maxShownKeyLength).toString())}${key.length > maxShownKeyLength ? '...' : ''}`;

/** Cuts out the middle of a long message, because the end often says what to do. */
const shortenMessage = (message: string): string =>
  message.length <= maxMessageLength
    ? message
    : detachString(`${message.slice(0, maxMessageLength / 2)} ... ${message.slice(-maxMessageLength / 2)}`);

export const errorAtLine = (line: number, message: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `line ${line}: ${shortenMessage(message)}`, { fields: { line } });

/** Names the key in an error of `errorAtLine`. A line is not enough, because one line of JSON can hold a whole file. */
export function withKey(key: Buffer | string, error: unknown): unknown {
  if (!(error instanceof RingraftError) || key.length === 0) return error;
  const message = error.message.replace(/^line \d+(?=:)/, (line) => `${line}, key ${quotedKey(key)}`);
  return new RingraftError(error.code, message, { fields: error.fields });
}

/** Places an error at a record, by its line, or its number in a binary source, and by its key. */
export function errorOfRecord<Failure>(
  { line, source, key }: Pick<ImportedRecord, 'line' | 'source' | 'key'>,
  error: Failure,
): Failure | RingraftError {
  if (!(error instanceof RingraftError)) return error;
  const { code, happened, fields } = error;
  const place = `${source === undefined ? 'record' : 'line'} ${line}${key.length === 0 ? '' : `, key ${quotedKey(key)}`}`;
  return new RingraftError(code, `${place}: ${error.message}`, { happened, fields: { ...fields, line }, cause: error });
}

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
