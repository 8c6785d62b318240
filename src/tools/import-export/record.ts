/** The records of an import, their source, and what the import needs of a client. */
import type { MemberExpiries, RingraftError } from '../../base/index.js';
import type { BatchOperation, Key, ReadOptions, Settled, WriteOptions } from '../../protocol/calls/index.js';
import type { RouterParts } from '../../router/index.js';

export type ImportedRecord = {
  readonly key: Buffer;
  /** The original key, if `--add-prefix` changed `key`. */
  readonly keyInFile?: Buffer;
  readonly value: Buffer;
  /** All values of a key that has siblings. `value` is one of them. */
  readonly siblings?: readonly Buffer[] | undefined;
  /** The expiry time in Unix milliseconds, or undefined if the record has none. */
  readonly expiresAtMs?: number | undefined;
  /** Set if a missing `expiresAtMs` means that the key never expires. Otherwise such a key gets its bucket's TTL. */
  readonly isExpiryStated?: true;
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
  /** Set if the source has no lines, so that the `line` of a record is its number. */
  readonly isBinary?: true;
};

export type ImportReporter = {
  /** Reports a notice to the user. It is not an error. */
  readonly notify: (text: string) => void;
  /** Reports rows that a reader skips. */
  readonly onSkipped?: (reason: string, rows: number) => void;
  /** Reports that the source has data which the import cannot store, and under which key if it has one. */
  readonly onLost?: (key?: Buffer) => void;
};

/** What an import needs of a client. */
export type ImportClient = {
  get(bucket: string, key: Key, options: ReadOptions): Promise<{ readonly value: Buffer } | undefined>;
  lookUp(bucket: string, key: Key, options: ReadOptions): Promise<{ readonly context?: string | undefined }>;
  putMany(bucket: string, pairs: readonly (readonly [Key, Key])[], options?: WriteOptions): Promise<Settled<unknown>[]>;
  batch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<unknown>[]>;
  /** Only a direct client has it. */
  readonly paged?: RouterParts['paged'];
};

export const neverExpires = ({ isExpiryStated, expiresAtMs }: ImportedRecord): boolean =>
  isExpiryStated === true && expiresAtMs === undefined;

export const isBadRecord = (parsed: ParsedRecord): parsed is BadRecord => 'error' in parsed;
