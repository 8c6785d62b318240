/** Chooses the reader for a JSON file. */
import { RingraftError } from '../../../base/index.js';
import { type ColumnOptions, rowReader, usesStandardColumnNames } from '../fields.js';
import type { AdviceOptions } from '../key-advice.js';
import {
  type BadRecord,
  type ImportReporter,
  type ImportSource,
  isBadRecord,
  type ParsedRecord,
  type RecordFraming,
  type RecordGroups,
} from '../record.js';
import { inGroups } from '../record-groups.js';
import { maxRecordTextLength } from '../record-limits.js';
import { etcdFrame, readConsul, readEtcd } from './etcd-consul.js';
import { isGeoJson, jsonKeyAdvice, longestList } from './json-advice.js';
import {
  isEtcdKeysOnlyOutput,
  isKvctlExport,
  isMongoExport,
  type JsonKind,
  type JsonPath,
  jsonKindOf,
  pathsOfRows,
} from './json-kind.js';
import {
  ambiguousListsError,
  readConcatenatedObjects,
  readJsonArray,
  readMap,
  readNdjson,
  readWrappedRows,
} from './json-records.js';
import { endOfObject, hasSecondValue, JsonStreamReader, membersIn } from './json-text.js';

export type JsonFormat = 'ndjson' | 'json' | 'map' | 'etcd' | 'consul';

/** `rows` is the field that holds the array of rows; `a.b` means `b` inside `a`. */
export type JsonOptions = ColumnOptions &
  ImportReporter &
  AdviceOptions & { readonly rows?: string | undefined; readonly fromLine?: number; readonly skipsErrors?: boolean };

const listFrame: RecordFraming = { opening: '[\n', separator: ',', closing: ']\n' };
const mapFrame: RecordFraming = { opening: '{\n', separator: ',', closing: '}\n' };

const wrappedFrame = (path: JsonPath): RecordFraming => ({
  opening: `${path.map((name) => `{${JSON.stringify(name)}:`).join('')}[\n`,
  separator: ',',
  closing: `]${'}'.repeat(path.length)}\n`,
});

/** Reports `--key` and `--value` for a format that has fixed key and value fields. */
export function warnOfUnusedColumns(formatName: string, { key = 'key', value = 'value', notify }: JsonOptions): void {
  if (!usesStandardColumnNames({ key, value }))
    notify(`--key and --value are ignored, because the input has no columns: it is ${formatName}`);
}

/**
 * Whether the first line is longer than `head`, so that it may be a row whose key field is still to come. False if it
 * has rows in a member `data`, which marks it as a wrapper.
 */
const mayHaveKeyLater = (head: string, key: string | undefined): boolean =>
  !/[\r\n]/.test(head.trimStart()) &&
  endOfObject(head) >= head.length &&
  !pathsOfRows(membersIn(head), key).some(([name]) => name === 'data');

function chooseJsonKind(head: string, format: JsonFormat | undefined, { rows, key }: JsonOptions): JsonKind {
  if (rows !== undefined) return { type: 'wrapped', paths: [rows.split('.')] };
  if (format === 'map') return { type: 'map', listName: undefined };
  // The export of an empty bucket is an empty file.
  if (format === undefined && head === '') return { type: 'lines' };
  const detectedKind = format === 'etcd' || format === 'consul' ? { type: format } : jsonKindOf(head, key);
  if (detectedKind.type === 'consul' && key !== undefined) return { type: 'list' };
  // The first line of NDJSON can look like a map. A file that starts with an array is never NDJSON, whatever its name.
  if (format === 'ndjson' && detectedKind.type === 'map') return { type: 'lines' };
  if (format === 'ndjson' && detectedKind.type === 'wrapped' && mayHaveKeyLater(head, key)) return { type: 'lines' };
  if (format !== 'json' || (detectedKind.type !== 'lines' && detectedKind.type !== 'sequence')) return detectedKind;
  return hasSecondValue(head) || isMongoExport(head) ? detectedKind : { type: 'map', listName: undefined };
}

function withMongoKey(head: string, format: JsonFormat | undefined, options: JsonOptions): JsonOptions {
  if ((options.key ?? options.rows) !== undefined || format === 'map' || !isMongoExport(head)) return options;
  options.notify('the keys come from field _id. Use --key to choose another field');
  return { ...options, key: '_id' };
}

/**
 * Suggests `--rows` if the file's only object was taken for a row but contains an array of rows. That happens if a
 * wrapper object has a field named like the key column, such as a request id.
 */
function warnOfInnerRows(head: string, options: JsonOptions): void {
  if (hasSecondValue(head)) return;
  const [path] = isGeoJson(head) ? [['features']] : pathsOfRows(membersIn(head), options.key);
  if (path === undefined) return;
  const advice = jsonKeyAdvice(head, path, options) ?? `To import them, add --rows ${path.join('.')}`;
  options.notify(`the outer object was read as one row, but its list ${path.join('.')} may hold the rows. ${advice}`);
}

/**
 * Suggests `--rows` and `--key` for an object that is read as a map, if it seems to wrap a list of rows. GeoJSON always
 * does, so it is refused unless a format is given. Returns whether it warned.
 */
function warnIfMapWrapsRows(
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
  options.notify(`warning: without --key, ${effect}. ${advice}`);
  return true;
}

/** `head` is the start of `text`. */
export function openJson(
  text: AsyncIterable<string>,
  head: string,
  format: JsonFormat | undefined,
  userOptions: JsonOptions,
): ImportSource {
  const isFullExport = usesStandardColumnNames(userOptions) && isKvctlExport(head);
  const effectiveOptions = isFullExport
    ? { ...userOptions, key: undefined, value: undefined }
    : withMongoKey(head, format, userOptions);
  const kind = chooseJsonKind(head, format, effectiveOptions);
  const rowsPath = (kind.type === 'wrapped' && kind.paths[0]) || [];
  const options = { ...effectiveOptions, keyAdvice: () => jsonKeyAdvice(head, rowsPath, effectiveOptions) };
  if (kind.type === 'lines' || kind.type === 'sequence') warnOfInnerRows(head, options);
  // The rejects file is NDJSON, unless an import with the same options would misread that.
  const rowsFrame = format === 'json' ? listFrame : undefined;
  const withKeyCheck = (groups: RecordGroups): RecordGroups => {
    if (options.key !== undefined || (options.fromLine ?? 1) !== 1) return groups;
    return options.skipsErrors === true ? warnOfKeyOption(groups, options) : requireKeyOption(groups);
  };
  if (kind.type === 'lines')
    return {
      description: 'NDJSON',
      records: withKeyCheck(readNdjson(text, rowReader(options), options.fromLine)),
      rejectsFraming: rowsFrame,
    };
  const json = new JsonStreamReader(text);
  const openedSource = (
    formatName: string,
    records: AsyncIterable<ParsedRecord>,
    rejectsFraming: RecordFraming | undefined,
  ): ImportSource => ({
    description: formatName,
    records: withKeyCheck(inGroups(records)),
    rejectsFraming,
  });
  switch (kind.type) {
    case 'sequence':
      return openedSource('objects in JSON', readConcatenatedObjects(json, rowReader(options)), rowsFrame);
    case 'list':
      return openedSource('a list in JSON', readJsonArray(json, rowReader(options)), rowsFrame);
    case 'consul':
      warnOfUnusedColumns('a Consul export', options);
      return openedSource('an export of Consul', readConsul(json, options), listFrame);
    case 'etcd':
      warnOfUnusedColumns('an etcd export', options);
      if (isEtcdKeysOnlyOutput(head))
        options.notify(
          'the first keys have no values, and are stored with empty ones. If etcdctl ran with --keys-only, export again without it',
        );
      return openedSource('an answer of etcd', readEtcd(json, options), etcdFrame);
    case 'wrapped': {
      const [path = [], secondPath] = kind.paths;
      if (secondPath !== undefined) throw ambiguousListsError(1, path, secondPath, options);
      const isDetected = options.rows === undefined;
      const records = readWrappedRows(json, rowReader(options), { ...options, path, isDetected });
      return openedSource(`a list in ${path.join('.')} of JSON`, records, isDetected ? rowsFrame : wrappedFrame(path));
    }
    case 'map': {
      const mayBeMisread = warnIfMapWrapsRows(head, format, kind.listName, options);
      const asMembers = format !== undefined || options.key !== undefined || options.value !== undefined;
      const records = readMap(json, options, asMembers);
      return { ...openedSource('an object in JSON', records, asMembers ? mapFrame : undefined), mayBeMisread };
    }
  }
}

/** With `--skip-errors` no file is refused as a whole, because a valid row may follow any number of others. */
async function* warnOfKeyOption(groups: RecordGroups, { notify }: ImportReporter): RecordGroups {
  let isAtStart = true;
  for await (const group of groups) {
    const [first] = group;
    if (isAtStart && first !== undefined && isBadRecord(first) && first.error.fields.option === 'key')
      notify('warning: the first record has the wrong fields. Check whether the file needs --key');
    isAtStart &&= first === undefined;
    yield group;
  }
}

const maxBufferedRows = 1000;

/**
 * Refuses a JSON file that needs `--key` as a whole, instead of rejecting each of its rows. If the first row has the
 * wrong fields, holds the rows back until a valid one shows that the file has the form of an export. Throws the first
 * row's error if none comes.
 */
async function* requireKeyOption(groups: RecordGroups): RecordGroups {
  let bufferedRows: readonly BadRecord[] | undefined = [];
  let bufferedLength = 0;
  try {
    for await (const group of groups) {
      if (bufferedRows === undefined) yield group;
      else if (!group.every(isBadRecord) || (bufferedRows[0] ?? group[0])?.error.fields.option !== 'key') {
        const releasedRows = [...bufferedRows, ...group];
        if (releasedRows.length > 0) bufferedRows = undefined;
        yield releasedRows;
      } else {
        bufferedRows = [...bufferedRows, ...group];
        bufferedLength += group.reduce((sum, { source }) => sum + source.length, 0);
        if (bufferedRows.length >= maxBufferedRows || bufferedLength > maxRecordTextLength) break;
        // The empty group lets the caller notice Ctrl-C.
        yield [];
      }
    }
  } catch (error) {
    yield bufferedRows ?? [];
    throw error;
  }
  const [first, second] = bufferedRows ?? [];
  if (first === undefined) return;
  // A single row with a key may be a faulty row of an export.
  if (second !== undefined || !/"key(b64)?"\s*:/i.test(first.source)) throw first.error;
  yield [first];
}
