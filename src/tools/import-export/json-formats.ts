/** Chooses the reader for a JSON file. */
import { RingraftError } from '../../base/index.js';
import { etcdFrame, readConsul, readEtcd } from './etcd-consul.js';
import { type ColumnOptions, namesOwnColumns, rowReader } from './fields.js';
import { isGeoJson, jsonKeyAdvice, longestList } from './json-advice.js';
import {
  hasKeysOnly,
  isMongoExport,
  isOwnExport,
  type JsonKind,
  jsonKindOf,
  type Path,
  pathsOfRows,
} from './json-kind.js';
import { readLines, readList, readMap, readSequence, readWrapped, twoLists } from './json-records.js';
import { endOfObject, hasSecondValue, JsonReader, membersIn } from './json-text.js';
import type { Advising } from './key-advice.js';
import { refusingWithoutKey } from './missing-key.js';
import { type Frame, type Groups, inGroups, type Opened, type Parsed, type Reports } from './record.js';

export type JsonFormat = 'ndjson' | 'json' | 'map' | 'etcd' | 'consul';

/** `rows` is the field that holds the array of rows; `a.b` means `b` inside `a`. */
export type JsonOptions = ColumnOptions &
  Reports &
  Advising & { readonly rows?: string | undefined; readonly fromLine?: number };

const listFrame: Frame = { opening: '[\n', separator: ',', closing: ']\n' };
const mapFrame: Frame = { opening: '{\n', separator: ',', closing: '}\n' };

const wrappedFrame = (path: Path): Frame => ({
  opening: `${path.map((name) => `{${JSON.stringify(name)}:`).join('')}[\n`,
  separator: ',',
  closing: `]${'}'.repeat(path.length)}\n`,
});

/** Reports `--key` and `--value` for a format that has fixed key and value fields. */
export function noteUnusedColumns(what: string, { key = 'key', value = 'value', note }: JsonOptions): void {
  if (!namesOwnColumns({ key, value }))
    note(`--key and --value are ignored, because the input has no columns: it is ${what}`);
}

/**
 * Whether the first line is longer than `head`, so that it may be a row whose key field is still to come. False if it
 * has rows in a member `data`, which marks it as a wrapper.
 */
const mayHaveKeyLater = (head: string, key: string | undefined): boolean =>
  !/[\r\n]/.test(head.trimStart()) &&
  endOfObject(head) >= head.length &&
  !pathsOfRows(membersIn(head), key).some(([name]) => name === 'data');

function kindOf(head: string, format: JsonFormat | undefined, { rows, key }: JsonOptions): JsonKind {
  if (rows !== undefined) return { type: 'wrapped', paths: [rows.split('.')] };
  if (format === 'map') return { type: 'map', listName: undefined };
  // The export of an empty bucket is an empty file.
  if (format === undefined && head === '') return { type: 'lines' };
  const found = format === 'etcd' || format === 'consul' ? { type: format } : jsonKindOf(head, key);
  if (found.type === 'consul' && key !== undefined) return { type: 'list' };
  // The first line of NDJSON can look like a map. A file that starts with an array is never NDJSON, whatever its name.
  if (format === 'ndjson' && found.type === 'map') return { type: 'lines' };
  if (format === 'ndjson' && found.type === 'wrapped' && mayHaveKeyLater(head, key)) return { type: 'lines' };
  if (format !== 'json' || (found.type !== 'lines' && found.type !== 'sequence')) return found;
  return hasSecondValue(head) || isMongoExport(head) ? found : { type: 'map', listName: undefined };
}

function withMongoKey(head: string, format: JsonFormat | undefined, options: JsonOptions): JsonOptions {
  if ((options.key ?? options.rows) !== undefined || format === 'map' || !isMongoExport(head)) return options;
  options.note('the keys come from field _id. Use --key to choose another field');
  return { ...options, key: '_id' };
}

/**
 * Suggests `--rows` if the file's only object was taken for a row but contains an array of rows. That happens if a
 * wrapper object has a field named like the key column, such as a request id.
 */
function noteInnerRows(head: string, options: JsonOptions): void {
  if (hasSecondValue(head)) return;
  const [path] = isGeoJson(head) ? [['features']] : pathsOfRows(membersIn(head), options.key);
  if (path === undefined) return;
  const advice = jsonKeyAdvice(head, path, options);
  options.note(`the outer object was read as one row, but its list ${path.join('.')} may hold the rows. ${advice}`);
}

/**
 * Suggests `--rows` and `--key` for an object that is read as a map, if it seems to wrap a list of rows. GeoJSON always
 * does, so it is refused unless a format is given. Returns whether it warned.
 */
function warnOfList(
  head: string,
  format: JsonFormat | undefined,
  listName: string | undefined,
  options: JsonOptions,
): boolean {
  const list = longestList(head);
  if (list === undefined || format === 'map' || (options.key ?? options.value) !== undefined) return false;
  const advice = jsonKeyAdvice(head, list.path, options);
  if (format === undefined && isGeoJson(head)) {
    throw new RingraftError('BAD_REQUEST', `--key is required to import the features of a GeoJSON file. ${advice}`);
  }
  if (listName === undefined && list.path[0] !== 'data' && 2 * list.text.length < head.length) return false;
  const name = JSON.stringify(list.path.join('.'));
  const effect = `each outer field becomes a key, and the list ${name} is stored inside one value instead of as rows`;
  options.note(`warning: without --key, ${effect}. ${advice}`);
  return true;
}

/** `head` is the start of `text`. */
export function openJson(
  text: AsyncIterable<string>,
  head: string,
  format: JsonFormat | undefined,
  given: JsonOptions,
): Opened {
  const isWholeExport = namesOwnColumns(given) && isOwnExport(head);
  const chosen = isWholeExport ? { ...given, key: undefined, value: undefined } : withMongoKey(head, format, given);
  const kind = kindOf(head, format, chosen);
  const rowsPath = (kind.type === 'wrapped' && kind.paths[0]) || [];
  const options = { ...chosen, keyAdvice: () => jsonKeyAdvice(head, rowsPath, chosen) };
  if (kind.type === 'lines' || kind.type === 'sequence') noteInnerRows(head, options);
  // The rejects file is NDJSON, unless an import with the same options would misread that.
  const rowsFrame = format === 'json' ? listFrame : undefined;
  const checked = (groups: Groups): Groups =>
    options.key === undefined && (options.fromLine ?? 1) === 1 ? refusingWithoutKey(groups) : groups;
  if (kind.type === 'lines')
    return {
      what: 'NDJSON',
      records: checked(readLines(text, rowReader(options), options.fromLine)),
      frame: rowsFrame,
    };
  const json = new JsonReader(text);
  const opened = (what: string, records: AsyncIterable<Parsed>, frame: Frame | undefined): Opened => ({
    what,
    records: checked(inGroups(records)),
    frame,
  });
  switch (kind.type) {
    case 'sequence':
      return opened('objects in JSON', readSequence(json, rowReader(options)), rowsFrame);
    case 'list':
      return opened('a list in JSON', readList(json, rowReader(options)), rowsFrame);
    case 'consul':
      noteUnusedColumns('a Consul export', options);
      return opened('an export of Consul', readConsul(json, options), listFrame);
    case 'etcd':
      noteUnusedColumns('an etcd export', options);
      if (hasKeysOnly(head))
        options.note(
          'the first keys have no values, and are stored with empty ones. If etcdctl ran with --keys-only, export again without it',
        );
      return opened('an answer of etcd', readEtcd(json, options), etcdFrame);
    case 'wrapped': {
      const [path = [], rival] = kind.paths;
      if (rival !== undefined) throw twoLists(1, path, rival, options);
      const isGuessed = options.rows === undefined;
      const records = readWrapped(json, rowReader(options), { ...options, path, isGuessed });
      return opened(`a list in ${path.join('.')} of JSON`, records, isGuessed ? rowsFrame : wrappedFrame(path));
    }
    case 'map': {
      const mayBeMisread = warnOfList(head, format, kind.listName, options);
      const asMembers = format !== undefined || options.key !== undefined || options.value !== undefined;
      const records = readMap(json, options, asMembers);
      return { ...opened('an object in JSON', records, asMembers ? mapFrame : undefined), mayBeMisread };
    }
  }
}
