/**
 * Detects the layout of a JSON file from its start. That text can be cut off anywhere, so nothing here needs a complete
 * value.
 */
import { elementsIn, endOfObject, type Member, membersIn } from './json-text.js';

export type JsonKind =
  | { readonly type: 'lines' }
  | { readonly type: 'sequence' | 'list' | 'etcd' | 'consul' }
  /** `listName` is a member that holds an array of objects, which the user may have meant to import as rows. */
  | { readonly type: 'map'; readonly listName: string | undefined }
  /** Rows in a wrapper object, as in `{"data":[...]}`. `paths` has the path to each array of rows. */
  | { readonly type: 'wrapped'; readonly paths: readonly Path[] };

export type Path = readonly string[];

const plain = (name: string): string => name.trim().toLowerCase();
/** Ids may be hexadecimal. */
const isCount = (text: string): boolean => /^"?(0x)?[\da-f]*"?$/.test(text);
const hasOnly = (members: readonly Member[], known: readonly string[]): boolean =>
  members.every(([name]) => known.includes(name));
const memberOf = (members: readonly Member[], wanted: string): string | undefined =>
  members.find(([name]) => name === wanted)?.[1];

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
function isBase64(written: string): boolean {
  const found = /^"([A-Za-z0-9+/]*={0,2})("?)$/.exec(written.replace(/\\\/|\\u00(2b|3d)/gi, '/'));
  return found !== null && (found[2] === '' || (found[1] as string).length % 4 === 0);
}

/**
 * Whether a string is an ordinary word rather than a base64 key from etcd. `dark`, `1024`, `darkMode` and `/usr/bin`
 * are valid base64, but do not decode to text.
 */
const isPlainWord = (written: string): boolean =>
  /^"(?:[A-Z]+|(?:[A-Z/](?=[a-z]{2})|[a-z\d])+)"$/.test(written) &&
  /[\p{Cc}\ufffd]/u.test(Buffer.from(written, 'base64').toString());

function isConsul(text: string): boolean {
  const entries = elementsIn(text).map(membersIn);
  const fits = ([name, value]: Member): boolean => {
    if (plain(name) === 'flags') return /^"?\d*"?$/.test(value);
    return plain(name) !== 'value' || 'null'.startsWith(value) || isBase64(value);
  };
  const names = (entries[0] ?? []).map(([name]) => plain(name));
  if (!['key', 'flags', 'value'].every((name) => names.includes(name))) return false;
  const values = entries
    .filter((entry) => memberOf(entry, 'ModifyIndex') === undefined)
    .map((entry) => memberOf(entry, 'value') ?? memberOf(entry, 'Value') ?? '""')
    .filter((value) => value !== '""' && value !== 'null');
  return entries.every((entry) => entry.every(fits)) && !(values.length > 0 && values.every(isPlainWord));
}

function isEtcd(members: readonly Member[]): boolean {
  const header = membersIn(memberOf(members, 'header') ?? '');
  const kvs = memberOf(members, 'kvs');
  const pairs = elementsIn(kvs ?? '').map(membersIn);
  const isHeader =
    header.length > 0 && hasOnly(header, etcdFields.header) && header.every(([, value]) => isCount(value));
  // A script may have added fields to a response.
  if (memberOf(header, 'cluster_id') !== undefined && memberOf(pairs[0] ?? [], 'create_revision') !== undefined)
    return true;
  if (!isHeader || !hasOnly(members, etcdFields.response)) return false;
  if (kvs === undefined) return memberOf(header, 'cluster_id') !== undefined;
  const [first] = pairs;
  if (first === undefined) return kvs.startsWith('[');
  const key = memberOf(first, 'key') ?? '';
  const isLookAlike = isPlainWord(key) && memberOf(first, 'create_revision') === undefined;
  return hasOnly(first, etcdFields.pair) && isBase64(key) && !isLookAlike;
}

/** Whether this looks like the output of `etcdctl get --keys-only`, which is identical to that for empty values. */
export function hasKeysOnly(head: string): boolean {
  const pairs = elementsIn(memberOf(membersIn(head), 'kvs') ?? '');
  return pairs.length > 1 && pairs.every((pair) => memberOf(membersIn(pair), 'value') === undefined);
}

/**
 * Whether an object has the fields of a row: `keyColumn` or, if that is undefined, the standard key and value fields.
 */
function isRow(text: string, keyColumn: string | undefined): boolean {
  const names = membersIn(text).map(([name]) => plain(name));
  if (keyColumn === undefined)
    return ['key', 'value'].every((own) => names.includes(own) || names.includes(`${own}b64`));
  return names.includes(plain(keyColumn)) || names.includes(plain(keyColumn.split('.')[0] as string));
}

/** Without `--key`, an object is imported as a map unless its array has one of these names. */
const usualListNames = ['data', 'items', 'rows', 'records', 'results', 'entries'];
/** The names of the metadata fields that web APIs put beside their rows. */
const envelopeName =
  /^_?(total|count|num|size|limit|offset|(per|has|is)?_?(page|more|next|prev|last)|pagin|cursor|meta|links|status|success|ok$|error|object$|kind$)/i;
const maxWrapperDepth = 3;

/**
 * Without `--key`, an object that has other fields beside an array of rows is a map, unless the array is called `data`
 * or those fields are API metadata.
 */
const isMapWithList = (members: readonly Member[], paths: readonly Path[]): boolean =>
  paths.every(([name = '']) => plain(name) !== 'data') &&
  members.some(([name]) => !envelopeName.test(name) && !paths.some(([list]) => list === name));

/**
 * A truncated object may have its key field in the missing part. It counts as a row if several sibling members are
 * rows, or if one is a row with the same first field.
 */
function isCutRow(text: string, siblings: readonly Member[], keyColumn: string): boolean {
  if (!text.startsWith('{') || endOfObject(text) < text.length) return false;
  const firstName = (object: string): string | undefined => membersIn(object)[0]?.[0];
  const rows = siblings.filter(([, value]) => isRow(value, keyColumn));
  return rows.length > 1 || rows.some(([, value]) => firstName(value) === firstName(text));
}

export function pathsOfRows(members: readonly Member[], keyColumn: string | undefined, depth = 1): readonly Path[] {
  return members.flatMap(([name, value]) => {
    if (keyColumn === undefined && !usualListNames.includes(plain(name))) return [];
    if (elementsIn(value).some((element) => isRow(element, keyColumn))) return [[name]];
    if (keyColumn === undefined || depth === maxWrapperDepth || isRow(value, keyColumn)) return [];
    if (isCutRow(value, members, keyColumn)) return [];
    return pathsOfRows(membersIn(value), keyColumn, depth + 1).map((path) => [name, ...path]);
  });
}

/** Whether the first object is a mongoexport document that has no `key` or `keyB64` field. */
export function isMongoExport(head: string): boolean {
  const text = head.trimStart();
  const members = membersIn(elementsIn(text)[0] ?? text);
  return (
    /^\{\s*"\$oid"/.test(memberOf(members, '_id') ?? '') && !members.some(([name]) => /^key(b64)?$/.test(plain(name)))
  );
}

/** Whether the first line was written by `kvctl export`. */
export const isOwnExport = (head: string): boolean =>
  /^\{"key(B64)?":.*,"export":"begin(, end 1)?"\}\r?(\n|$)/.test(head);

export function jsonKindOf(head: string, keyColumn: string | undefined): JsonKind {
  const text = head.trimStart();
  if (text[0] === '[') return { type: isConsul(text) ? 'consul' : 'list' };
  const members = membersIn(text);
  if (isEtcd(members)) return { type: 'etcd' };
  const [firstLine = '', ...others] = text.split(/\r\n|\n|\r/);
  const goesOn = /[{[,]\s*$/.test(firstLine);
  const hasOwnField = members.some(([name]) => /^(key|value)(b64)?$/.test(plain(name)));
  const rows = { type: goesOn ? 'sequence' : 'lines' } as const;
  if (keyColumn === undefined ? hasOwnField : isRow(text, keyColumn)) return rows;
  const paths = pathsOfRows(members, keyColumn);
  // This is NDJSON in which only the first line lacks its key.
  if (paths.length > 0 && !goesOn && others.some((line) => line.startsWith('{') && isRow(line, keyColumn))) return rows;
  if (paths.length > 0 && (keyColumn !== undefined || (paths.length === 1 && !isMapWithList(members, paths))))
    return { type: 'wrapped', paths };
  if (hasOwnField || (!goesOn && others.some((line) => line.trim() !== ''))) return rows;
  const lists = members.filter(([, value]) => /^\[\s*[{\]]/.test(value));
  const list = lists.find(([name]) => usualListNames.includes(plain(name)));
  const meant = list ?? lists[0];
  // Either `--key` is misspelt or there are no rows. The array reader reports which.
  if (keyColumn !== undefined && meant !== undefined && !members.some(([, value]) => isRow(value, keyColumn))) {
    return { type: 'wrapped', paths: [[meant[0]]] };
  }
  return { type: 'map', listName: list?.[0] };
}
