/**
 * Converts the named fields of a JSON object or table row to a record.
 *
 * Invariant: no data in a row is dropped silently. A field that the record cannot hold causes an error that names the
 * field.
 */
import { described, isRingraftError, messageOf, RingraftError, unknownName } from '../../base/index.js';
import { decodeText, type Encoding, encodings, parseDuration } from '../../base/text/index.js';
import { expiriesIn, parsedJson } from './member-expiries.js';
import { atLine, type ImportedRecord, withAdvice } from './record.js';
import { siblingsIn } from './siblings.js';

/** A row of an input file. Field values are strings or, in JSON, any JSON value. */
export type Row = {
  readonly line: number;
  readonly source: string;
  readonly fields: Readonly<Record<string, unknown>>;
  /** Returns the source text of a field whose value is not a string. */
  readonly textOf: (name: string) => string;
  /** Fields that the row has with different values. `fields` holds only their last values. */
  readonly repeated?: readonly string[] | undefined;
  /** Returns the object nested in a field as a row, or undefined if the field holds no object. */
  readonly inner?: (name: string) => Row | undefined;
  /** The whole row as JSON. */
  readonly asJson: () => string;
};

export type ColumnOptions = {
  /** The key column (`--key`). If undefined, the file must use the standard field names, `ownFields`. */
  readonly key?: string | undefined;
  /** The value column (`--value`). If only `key` is set, the whole row is stored as JSON. */
  readonly value?: string | undefined;
  readonly keyEncoding: Encoding;
  readonly valueEncoding: Encoding;
  readonly nowMs: number;
  /** Returns the advice for a file whose first row shows that it needs `--key`, or another one. */
  readonly keyAdvice?: (() => string | undefined) | undefined;
};

/** The standard field names: an export writes them, and an import stores them. */
const ownFields = [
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
type OwnField = (typeof ownFields)[number];
/** The fields whose surrounding whitespace is data and is not trimmed. */
const texts: ReadonlySet<string> = new Set(['key', 'value']);
/** The metadata fields that kvctl and the NATS API return with a read. An import cannot store them and ignores them. */
const factsOfReads = ['revision', 'consistency', 'maybeStale', 'stale', 'stalenessMs'] as const;
/** The field that marks the first and last record of an export. */
export const exportMark = 'export';
/** The fields that an import ignores. The empty name is the column of row numbers that some programs write. */
const unused: readonly string[] = [...factsOfReads, exportMark, ''];

/** Converts a row to a record. Throws BAD_REQUEST with the line number. */
export type RowReader = (row: Row) => ImportedRecord;

export function rowReader(options: ColumnOptions): RowReader {
  if (options.key !== undefined) return advisingAtFirstRow(chosenColumns(options), options);
  if (options.value === undefined) return advisingAtFirstRow(ownRows(options), options);
  const advice = options.keyAdvice?.();
  throw new RingraftError('BAD_REQUEST', `--value requires --key${advice === undefined ? '' : `. ${advice}`}`);
}

/** The error for a field that a row should not have, or lacks. Another `--key` may be the remedy. */
const wrongFields = (line: number, message: string): RingraftError => withAdvice(atLine(line, message), '', 'key');

/** If already the first row has the wrong fields, the options are at fault rather than the row. */
function advisingAtFirstRow(read: RowReader, { key, keyAdvice }: ColumnOptions): RowReader {
  let isFirst = true;
  return (row) => {
    if (!isFirst) return read(row);
    isFirst = false;
    try {
      return read(row);
    } catch (error) {
      const advice = isRingraftError(error) && error.fields.option === 'key' ? keyAdvice?.() : undefined;
      if (advice === undefined) throw error;
      const hasOwnField = Object.keys(row.fields).some((name) => /^(key|value)(b64)?$/i.test(name.trim()));
      const required = wrongFields(row.line, '--key is required, because the row has no field "key"');
      throw withAdvice(key === undefined && !hasOwnField ? required : (error as RingraftError), `. ${advice}`);
    }
  };
}

/** Whether the options are `--key key --value value`, which name the standard fields of an export. */
export const namesOwnColumns = ({ key, value }: Pick<ColumnOptions, 'key' | 'value'>): boolean =>
  key?.trim().toLowerCase() === 'key' && value?.trim().toLowerCase() === 'value';

/** Many programs write null for a missing field. */
const isAbsent = (value: unknown): boolean => value === undefined || value === null;

/** Refuses a lone surrogate. JSON can express one, but UTF-8 cannot, and `Buffer.from` would silently store U+FFFD. */
export function utf8Of(text: string, what: string, line: number): Buffer {
  // The first test is the faster one, and most text has no surrogate at all.
  const half = /[\ud800-\udfff]/.test(text) ? /\p{Surrogate}/u.exec(text)?.[0] : undefined;
  if (half === undefined) return Buffer.from(text);
  throw atLine(line, `the ${what} is not valid Unicode: it contains the unpaired surrogate ${JSON.stringify(half)}`);
}

export function decoded(text: string, encoding: Encoding, what: string, line: number): Buffer {
  if (encoding === 'utf8') return utf8Of(text, what, line);
  try {
    return decodeText(text, encoding, what);
  } catch (cause) {
    throw atLine(line, messageOf(cause));
  }
}

function ownRows(options: ColumnOptions): RowReader {
  const names = new Map<string, string>();
  /** Maps a field name to its standard spelling, ignoring case and surrounding whitespace. */
  const nameOf = (written: string, row: Row): string => {
    const known = names.get(written);
    if (known !== undefined) return known;
    const plain = written.trim().toLowerCase();
    const found = [...ownFields, ...unused].find((name) => name.toLowerCase() === plain);
    if (found === undefined)
      throw wrongFields(row.line, withHint(unknownName('field', written, ownFields), row, plain));
    // Names with surrounding whitespace are not cached: a file could fill the cache with endless variants.
    if (written.length === plain.length) names.set(written, found);
    return found;
  };
  return (row) => {
    const found: Found = {};
    for (const written of Object.keys(row.fields)) {
      const name = nameOf(written, row);
      if (unused.includes(name)) continue;
      if (row.repeated?.includes(written)) throw atLine(row.line, `the field ${written} occurs twice`);
      const value = row.fields[written];
      // A null `value` is kept, because null is a valid JSON value.
      if (value === undefined || (value === null && name !== 'value')) continue;
      if (found[name as OwnField] !== undefined) throw atLine(row.line, `the field ${name} occurs twice`);
      if (typeof value === 'string') found[name as OwnField] = texts.has(name) ? value : value.trim();
      else if (name.endsWith('B64'))
        throw atLine(row.line, `"${name}" must be a base64 string, not ${described(value)}`);
      else if (name === 'value' && value === null && !isAbsent(row.fields.valueB64)) continue;
      else if (name === 'key') found.key = keyOf(row, written);
      else found[name as OwnField] = row.textOf(written);
    }
    return ownRecord(found, row, options);
  };
}

function withHint(message: string, { fields }: Row, name: string): string {
  if (name === 'flags')
    return `${message}. If the file comes from Consul, use --format consul, and otherwise --key key --value value`;
  if ('key' in fields || name === 'key') return message;
  return `${message}${message.endsWith('?') ? '' : '.'} To import other fields, use --key and --value`;
}

type Found = Partial<Record<OwnField, string>>;

function bytesOf(found: Found, plain: 'key' | 'value', encoding: Encoding, line: number): Buffer {
  const text = found[plain];
  const encoded = plain === 'key' ? found.keyB64 : found.valueB64;
  if (encoded === undefined) {
    if (text !== undefined) return decoded(text, encoding, plain, line);
    throw atLine(line, `the field "${plain}" (text) or "${plain}B64" (base64) is missing`);
  }
  const bytes = decoded(encoded, 'base64', `${plain}B64`, line);
  if (text === undefined || bytes.equals(decoded(text, encoding, plain, line))) return bytes;
  throw atLine(line, `"${plain}" and "${plain}B64" have different contents. Remove one of them`);
}

function ownRecord(found: Found, row: Row, options: ColumnOptions): ImportedRecord {
  const { line, source } = row;
  const { keyEncoding, valueEncoding } = encodingsOf(found.encoding, options, line);
  const key = bytesOf(found, 'key', keyEncoding, line);
  const value = bytesOf(found, 'value', valueEncoding, line);
  const { [exportMark]: mark } = row.fields;
  const expiry = expiryOf(found, options.nowMs, line);
  const record = {
    key,
    value,
    expiresAtMs: typeof expiry === 'string' ? undefined : expiry,
    line,
    source,
    mark: typeof mark === 'string' && mark !== '' ? mark : undefined,
  };
  const timed = typeof expiry === 'string' ? { ...record, ...expiriesIn(parsedJson(expiry), value, line) } : record;
  return found.siblings ? { ...timed, siblings: siblingsIn(found.siblings, value, line) } : timed;
}

type Encodings = Pick<ColumnOptions, 'keyEncoding' | 'valueEncoding'>;

/** Parses a row's `encoding` field: one encoding for key and value, or two, as in `utf8/base64`. */
function encodingsOf(text: string | undefined, options: ColumnOptions, line: number): Encodings {
  if (text === undefined || text === '') return options;
  const names = text.split('/');
  const [key, value = key] = names;
  const isKnown = (name: string | undefined): name is Encoding => encodings.includes(name as Encoding);
  if (names.length <= 2 && isKnown(key) && isKnown(value)) return { keyEncoding: key, valueEncoding: value };
  throw atLine(line, `unknown encoding ${text}; it must be one of ${encodings.join(', ')}`);
}

const fieldsOfExpiry = ['expiresAtMs', 'ttlMs', 'ttl'] as const;

/**
 * Returns the expiry time of a row. `ttl` and `ttlMs` count from the time of the import; `expiresAtMs` is absolute, so
 * only it preserves the expiry of a key exported long ago. A string result is the JSON with the expiry times of set
 * members or map fields.
 */
function expiryOf(found: Found, nowMs: number, line: number): number | string | undefined {
  if (!fieldsOfExpiry.some((name) => found[name] !== undefined)) return undefined;
  const given = fieldsOfExpiry.filter((name) => (found[name] ?? '') !== '');
  const [name] = given;
  if (name === undefined) return undefined;
  if (given.length > 1) throw atLine(line, `${given.join(' and ')} cannot be combined. Keep only one of them`);
  const text = found[name] as string;
  if (name === 'expiresAtMs' && /^[[{]/.test(text)) return text;
  // Redis and the NATS API both report "no TTL" as -1.
  if (name !== 'expiresAtMs' && text === '-1') return undefined;
  if (name === 'ttl') {
    try {
      return nowMs + parseDuration(text);
    } catch (cause) {
      throw atLine(line, `ttl: ${messageOf(cause)}`);
    }
  }
  const ms = Number(text);
  if (text.trim() === '' || !Number.isSafeInteger(ms) || ms < 0) {
    throw atLine(line, `${name} must be a whole number of milliseconds, not ${text}`);
  }
  return name === 'ttlMs' ? nowMs + ms : ms;
}

/** MongoDB's Extended JSON wraps these types in an object with one field, whose text identifies the value. */
const extendedIds = ['$oid', '$uuid', '$numberInt', '$numberLong', '$numberDecimal'];

function keyOf(row: Row, column: string): string {
  const value = row.fields[column];
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || value === undefined) return row.textOf(column);
  const [only, ...others] = Object.entries(row.inner?.(column)?.fields ?? {});
  if (only !== undefined && others.length === 0 && extendedIds.includes(only[0]) && typeof only[1] === 'string')
    return only[1];
  throw atLine(row.line, `the key field ${column} must be a string or a number, not ${described(value)}`);
}

/**
 * Finds the field `wanted`, and returns the object that holds it and its name there. `user.id` means `id` inside
 * `user`, unless a field has that whole name.
 */
function fieldOf(row: Row, wanted: string, fail = atLine): readonly [Row, string] {
  const plain = wanted.trim().toLowerCase();
  const [name, ...others] = Object.hasOwn(row.fields, wanted)
    ? [wanted]
    : Object.keys(row.fields).filter((each) => each.trim().toLowerCase() === plain);
  if (name !== undefined && row.repeated?.includes(name) === true)
    throw atLine(row.line, `the field ${name} occurs twice`);
  if (name !== undefined && others.length === 0) return [row, name];
  const dot = wanted.indexOf('.');
  const inner = dot < 0 ? undefined : row.inner?.(wanted.slice(0, dot));
  if (inner !== undefined) return fieldOf(inner, wanted.slice(dot + 1), fail);
  throw fail(row.line, unknownName('column', wanted, Object.keys(row.fields)));
}

function textIn(row: Row, column: string): string {
  const value = row.fields[column];
  return typeof value === 'string' ? value : row.textOf(column);
}

/**
 * Returns a reader for the columns chosen with `--key` and `--value`. Without `--key`, the key is `name`: the row's
 * member name in a JSON map.
 */
export function chosenColumns(options: ColumnOptions): (row: Row, name?: string) => ImportedRecord {
  return (row, name = '') => {
    const { line, source } = row;
    const keyText = options.key === undefined ? name : keyOf(...fieldOf(row, options.key, wrongFields));
    const key = decoded(keyText, options.keyEncoding, 'key', line);
    const value =
      options.value === undefined
        ? Buffer.from(row.asJson())
        : decoded(textIn(...fieldOf(row, options.value)), options.valueEncoding, 'value', line);
    return { key, value, line, source };
  };
}
