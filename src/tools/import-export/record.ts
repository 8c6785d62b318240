/** The record types of an import, with its size limits and parse errors. */
import { type MemberExpiries, RingraftError } from '../../base/index.js';
import type { BatchOperation, Key, ReadOptions, Settled, WriteOptions } from '../../client/core/index.js';

export type ImportedRecord = {
  readonly key: Buffer;
  /** The original key, if `--add-prefix` changed `key`. */
  readonly keyInFile?: Buffer;
  readonly value: Buffer;
  /** All values of a key that has siblings. `value` is one of them. */
  readonly siblings?: readonly Buffer[] | undefined;
  /** The expiry time in Unix milliseconds, or undefined if the key never expires. */
  readonly expiresAtMs?: number | undefined;
  /** Set if `expiresAtMs` was computed from a TTL, so that an error of the clock cancels out. */
  readonly isExpiryRelative?: true;
  /** The expiry times of individual set members or map fields. `expiresAtMs` is then the latest of them. */
  readonly memberExpiries?: MemberExpiries | undefined;
  /** The line on which the record begins or, in a source without lines, the record's number. */
  readonly line: number;
  /** The record's text in the file, for the rejects file. Undefined if the source is binary. */
  readonly source?: string;
  /** The `begin` or `end` marker that an export writes into its first and last record. */
  readonly mark?: string | undefined;
};

export type BadRecord = {
  readonly line: number;
  readonly source: string;
  readonly error: RingraftError;
  /** The key, if it could be read, so that `--prefix` can still exclude the record. */
  readonly key?: Buffer;
};

export type ParsedRecord = ImportedRecord | BadRecord;

/** Records are passed on in groups, because one step of an async iterator costs more than processing a record. */
export type RecordGroups = AsyncIterable<readonly ParsedRecord[]>;

/**
 * The text that a file format needs before, between and after its records. Each record is also followed by a newline.
 */
export type RecordFraming = { readonly opening?: string; readonly separator?: string; readonly closing?: string };

export type ImportSource = {
  readonly description: string;
  readonly records: RecordGroups;
  /** The frame that gives the rejects file the same format as the input. */
  readonly rejectsFraming?: RecordFraming | undefined;
  /** Returns the additional options that an import of the rejects file needs. */
  readonly reimportOptions?: () => string | undefined;
  /** Whether the user probably meant other keys, and was warned of that. */
  readonly mayBeMisread?: boolean;
};

export type ImportReporter = {
  /** Reports a notice to the user. It is not an error. */
  readonly notify: (text: string) => void;
  /** Reports rows that a reader skips. */
  readonly onSkipped?: (reason: string, rows: number) => void;
};

/** What an import needs of a client. */
export type ImportClient = {
  get(bucket: string, key: Key, options: ReadOptions): Promise<{ readonly value: Buffer } | undefined>;
  lookUp(bucket: string, key: Key, options: ReadOptions): Promise<{ readonly context?: string | undefined }>;
  putMany(bucket: string, pairs: readonly (readonly [Key, Key])[], options?: WriteOptions): Promise<Settled<unknown>[]>;
  batch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<unknown>[]>;
};

export const isBadRecord = (parsed: ParsedRecord): parsed is BadRecord => 'error' in parsed;

/** The maximum length of a record's text. It exceeds the longest key and value with every byte escaped as `\u0000`. */
export const maxRecordTextLength = 8 * 1024 * 1024;
/** The maximum nesting depth of JSON. Real data is not deeper, and most programs could not read it. */
export const maxJsonDepth = 1000;

export const maxRecordSizeText = `${maxRecordTextLength / 1024 / 1024} MiB`;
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

export const recordTooLongError = (line: number, advice = ''): RingraftError =>
  errorAtLine(
    line,
    `the record is longer than the maximum of ${maxRecordSizeText}. Check that the file has line breaks${advice}`,
  );

export const jsonTooDeepError = (line: number): RingraftError =>
  errorAtLine(line, `the JSON is nested more than ${maxJsonDepth} levels deep`);

/** Wraps a `RingraftError` as a bad record. Rethrows any other error. */
export function badRecord(line: number, source: string, error: unknown): BadRecord {
  if (error instanceof RingraftError) return { line, source, error };
  throw error;
}

const maxGroupRecords = 256;
const maxGroupBytes = 256 * 1024;

/** Estimates a record's size in memory. Its source text can be far longer than its key and value. */
export function estimateRecordBytes(parsed: ParsedRecord): number {
  if (isBadRecord(parsed)) return parsed.source.length;
  const { key, value, siblings = [value], source = '' } = parsed;
  return siblings.reduce((sum, { length }) => sum + length, key.length + source.length);
}

/** Batches records into groups. On an error, it first yields the records read so far, and then rethrows. */
export async function* inGroups(records: AsyncIterable<ParsedRecord>): AsyncGenerator<readonly ParsedRecord[]> {
  let group: ParsedRecord[] = [];
  let bytes = 0;
  try {
    for await (const record of records) {
      group.push(record);
      bytes += estimateRecordBytes(record);
      if (group.length < maxGroupRecords && bytes < maxGroupBytes) continue;
      yield group;
      group = [];
      bytes = 0;
    }
  } catch (error) {
    yield group;
    throw error;
  }
  yield group;
}
