/**
 * Converts the named fields of a JSON object or table row to a record.
 *
 * Invariant: no data in a row is dropped silently. A field that the record cannot hold causes an error that names the
 * field.
 */
import { describeValue, isRingraftError, messageOf, RingraftError, unknownNameMessage } from '../../base/index.js';
import { decodeText, type Encoding, encodings, parseDuration } from '../../base/text/index.js';
import { joinKeyParts, splitKeyColumns } from './composite-key.js';
import { expiriesIn, tryParseJson } from './member-expiries.js';
import type { ImportedRecord, ImportReporter } from './record.js';
import { errorAtLine, quotedExcerpt, withAdvice, withKey } from './record-errors.js';
import { siblingsIn } from './siblings.js';

/** A row of an input file. Field values are strings or, in JSON, any JSON value. */
export type InputRow = {
  readonly line: number;
  readonly source: string;
  readonly fields: Readonly<Record<string, unknown>>;
  /** Returns the source text of a field whose value is not a string. */
  readonly textOf: (name: string) => string;
  /** Fields that the row has with different values. `fields` holds only their last values. */
  readonly repeatedFields?: readonly string[] | undefined;
  /** Returns the object nested in a field as a row, or undefined if the field holds no object. */
  readonly nestedRow?: (name: string) => InputRow | undefined;
  /** The whole row as JSON. */
  readonly asJson: () => string;
};

export type ColumnOptions = Pick<ImportReporter, 'notify'> & {
  /** The key columns (`--key`). If undefined, the file must use the standard field names, `standardFields`. */
  readonly key?: string | undefined;
  /** The columns that `key` names, if a header has told them. */
  readonly keyColumns?: readonly string[] | undefined;
  /** The value column (`--value`). If only `key` is set, the whole row is stored as JSON. */
  readonly value?: string | undefined;
  readonly keyEncoding: Encoding;
  readonly valueEncoding: Encoding;
  readonly nowMs: number;
  /** Returns the advice for a file whose first row shows that it needs `--key`, or another one. */
  readonly keyAdvice?: (() => string | undefined) | undefined;
};

/** The standard field names: an export writes them, and an import stores them. */
const standardFields = [
  'key',
  'keyB64',
  'value',
  'valueB64',
  'encoding',
  'ttl',
  'ttlMs',
  'expiresAtMs',
  'siblings',
] as const;
type StandardField = (typeof standardFields)[number];
/** The fields whose surrounding whitespace is data and is not trimmed. */
const untrimmedFields: ReadonlySet<string> = new Set(['key', 'value']);
/** The metadata fields that kvctl and the NATS API return with a read. An import cannot store them and ignores them. */
const readMetadataFields = ['revision', 'consistency', 'maybeStale', 'stale', 'stalenessMs'] as const;
/** The field that marks the first and last record of an export. */
export const exportMarkerField = 'export';
/** The fields that an import ignores. The empty name is the column of row numbers that some programs write. */
const ignoredFields: readonly string[] = [...readMetadataFields, exportMarkerField, ''];

/** Converts a row to a record. Throws BAD_REQUEST with the line number. */
export type RowReader = (row: InputRow) => ImportedRecord;

export function rowReader(options: ColumnOptions): RowReader {
  if (options.key !== undefined) return withFirstRowAdvice(columnReader(options), options);
  if (options.value === undefined) return withFirstRowAdvice(standardRowReader(options), options);
  const advice = options.keyAdvice?.();
  throw new RingraftError('BAD_REQUEST', `--value requires --key${advice === undefined ? '' : `. ${advice}`}`);
}

/** The error for a field that a row should not have, or lacks. Another `--key` may be the remedy. */
const wrongFieldsError = (line: number, message: string): RingraftError =>
  withAdvice(errorAtLine(line, message), '', 'key');

/** If already the first row has the wrong fields, the options are at fault rather than the row. */
function withFirstRowAdvice(read: RowReader, { key, keyAdvice }: ColumnOptions): RowReader {
  let isFirst = true;
  return (row) => {
    if (!isFirst) return read(row);
    isFirst = false;
    try {
      return read(row);
    } catch (error) {
      const advice = isRingraftError(error) && error.fields.option === 'key' ? keyAdvice?.() : undefined;
      if (advice === undefined) throw error;
      const hasStandardField = Object.keys(row.fields).some((name) => /^(key|value)(b64)?$/i.test(name.trim()));
      const keyRequiredError = wrongFieldsError(row.line, '--key is required, because the row has no field "key"');
      throw withAdvice(
        key === undefined && !hasStandardField ? keyRequiredError : (error as RingraftError),
        `. ${advice}`,
      );
    }
  };
}

/** Whether the options are `--key key --value value`, which name the standard fields of an export. */
export const usesStandardColumnNames = ({ key, value }: Pick<ColumnOptions, 'key' | 'value'>): boolean =>
  key?.trim().toLowerCase() === 'key' && value?.trim().toLowerCase() === 'value';

/** Many programs write null for a missing field. */
const isAbsent = (value: unknown): boolean => value === undefined || value === null;

/** Refuses a lone surrogate. JSON can express one, but UTF-8 cannot, and `Buffer.from` would silently store U+FFFD. */
export function utf8Of(text: string, fieldName: string, line: number): Buffer {
  // The first test is the faster one, and most text has no surrogate at all.
  const loneSurrogate = /[\ud800-\udfff]/.test(text) ? /\p{Surrogate}/u.exec(text)?.[0] : undefined;
  if (loneSurrogate === undefined) return Buffer.from(text);
  throw errorAtLine(
    line,
    `the ${fieldName} is not valid Unicode: it contains the unpaired surrogate ${JSON.stringify(loneSurrogate)}`,
  );
}

export function decodeField(text: string, encoding: Encoding, fieldName: string, line: number): Buffer {
  if (encoding === 'utf8') return utf8Of(text, fieldName, line);
  try {
    return decodeText(text, encoding, fieldName);
  } catch (cause) {
    throw errorAtLine(line, messageOf(cause));
  }
}

function standardRowReader(options: ColumnOptions): RowReader {
  const names = new Map<string, string>();
  /** Maps a field name to its standard spelling, ignoring case and surrounding whitespace. */
  const nameOf = (writtenName: string, row: InputRow): string => {
    const cachedName = names.get(writtenName);
    if (cachedName !== undefined) return cachedName;
    const normalizedName = writtenName.trim().toLowerCase();
    const standardName = [...standardFields, ...ignoredFields].find((name) => name.toLowerCase() === normalizedName);
    if (standardName === undefined)
      throw wrongFieldsError(
        row.line,
        withHint(unknownNameMessage('field', writtenName, standardFields), row, normalizedName),
      );
    // Names with surrounding whitespace are not cached: a file could fill the cache with endless variants.
    if (writtenName.length === normalizedName.length) names.set(writtenName, standardName);
    return standardName;
  };
  return (row) => {
    const fieldValues: StandardFieldValues = {};
    for (const writtenName of Object.keys(row.fields)) {
      const name = nameOf(writtenName, row);
      if (ignoredFields.includes(name)) continue;
      if (row.repeatedFields?.includes(writtenName))
        throw errorAtLine(row.line, `the field ${writtenName} occurs twice`);
      const value = row.fields[writtenName];
      // A null `value` is kept, because null is a valid JSON value.
      if (value === undefined || (value === null && name !== 'value')) continue;
      if (fieldValues[name as StandardField] !== undefined)
        throw errorAtLine(row.line, `the field ${name} occurs twice`);
      if (typeof value === 'string')
        fieldValues[name as StandardField] = untrimmedFields.has(name) ? value : value.trim();
      else if (name.endsWith('B64'))
        throw errorAtLine(row.line, `"${name}" must be a base64 string, not ${describeValue(value)}`);
      else if (name === 'value' && value === null && !isAbsent(row.fields.valueB64)) continue;
      else if (name === 'key') fieldValues.key = keyOf(row, writtenName);
      else fieldValues[name as StandardField] = row.textOf(writtenName);
    }
    try {
      return standardRecord(fieldValues, row, options);
    } catch (error) {
      throw withKey(fieldValues.key ?? '', error);
    }
  };
}

function withHint(message: string, { fields }: InputRow, name: string): string {
  if (name === 'flags')
    return `${message}. If the file comes from Consul, use --format consul, and otherwise --key key --value value`;
  if ('key' in fields || name === 'key') return message;
  return `${message}${message.endsWith('?') ? '' : '.'} To import other fields, use --key and --value`;
}

type StandardFieldValues = Partial<Record<StandardField, string>>;

function bytesOf(
  fieldValues: StandardFieldValues,
  fieldName: 'key' | 'value',
  encoding: Encoding,
  line: number,
): Buffer {
  const text = fieldValues[fieldName];
  const encoded = fieldName === 'key' ? fieldValues.keyB64 : fieldValues.valueB64;
  if (encoded === undefined) {
    if (text !== undefined) return decodeField(text, encoding, fieldName, line);
    throw errorAtLine(line, `the field "${fieldName}" (text) or "${fieldName}B64" (base64) is missing`);
  }
  const bytes = decodeField(encoded, 'base64', `${fieldName}B64`, line);
  if (text === undefined || bytes.equals(decodeField(text, encoding, fieldName, line))) return bytes;
  throw errorAtLine(line, `"${fieldName}" and "${fieldName}B64" have different contents. Remove one of them`);
}

function standardRecord(fieldValues: StandardFieldValues, row: InputRow, options: ColumnOptions): ImportedRecord {
  const { line, source } = row;
  const { keyEncoding, valueEncoding } = encodingsOf(fieldValues.encoding, options, line);
  const key = bytesOf(fieldValues, 'key', keyEncoding, line);
  const value = bytesOf(fieldValues, 'value', valueEncoding, line);
  const { [exportMarkerField]: mark } = row.fields;
  const expiry = expiryOf(fieldValues, options.nowMs, line);
  const record = {
    key,
    value,
    expiresAtMs: typeof expiry === 'string' ? undefined : expiry,
    ...(expiry !== undefined && !fieldValues.expiresAtMs && { isExpiryRelative: true as const }),
    ...(statesExpiry(fieldValues) && { isExpiryStated: true as const }),
    line,
    source,
    mark: typeof mark === 'string' && mark !== '' ? mark : undefined,
  };
  const recordWithExpiries =
    typeof expiry === 'string' ? { ...record, ...expiriesIn(tryParseJson(expiry), value, line) } : record;
  return fieldValues.siblings
    ? { ...recordWithExpiries, siblings: siblingsIn(fieldValues.siblings, value, line) }
    : recordWithExpiries;
}

type Encodings = Pick<ColumnOptions, 'keyEncoding' | 'valueEncoding'>;

/** Parses a row's `encoding` field: one encoding for key and value, or two, as in `utf8/base64`. */
function encodingsOf(text: string | undefined, options: ColumnOptions, line: number): Encodings {
  if (text === undefined || text === '') return options;
  const names = text.split('/');
  const [key, value = key] = names;
  const isKnown = (name: string | undefined): name is Encoding => encodings.includes(name as Encoding);
  if (names.length <= 2 && isKnown(key) && isKnown(value)) return { keyEncoding: key, valueEncoding: value };
  throw errorAtLine(line, `unknown encoding ${text}; it must be one of ${encodings.join(', ')}`);
}

const expiryFields = ['expiresAtMs', 'ttlMs', 'ttl'] as const;

/** An exported table has an empty `expiresAtMs` for a key that never expires. */
const statesExpiry = ({ expiresAtMs, ttl, ttlMs }: StandardFieldValues): boolean =>
  expiresAtMs !== undefined || ttl === '-1' || ttlMs === '-1';

/**
 * Returns the expiry time of a row. `ttl` and `ttlMs` count from the time of the import; `expiresAtMs` is absolute, so
 * only it preserves the expiry of a key exported long ago. A string result is the JSON with the expiry times of set
 * members or map fields.
 */
function expiryOf(fieldValues: StandardFieldValues, nowMs: number, line: number): number | string | undefined {
  if (!expiryFields.some((name) => fieldValues[name] !== undefined)) return undefined;
  const presentFields = expiryFields.filter((name) => (fieldValues[name] ?? '') !== '');
  const [name] = presentFields;
  if (name === undefined) return undefined;
  if (presentFields.length > 1)
    throw errorAtLine(line, `${presentFields.join(' and ')} cannot be combined. Keep only one of them`);
  const text = fieldValues[name] as string;
  if (name === 'expiresAtMs' && /^[[{]/.test(text)) return text;
  // Redis and the NATS API both report "no TTL" as -1.
  if (name !== 'expiresAtMs' && text === '-1') return undefined;
  if (name === 'ttl') {
    try {
      return nowMs + parseDuration(text);
    } catch (cause) {
      throw errorAtLine(line, `ttl: ${messageOf(cause)}`);
    }
  }
  const ms = Number(text);
  if (text.trim() === '' || !Number.isSafeInteger(ms) || ms < 0) {
    throw errorAtLine(line, `${name} must be a whole number of milliseconds, not ${text}`);
  }
  return name === 'ttlMs' ? nowMs + ms : ms;
}

/** MongoDB's Extended JSON wraps these types in an object with one field, whose text identifies the value. */
const extendedJsonIdTypes = ['$oid', '$uuid', '$numberInt', '$numberLong', '$numberDecimal'];

function keyOf(row: InputRow, column: string): string {
  const value = row.fields[column];
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || value === undefined) return row.textOf(column);
  const [firstField, ...otherFields] = Object.entries(row.nestedRow?.(column)?.fields ?? {});
  if (
    firstField !== undefined &&
    otherFields.length === 0 &&
    extendedJsonIdTypes.includes(firstField[0]) &&
    typeof firstField[1] === 'string'
  )
    return firstField[1];
  throw errorAtLine(row.line, `the key field ${column} must be a string or a number, not ${describeValue(value)}`);
}

/**
 * Finds the field `requestedName`, and returns the object that holds it and its name there. `user.id` means `id` inside
 * `user`, unless a field has that whole name.
 */
function resolveField(row: InputRow, requestedName: string, makeError = errorAtLine): readonly [InputRow, string] {
  const normalizedName = requestedName.trim().toLowerCase();
  const [name, ...otherMatches] = Object.hasOwn(row.fields, requestedName)
    ? [requestedName]
    : Object.keys(row.fields).filter((fieldName) => fieldName.trim().toLowerCase() === normalizedName);
  if (name !== undefined && row.repeatedFields?.includes(name) === true)
    throw errorAtLine(row.line, `the field ${name} occurs twice`);
  if (name !== undefined && otherMatches.length === 0) return [row, name];
  const dotIndex = requestedName.indexOf('.');
  const nested = dotIndex < 0 ? undefined : row.nestedRow?.(requestedName.slice(0, dotIndex));
  if (nested !== undefined) return resolveField(nested, requestedName.slice(dotIndex + 1), makeError);
  throw makeError(row.line, unknownNameMessage('column', requestedName, Object.keys(row.fields)));
}

function textIn(row: InputRow, column: string): string {
  const value = row.fields[column];
  return typeof value === 'string' ? value : row.textOf(column);
}

function hasField(row: InputRow, name: string): boolean {
  try {
    resolveField(row, name, wrongFieldsError);
    return true;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    // Any other error concerns a field that exists.
    return error.fields.option !== 'key';
  }
}

/** Without a header, the first row that has a key decides how `key` is split into columns. */
function keyReader(key: string, { keyColumns, keyEncoding, notify }: ColumnOptions): (row: InputRow) => Buffer {
  let knownColumns = keyColumns;
  let hasWarned = false;
  return (row) => {
    const columns = knownColumns ?? splitKeyColumns(key, (name) => hasField(row, name));
    const parts = columns.map((column) =>
      decodeField(keyOf(...resolveField(row, column, wrongFieldsError)), keyEncoding, 'key', row.line),
    );
    knownColumns = columns;
    const joinedKey = joinKeyParts(parts);
    const emptyColumn = columns[parts.findIndex(({ length }) => length === 0)];
    if (emptyColumn !== undefined && joinedKey.length > 0 && !hasWarned) {
      hasWarned = true;
      const effect = `so the key is ${quotedExcerpt(joinedKey.toString())}. Later rows may have empty parts too`;
      notify(`warning: ${quotedExcerpt(emptyColumn)} is empty in line ${row.line}, ${effect}`);
    }
    return joinedKey;
  };
}

/**
 * Returns a reader for the columns chosen with `--key` and `--value`. Without `--key`, the key is `name`: the row's
 * member name in a JSON map.
 */
export function columnReader(options: ColumnOptions): (row: InputRow, name?: string) => ImportedRecord {
  const readKey = options.key === undefined ? undefined : keyReader(options.key, options);
  return (row, name = '') => {
    const { line, source } = row;
    const key = readKey?.(row) ?? decodeField(name, options.keyEncoding, 'key', line);
    try {
      const value =
        options.value === undefined
          ? Buffer.from(row.asJson())
          : decodeField(textIn(...resolveField(row, options.value)), options.valueEncoding, 'value', line);
      return { key, value, line, source };
    } catch (error) {
      throw withKey(key, error);
    }
  };
}
