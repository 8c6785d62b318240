/** What an import reads: records, and places where none could be read. */
import { type MemberExpiries, RingraftError } from '../../base/index.js';

export type ImportedRecord = {
  readonly key: Buffer;
  /** Where `key` got a prefix: the key without it. */
  readonly keyInFile?: Buffer;
  readonly value: Buffer;
  /** All values, where several stand side by side. `value` is the first of them. */
  readonly siblings?: readonly Buffer[] | undefined;
  /** Milliseconds since 1970; undefined: for ever. */
  readonly expiresAtMs?: number | undefined;
  /** Of a set or map whose parts have times of their own. `expiresAtMs` is then the last of them. */
  readonly memberExpiries?: MemberExpiries | undefined;
  /** Where it begins; in a file without lines its number. */
  readonly line: number;
  /** As it stands in the file, so that it can be put aside and read again; undefined: the file is no text. */
  readonly source?: string;
  /** What an export wrote into its first and last record. */
  readonly mark?: string | undefined;
};

export type BadRecord = {
  readonly line: number;
  readonly source: string;
  readonly error: RingraftError;
  /** Where only the value is at fault: `--prefix` can still leave the record out. */
  readonly key?: Buffer;
};

export type Parsed = ImportedRecord | BadRecord;

/** What an import passes on: several at a time, since each time costs more than a record does. */
export type Groups = AsyncIterable<readonly Parsed[]>;

/** What a file needs around and between its records, each of which is followed by a line end. */
export type Frame = { readonly opening?: string; readonly separator?: string; readonly closing?: string };

export type Opened = {
  readonly what: string;
  readonly records: Groups;
  /** Makes a file of the same format of the records that are put aside. */
  readonly frame?: Frame | undefined;
  /** Options that an import of that file needs although this one did not. */
  readonly optionsToRepeat?: () => string | undefined;
};

export type Reports = {
  /** What the user should know, and what is no error. */
  readonly note: (text: string) => void;
  /** Rows that a reader does not pass on. */
  readonly onLeftOut?: (reason: string, rows: number) => void;
};

export const isBad = (parsed: Parsed): parsed is BadRecord => 'error' in parsed;

/** More than the longest key and value, with every byte of them written as `\u0000`. */
export const maxSourceLength = 8 * 1024 * 1024;
/** Deeper values are no data, and most programs cannot read them. */
export const maxDepth = 1000;

export const maxSourceWords = `${maxSourceLength / 1024 / 1024} MiB`;
/** A message may quote the file, and many of them can be in memory at once. */
const maxMessageLength = 2000;

/** A copy that shares no memory with a longer string. V8 keeps the whole of a string alive for each slice of it. */
export const detached = (text: string): string => Buffer.from(text, 'utf16le').toString('utf16le');

/** The end of a message often says what to do, so the middle goes. */
const shortened = (what: string): string =>
  what.length <= maxMessageLength
    ? what
    : detached(`${what.slice(0, maxMessageLength / 2)} ... ${what.slice(-maxMessageLength / 2)}`);

export const atLine = (line: number, what: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `line ${line}: ${shortened(what)}`, { fields: { line } });

export const tooLong = (line: number): RingraftError =>
  atLine(line, `longer than any record can be (${maxSourceWords}): does the file have line ends?`);

export const tooDeep = (line: number): RingraftError => atLine(line, `brackets are nested more than ${maxDepth} deep`);

/** What is wrong with one record; everything else passes through. */
export function badRecord(line: number, source: string, error: unknown): BadRecord {
  if (error instanceof RingraftError) return { line, source, error };
  throw error;
}

const maxGroupRecords = 256;
const maxGroupBytes = 256 * 1024;

/** What a record keeps in memory. Its text can be far longer than its key and value. */
export function bytesOf(parsed: Parsed): number {
  if (isBad(parsed)) return parsed.source.length;
  const { key, value, siblings = [value], source = '' } = parsed;
  return siblings.reduce((sum, { length }) => sum + length, key.length + source.length);
}

/** Passes on what came before a mistake, and then the mistake. */
export async function* inGroups(records: AsyncIterable<Parsed>): AsyncGenerator<readonly Parsed[]> {
  let group: Parsed[] = [];
  let bytes = 0;
  try {
    for await (const record of records) {
      group.push(record);
      bytes += bytesOf(record);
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
