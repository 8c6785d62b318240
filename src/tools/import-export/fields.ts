/**
 * From the named fields of a line or row to a record.
 *
 * Invariant: a record holds everything that its line says. A field that would be left out is refused by its name.
 */
import { described, messageOf, RingraftError, unknownName } from '../../base/index.js';
import { decodeText, type Encoding, encodings, parseDuration } from '../../base/text/index.js';
import { expiriesIn, parsedJson } from './member-expiries.js';
import { atLine, type ImportedRecord } from './record.js';
import { siblingsIn } from './siblings.js';

/** A row of a file. Values are text, or what JSON has besides text. */
export type Row = {
  readonly line: number;
  readonly source: string;
  readonly fields: Readonly<Record<string, unknown>>;
  /** A value that is no text, as it is written. */
  readonly textOf: (name: string) => string;
  /** Fields that the row has more than once. `fields` holds only their last values. */
  readonly repeated?: readonly string[] | undefined;
  /** The object in a field as a row; undefined: the field holds none. */
  readonly inner?: (name: string) => Row | undefined;
  /** The whole row as JSON. */
  readonly asJson: () => string;
};

export type ColumnOptions = {
  /** The column with the keys; undefined: the file has our own fields. */
  readonly key?: string | undefined;
  /** undefined: the row is the value. */
  readonly value?: string | undefined;
  readonly keyEncoding: Encoding;
  readonly valueEncoding: Encoding;
  readonly nowMs: number;
};

/** What an export writes, and what an import keeps. */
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
/** Blanks about them are data. */
const texts: ReadonlySet<string> = new Set(['key', 'value']);
/** Of a read, beside key and value, in the answers of kvctl and of the NATS API: none of them can be stored. */
const factsOfReads = ['revision', 'consistency', 'maybeStale', 'stale', 'stalenessMs'] as const;
/** Says where an export begins and ends. */
export const exportMark = 'export';
/** Programs that write tables give the numbers of rows a column without a name. */
const unused: readonly string[] = [...factsOfReads, exportMark, ''];

/** Turns rows into records; throws BAD_REQUEST with the line. */
export type RowReader = (row: Row) => ImportedRecord;

export function rowReader(options: ColumnOptions): RowReader {
  if (options.key !== undefined) return chosenColumns(options);
  if (options.value === undefined) return ownRows(options);
  const message = '--value names the column with the values: --key must name that with the keys';
  throw new RingraftError('BAD_REQUEST', message);
}

/** `--key key --value value` name the fields that an export has anyway. */
export const namesOwnColumns = ({ key, value }: Pick<ColumnOptions, 'key' | 'value'>): boolean =>
  key?.trim().toLowerCase() === 'key' && value?.trim().toLowerCase() === 'value';

/** Many programs write null for a field that is not there; a cell that is empty has nothing either. */
const isAbsent = (value: unknown): boolean => value === undefined || value === null;

/** JSON can write half of a surrogate pair, which has no UTF-8: `Buffer.from` would store U+FFFD for it. */
export function utf8Of(text: string, what: string, line: number): Buffer {
  const half = /\p{Surrogate}/u.exec(text)?.[0];
  if (half === undefined) return Buffer.from(text);
  throw atLine(line, `the ${what} holds ${JSON.stringify(half)}, which is half of a character`);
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
  /** `Key ` is `key`. */
  const nameOf = (written: string, row: Row): string => {
    const known = names.get(written);
    if (known !== undefined) return known;
    const plain = written.trim().toLowerCase();
    const found = [...ownFields, ...unused].find((name) => name.toLowerCase() === plain);
    if (found === undefined) throw atLine(row.line, withHint(unknownName('field', written, ownFields), row, plain));
    // A file can pad a name with blanks in endless ways.
    if (written.length === plain.length) names.set(written, found);
    return found;
  };
  return (row) => {
    const found: Found = {};
    if (row.repeated !== undefined) throw atLine(row.line, `there are two fields ${row.repeated[0]}`);
    for (const written of Object.keys(row.fields)) {
      const name = nameOf(written, row);
      if (unused.includes(name)) continue;
      const value = row.fields[written];
      // A value may be null: that is JSON as well.
      if (value === undefined || (value === null && name !== 'value')) continue;
      if (found[name as OwnField] !== undefined) throw atLine(row.line, `there are two fields ${name}`);
      if (typeof value === 'string') found[name as OwnField] = texts.has(name) ? value : value.trim();
      else if (name.endsWith('B64')) throw atLine(row.line, `"${name}" is base64, not ${described(value)}`);
      else if (name === 'value' && value === null && !isAbsent(row.fields.valueB64)) continue;
      else if (name === 'key') found.key = keyOf(row, written, 'no key:');
      else found[name as OwnField] = row.textOf(written);
    }
    return ownRecord(found, row, options);
  };
}

function withHint(message: string, { fields }: Row, name: string): string {
  if (name === 'flags')
    return `${message}. If Consul wrote the file, use --format consul; else --key key --value value`;
  if ('key' in fields || name === 'key') return message;
  return `${message}${message.endsWith('?') ? '' : '.'} For columns of another name there are --key and --value`;
}

type Found = Partial<Record<OwnField, string>>;

function bytesOf(found: Found, plain: 'key' | 'value', encoding: Encoding, line: number): Buffer {
  const text = found[plain];
  const encoded = plain === 'key' ? found.keyB64 : found.valueB64;
  if (encoded === undefined) {
    if (text !== undefined) return decoded(text, encoding, plain, line);
    throw atLine(line, `there is no "${plain}" (text) or "${plain}B64" (base64)`);
  }
  const bytes = decoded(encoded, 'base64', `${plain}B64`, line);
  if (text === undefined || bytes.equals(decoded(text, encoding, plain, line))) return bytes;
  throw atLine(line, `"${plain}" and "${plain}B64" say different things`);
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

/** The field `encoding` of a row: one for both, or `utf8/base64` for key and value. */
function encodingsOf(text: string | undefined, options: ColumnOptions, line: number): Encodings {
  if (text === undefined || text === '') return options;
  const names = text.split('/');
  const [key, value = key] = names;
  const isKnown = (name: string | undefined): name is Encoding => encodings.includes(name as Encoding);
  if (names.length <= 2 && isKnown(key) && isKnown(value)) return { keyEncoding: key, valueEncoding: value };
  throw atLine(line, `unknown encoding ${text}; known are ${encodings.join(', ')}`);
}

const fieldsOfExpiry = ['expiresAtMs', 'ttlMs', 'ttl'] as const;

/**
 * A time to live counts from the import on; only a time of day says when a key ends that was written long ago.
 * Text is the JSON with the times of a set's members or a map's fields.
 */
function expiryOf(found: Found, nowMs: number, line: number): number | string | undefined {
  if (!fieldsOfExpiry.some((name) => found[name] !== undefined)) return undefined;
  const given = fieldsOfExpiry.filter((name) => (found[name] ?? '') !== '');
  const [name] = given;
  if (name === undefined) return undefined;
  if (given.length > 1) throw atLine(line, `${given.join(' and ')}: one of them says how long the key lives`);
  const text = found[name] as string;
  if (name === 'expiresAtMs' && /^[[{]/.test(text)) return text;
  // As Redis and our own API say that there is none.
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
    throw atLine(line, `${name} is a whole number of milliseconds, not ${text}`);
  }
  return name === 'ttlMs' ? nowMs + ms : ms;
}

/** MongoDB's Extended JSON wraps these types in an object with one field, whose text identifies the value. */
const extendedIds = ['$oid', '$uuid', '$numberInt', '$numberLong', '$numberDecimal'];

function keyOf(row: Row, column: string, refusal: string): string {
  const value = row.fields[column];
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || value === undefined) return row.textOf(column);
  const [only, ...others] = Object.entries(row.inner?.(column)?.fields ?? {});
  if (only !== undefined && others.length === 0 && extendedIds.includes(only[0]) && typeof only[1] === 'string')
    return only[1];
  throw atLine(row.line, `${refusal} ${described(value)}`);
}

/** The field that `wanted` names, and the object that holds it: `user.id` is in `user`, unless a field has that whole name. */
function fieldOf(row: Row, wanted: string): readonly [Row, string] {
  const plain = wanted.trim().toLowerCase();
  const [name, ...others] = Object.hasOwn(row.fields, wanted)
    ? [wanted]
    : Object.keys(row.fields).filter((each) => each.trim().toLowerCase() === plain);
  if (name !== undefined && row.repeated?.includes(name) === true)
    throw atLine(row.line, `there are two fields ${name}`);
  if (name !== undefined && others.length === 0) return [row, name];
  const dot = wanted.indexOf('.');
  const inner = dot < 0 ? undefined : row.inner?.(wanted.slice(0, dot));
  if (inner !== undefined) return fieldOf(inner, wanted.slice(dot + 1));
  throw atLine(row.line, unknownName('column', wanted, Object.keys(row.fields)));
}

function textIn(row: Row, column: string): string {
  const value = row.fields[column];
  return typeof value === 'string' ? value : row.textOf(column);
}

/** Columns of any names. Where the row has a name of its own, that is the key unless a column is. */
export function chosenColumns(options: ColumnOptions): (row: Row, name?: string) => ImportedRecord {
  const noKey = `there is no key: ${options.key} is`;
  return (row, name = '') => {
    const { line, source } = row;
    const keyText = options.key === undefined ? name : keyOf(...fieldOf(row, options.key), noKey);
    const key = decoded(keyText, options.keyEncoding, 'key', line);
    const value =
      options.value === undefined
        ? Buffer.from(row.asJson())
        : decoded(textIn(...fieldOf(row, options.value)), options.valueEncoding, 'value', line);
    return { key, value, line, source };
  };
}
