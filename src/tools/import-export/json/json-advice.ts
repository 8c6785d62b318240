/** Finds the `--rows` and `--key` that a JSON file needs, from the start of the file. That text can be cut off anywhere. */

import { splitKeyColumns } from '../composite-key.js';
import { type AdviceOptions, bestKeyColumns, keyAdvice, type SampledColumn } from '../key-advice.js';
import type { JsonPath } from './json-kind.js';
import { elementsIn, endOfObject, membersIn } from './json-text.js';

const maxSampledRows = 1000;
const maxSampledFields = 200;
const maxListSearchDepth = 3;

export type JsonList = { readonly path: JsonPath; readonly text: string };

/** `--key` and `--rows` cannot address a nested name with a dot. */
const addressableMembers = (text: string) => membersIn(text).filter(([name]) => !name.includes('.'));

function listsIn(text: string, parentPath: JsonPath): readonly JsonList[] {
  return addressableMembers(text).flatMap(([name, value]) => {
    const path = [...parentPath, name];
    if (/^\[\s*\{/.test(value)) return [{ path, text: value }];
    return path.length < maxListSearchDepth ? listsIn(value, path) : [];
  });
}

/** The longest list of objects inside the first object. */
export const longestList = (head: string): JsonList | undefined =>
  listsIn(head, []).toSorted((a, b) => b.text.length - a.text.length)[0];

export const isGeoJson = (head: string): boolean =>
  membersIn(head).some(([name, value]) => name === 'type' && value === '"FeatureCollection"') &&
  longestList(head)?.path.join() === 'features';

function objectsIn(head: string): readonly string[] {
  const objects: string[] = [];
  for (let remainingText = head.trimStart(); remainingText.startsWith('{') && objects.length < maxSampledRows;) {
    const end = endOfObject(remainingText) + 1;
    objects.push(remainingText.slice(0, end));
    remainingText = remainingText.slice(end).trimStart();
  }
  return objects;
}

/** The first rows of the list at `path`, or of the file itself. A row that is cut off counts only if it is the first. */
function firstRows(head: string, path: JsonPath): readonly string[] {
  const text = path.reduce(
    (parentText, requestedName) => membersIn(parentText).find(([name]) => name === requestedName)?.[1] ?? '',
    head,
  );
  const rows = (text.trimStart().startsWith('[') ? elementsIn(text) : objectsIn(text)).slice(0, maxSampledRows);
  return rows.filter((row, index) => index === 0 || endOfObject(row) < row.length);
}

/** The strings and numbers of a row, and of the objects directly in it, by the name that `--key` takes. */
function keyFieldsOf(row: string): ReadonlyMap<string, string> {
  const members = membersIn(row);
  const nestedMembers = addressableMembers(row).flatMap(([parentName, value]) =>
    membersIn(value).map(([name, text]) => [`${parentName}.${name}`, text] as const),
  );
  const scalars = [...members, ...nestedMembers].filter(([, text]) => /^["\d-]/.test(text));
  return new Map(scalars.map(([name, text]) => [name, text.replace(/^"|"$/g, '')]));
}

function sampledFields(head: string, path: JsonPath): readonly SampledColumn[] {
  const rows = firstRows(head, path).map(keyFieldsOf);
  const names = [...(rows[0]?.keys() ?? [])].slice(0, maxSampledFields);
  return names.map((name) => ({ name, cells: rows.map((row) => row.get(name)) }));
}

/**
 * Returns the advice for the rows at `path`. If the user's `--key` names fields of theirs, even nested ones, they are
 * preferred. Returns undefined if only some of them exist, because a key of fewer fields would merge rows.
 */
export function jsonKeyAdvice(
  head: string,
  path: JsonPath,
  options: AdviceOptions & { readonly key?: string | undefined },
): string | undefined {
  const fields = sampledFields(head, path);
  const findField = (requestedName: string): SampledColumn | undefined => {
    const matchingFields = fields.filter(({ name }) => name === requestedName || name.endsWith(`.${requestedName}`));
    // The user's choice stands even if it is not unique.
    return matchingFields.map(({ name }) => ({ name, cells: [] }))[0];
  };
  const { key } = options;
  const requestedNames = key === undefined ? [] : splitKeyColumns(key, (name) => findField(name) !== undefined);
  const requestedFields = requestedNames.flatMap((name) => findField(name) ?? []);
  if (key?.includes(',') && requestedFields.length < requestedNames.length) return undefined;
  const keyFields = requestedFields.length > 0 ? requestedFields : bestKeyColumns(fields);
  return keyAdvice(keyFields, 'field', options, path.length === 0 ? {} : { rows: path.join('.') });
}
