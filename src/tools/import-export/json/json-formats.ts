/** Chooses the reader for a JSON file. */
import { RingraftError } from '../../../base/index.js';
import { type ColumnOptions, rowReader, usesStandardColumnNames } from '../fields.js';
import { type AdviceOptions, commandSuggestion } from '../key-advice.js';
import {
  type ImportReporter,
  type ImportSource,
  isBadRecord,
  type ParsedRecord,
  type RecordFraming,
  type RecordGroups,
} from '../record.js';
import { inGroups } from '../record-groups.js';
import { etcdFrame, readConsul, readEtcd } from './etcd-consul.js';
import { isGeoJson, jsonKeyAdvice, longestList } from './json-advice.js';
import {
  isEtcdKeysOnlyOutput,
  isKvctlExport,
  isMongoExport,
  type JsonKind,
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

/** `rows` is the field that holds the rows; `a.b` means `b` inside `a`. */
export type JsonOptions = ColumnOptions &
  ImportReporter &
  AdviceOptions & { readonly rows?: string | undefined; readonly fromLine?: number; readonly skipsErrors?: boolean };

const listFrame: RecordFraming = { opening: '[\n', separator: ',', closing: ']\n' };
const mapFrame: RecordFraming = { opening: '{\n', separator: ',', closing: '}\n' };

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

/** Refuses an object that may be a map or a wrapper of a list of rows, and offers the command for each. */
function refuseIfMapWrapsRows(head: string, listName: string | undefined, options: JsonOptions): void {
  const list = longestList(head);
  if (list === undefined || (options.key ?? options.value) !== undefined) return;
  if (listName === undefined && list.path[0] !== 'data' && 2 * list.text.length < head.length) return;
  const choices = [
    `--key or --format map is required, because the list ${JSON.stringify(list.path.join('.'))} may hold the rows.`,
    jsonKeyAdvice(head, list.path, options),
    `To store each outer field as a key${commandSuggestion(options, { format: 'map' })}`,
  ];
  throw new RingraftError('BAD_REQUEST', choices.join('\n'));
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
  const mayNeedKey = options.key === undefined && (options.fromLine ?? 1) === 1 && options.skipsErrors !== true;
  const withKeyCheck = (groups: RecordGroups): RecordGroups => (mayNeedKey ? requireKeyOption(groups) : groups);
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
      const records = readWrappedRows(json, { ...options, path, isDetected });
      return openedSource(`the rows in ${path.join('.')} of JSON`, records, isDetected ? rowsFrame : undefined);
    }
    case 'map': {
      if (format !== 'map') refuseIfMapWrapsRows(head, kind.listName, options);
      const asMembers = format !== undefined || options.key !== undefined || options.value !== undefined;
      const records = readMap(json, options, asMembers);
      return openedSource('an object in JSON', records, asMembers ? mapFrame : undefined);
    }
  }
}

/** Refuses a file whose first row has the wrong fields as a whole. A dry run would otherwise list every row. */
async function* requireKeyOption(groups: RecordGroups): RecordGroups {
  let isAtStart = true;
  for await (const group of groups) {
    const [first] = group;
    if (isAtStart && first !== undefined && isBadRecord(first) && first.error.fields.option === 'key')
      throw first.error;
    isAtStart &&= first === undefined;
    yield group;
  }
}
