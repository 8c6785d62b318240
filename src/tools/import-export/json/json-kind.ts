/**
 * Detects the layout of a JSON file from its start. That text can be cut off anywhere, so nothing here needs a complete
 * value.
 */
import { splitKeyColumns } from '../composite-key.js';
import { elementsIn, endOfObject, type JsonMember, membersIn } from './json-text.js';

export type JsonKind =
  | { readonly type: 'lines' }
  | { readonly type: 'sequence' | 'list' | 'etcd' | 'consul' }
  /** `listName` is a member that holds an array of objects, which the user may have meant to import as rows. */
  | { readonly type: 'map'; readonly listName: string | undefined }
  /** Rows in a wrapper object, as in `{"data":[...]}`. `paths` has the path to each array of rows. */
  | { readonly type: 'wrapped'; readonly paths: readonly JsonPath[] };

export type JsonPath = readonly string[];

const normalizeName = (name: string): string => name.trim().toLowerCase();
/** Ids may be hexadecimal. */
const isNumberOrHexId = (text: string): boolean => /^"?(0x)?[\da-f]*"?$/.test(text);
const hasOnly = (members: readonly JsonMember[], knownNames: readonly string[]): boolean =>
  members.every(([name]) => knownNames.includes(name));
const memberValueOf = (members: readonly JsonMember[], requestedName: string): string | undefined =>
  members.find(([name]) => name === requestedName)?.[1];

/** The fields of `consul kv export` (`impexp.Entry`), then those of the HTTP API (`api.KVPair`). */
export const consulFields: readonly string[] = [
  'key',
  'flags',
  'value',
  'namespace',
  'partition',
  'Key',
  'Flags',
  'Value',
  'Namespace',
  'Partition',
  'LockIndex',
  'CreateIndex',
  'ModifyIndex',
  'Session',
];

/** The fields of etcd's `RangeResponse`, `ResponseHeader` and `KeyValue`. */
export const etcdFields = {
  response: ['header', 'kvs', 'more', 'count'],
  header: ['cluster_id', 'member_id', 'revision', 'raft_term'],
  pair: ['key', 'create_revision', 'mod_revision', 'version', 'value', 'lease'],
};

/** Whether a JSON string, possibly cut off, is padded base64. Some programs escape `/`, `+` and `=`. */
function isBase64(jsonString: string): boolean {
  const match = /^"([A-Za-z0-9+/]*={0,2})("?)$/.exec(jsonString.replace(/\\\/|\\u00(2b|3d)/gi, '/'));
  return match !== null && (match[2] === '' || (match[1] as string).length % 4 === 0);
}

/**
 * Whether a string is an ordinary word rather than a base64 key from etcd. `dark`, `1024`, `darkMode` and `/usr/bin`
 * are valid base64, but do not decode to text.
 */
const isPlainWord = (jsonString: string): boolean =>
  /^"(?:[A-Z]+|(?:[A-Z/](?=[a-z]{2})|[a-z\d])+)"$/.test(jsonString) &&
  /[\p{Cc}\ufffd]/u.test(Buffer.from(jsonString, 'base64').toString());

function isConsul(text: string): boolean {
  const entries = elementsIn(text).map(membersIn);
  const isConsulField = ([name, value]: JsonMember): boolean => {
    if (normalizeName(name) === 'flags') return /^"?\d*"?$/.test(value);
    return normalizeName(name) !== 'value' || 'null'.startsWith(value) || isBase64(value);
  };
  const names = (entries[0] ?? []).map(([name]) => normalizeName(name));
  if (!['key', 'flags', 'value'].every((name) => names.includes(name))) return false;
  const values = entries
    .filter((entry) => memberValueOf(entry, 'ModifyIndex') === undefined)
    .map((entry) => memberValueOf(entry, 'value') ?? memberValueOf(entry, 'Value') ?? '""')
    .filter((value) => value !== '""' && value !== 'null');
  return entries.every((entry) => entry.every(isConsulField)) && !(values.length > 0 && values.every(isPlainWord));
}

function isEtcd(members: readonly JsonMember[]): boolean {
  const header = membersIn(memberValueOf(members, 'header') ?? '');
  const kvs = memberValueOf(members, 'kvs');
  const pairs = elementsIn(kvs ?? '').map(membersIn);
  const isHeader =
    header.length > 0 && hasOnly(header, etcdFields.header) && header.every(([, value]) => isNumberOrHexId(value));
  // A script may have added fields to a response.
  if (
    memberValueOf(header, 'cluster_id') !== undefined &&
    memberValueOf(pairs[0] ?? [], 'create_revision') !== undefined
  )
    return true;
  if (!isHeader || !hasOnly(members, etcdFields.response)) return false;
  if (kvs === undefined) return memberValueOf(header, 'cluster_id') !== undefined;
  const [first] = pairs;
  if (first === undefined) return kvs.startsWith('[');
  const key = memberValueOf(first, 'key') ?? '';
  const isLookAlike = isPlainWord(key) && memberValueOf(first, 'create_revision') === undefined;
  return hasOnly(first, etcdFields.pair) && isBase64(key) && !isLookAlike;
}

/** Whether this looks like the output of `etcdctl get --keys-only`, which is identical to that for empty values. */
export function isEtcdKeysOnlyOutput(head: string): boolean {
  const pairs = elementsIn(memberValueOf(membersIn(head), 'kvs') ?? '');
  return pairs.length > 1 && pairs.every((pair) => memberValueOf(membersIn(pair), 'value') === undefined);
}

/**
 * Whether an object has the fields of a row: `keyColumn` or, if that is undefined, the standard key and value fields.
 */
function isRow(text: string, keyColumn: string | undefined): boolean {
  const names = membersIn(text).map(([name]) => normalizeName(name));
  if (keyColumn === undefined)
    return ['key', 'value'].every(
      (standardName) => names.includes(standardName) || names.includes(`${standardName}b64`),
    );
  const hasField = (name: string): boolean =>
    names.includes(normalizeName(name)) || names.includes(normalizeName(name.split('.')[0] as string));
  return splitKeyColumns(keyColumn, hasField).every(hasField);
}

/** Without `--key`, an object is imported as a map unless its array has one of these names. */
const commonListNames = ['data', 'items', 'rows', 'records', 'results', 'entries'];
/** The names of the metadata fields that web APIs put beside their rows. */
const envelopeFieldPattern =
  /^_?(total|count|num|size|limit|offset|(per|has|is)?_?(page|more|next|prev|last)|pagin|cursor|meta|links|status|success|ok$|error|object$|kind$)/i;
const maxWrapperDepth = 3;

/**
 * Without `--key`, an object that has other fields beside an array of rows is a map, unless the array is called `data`
 * or those fields are API metadata.
 */
const isMapWithList = (members: readonly JsonMember[], paths: readonly JsonPath[]): boolean =>
  paths.every(([name = '']) => normalizeName(name) !== 'data') &&
  members.some(([name]) => !envelopeFieldPattern.test(name) && !paths.some(([list]) => list === name));

/**
 * A truncated object may have its key field in the missing part. It counts as a row if several sibling members are
 * rows, or if one is a row with the same first field.
 */
function isTruncatedRow(text: string, siblings: readonly JsonMember[], keyColumn: string): boolean {
  if (!text.startsWith('{') || endOfObject(text) < text.length) return false;
  const firstName = (object: string): string | undefined => membersIn(object)[0]?.[0];
  const rows = siblings.filter(([, value]) => isRow(value, keyColumn));
  return rows.length > 1 || rows.some(([, value]) => firstName(value) === firstName(text));
}

export function pathsOfRows(
  members: readonly JsonMember[],
  keyColumn: string | undefined,
  depth = 1,
): readonly JsonPath[] {
  return members.flatMap(([name, value]) => {
    if (keyColumn === undefined && !commonListNames.includes(normalizeName(name))) return [];
    if (elementsIn(value).some((element) => isRow(element, keyColumn))) return [[name]];
    if (keyColumn === undefined || depth === maxWrapperDepth || isRow(value, keyColumn)) return [];
    if (isTruncatedRow(value, members, keyColumn)) return [];
    return pathsOfRows(membersIn(value), keyColumn, depth + 1).map((path) => [name, ...path]);
  });
}

/** Whether the first object is a mongoexport document that has no `key` or `keyB64` field. */
export function isMongoExport(head: string): boolean {
  const text = head.trimStart();
  const members = membersIn(elementsIn(text)[0] ?? text);
  return (
    /^\{\s*"\$oid"/.test(memberValueOf(members, '_id') ?? '') &&
    !members.some(([name]) => /^key(b64)?$/.test(normalizeName(name)))
  );
}

/** Whether the first line was written by `kvctl export`. */
export const isKvctlExport = (head: string): boolean =>
  /^\{"key(B64)?":.*,"export":"begin(, end 1)?"\}\r?(\n|$)/.test(head);

export function jsonKindOf(head: string, keyColumn: string | undefined): JsonKind {
  const text = head.trimStart();
  if (text[0] === '[') return { type: isConsul(text) ? 'consul' : 'list' };
  const members = membersIn(text);
  if (isEtcd(members)) return { type: 'etcd' };
  const [firstLine = '', ...otherLines] = text.split(/\r\n|\n|\r/);
  const spansLines = /[{[,]\s*$/.test(firstLine);
  const hasStandardField = members.some(([name]) => /^(key|value)(b64)?$/.test(normalizeName(name)));
  const rowsKind = { type: spansLines ? 'sequence' : 'lines' } as const;
  if (keyColumn === undefined ? hasStandardField : isRow(text, keyColumn)) return rowsKind;
  const paths = pathsOfRows(members, keyColumn);
  // This is NDJSON in which only the first line lacks its key.
  if (paths.length > 0 && !spansLines && otherLines.some((line) => line.startsWith('{') && isRow(line, keyColumn)))
    return rowsKind;
  if (paths.length > 0 && (keyColumn !== undefined || (paths.length === 1 && !isMapWithList(members, paths))))
    return { type: 'wrapped', paths };
  if (hasStandardField || (!spansLines && otherLines.some((line) => line.trim() !== ''))) return rowsKind;
  const lists = members.filter(([, value]) => /^\[\s*[{\]]/.test(value));
  const list = lists.find(([name]) => commonListNames.includes(normalizeName(name)));
  const likelyList = list ?? lists[0];
  // Either `--key` is misspelt or there are no rows. The array reader reports which.
  if (keyColumn !== undefined && likelyList !== undefined && !members.some(([, value]) => isRow(value, keyColumn))) {
    return { type: 'wrapped', paths: [[likelyList[0]]] };
  }
  return { type: 'map', listName: list?.[0] };
}
