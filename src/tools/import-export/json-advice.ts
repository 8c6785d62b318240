/** Finds the `--rows` and `--key` that a JSON file needs, from the start of the file. That text can be cut off anywhere. */
import type { Path } from './json-kind.js';
import { elementsIn, endOfObject, membersIn } from './json-text.js';
import { type Advising, keyAdvice, type SampledColumn } from './key-advice.js';

const maxSampledRows = 1000;
const maxSampledFields = 200;
const maxDepth = 3;

export type List = { readonly path: Path; readonly text: string };

/** `--key` and `--rows` cannot address a nested name with a dot. */
const addressable = (text: string) => membersIn(text).filter(([name]) => !name.includes('.'));

function listsIn(text: string, above: Path): readonly List[] {
  return addressable(text).flatMap(([name, value]) => {
    const path = [...above, name];
    if (/^\[\s*\{/.test(value)) return [{ path, text: value }];
    return path.length < maxDepth ? listsIn(value, path) : [];
  });
}

/** The longest list of objects inside the first object. */
export const longestList = (head: string): List | undefined =>
  listsIn(head, []).toSorted((a, b) => b.text.length - a.text.length)[0];

export const isGeoJson = (head: string): boolean =>
  membersIn(head).some(([name, value]) => name === 'type' && value === '"FeatureCollection"') &&
  longestList(head)?.path.join() === 'features';

function objectsIn(head: string): readonly string[] {
  const objects: string[] = [];
  for (let rest = head.trimStart(); rest.startsWith('{') && objects.length < maxSampledRows; ) {
    const end = endOfObject(rest) + 1;
    objects.push(rest.slice(0, end));
    rest = rest.slice(end).trimStart();
  }
  return objects;
}

/** The first rows of the list at `path`, or of the file itself. A row that is cut off counts only if it is the first. */
function firstRows(head: string, path: Path): readonly string[] {
  const text = path.reduce((outer, wanted) => membersIn(outer).find(([name]) => name === wanted)?.[1] ?? '', head);
  const rows = (text.trimStart().startsWith('[') ? elementsIn(text) : objectsIn(text)).slice(0, maxSampledRows);
  return rows.filter((row, at) => at === 0 || endOfObject(row) < row.length);
}

/** The strings and numbers of a row, and of the objects directly in it, by the name that `--key` takes. */
function keyFieldsOf(row: string): ReadonlyMap<string, string> {
  const members = membersIn(row);
  const nested = addressable(row).flatMap(([outer, value]) =>
    membersIn(value).map(([name, text]) => [`${outer}.${name}`, text] as const),
  );
  const scalars = [...members, ...nested].filter(([, text]) => /^["\d-]/.test(text));
  return new Map(scalars.map(([name, text]) => [name, text.replace(/^"|"$/g, '')]));
}

function sampledFields(head: string, path: Path): readonly SampledColumn[] {
  const rows = firstRows(head, path).map(keyFieldsOf);
  const names = [...(rows[0]?.keys() ?? [])].slice(0, maxSampledFields);
  return names.map((name) => ({ name, cells: rows.map((row) => row.get(name)) }));
}

/**
 * Returns the advice for the rows at `path`. If the user's `--key` names a field of theirs, even a nested one, it is
 * preferred.
 */
export function jsonKeyAdvice(
  head: string,
  path: Path,
  options: Advising & { readonly key?: string | undefined },
): string {
  const fields = sampledFields(head, path);
  const meant = fields.filter(({ name }) => name === options.key || name.endsWith(`.${options.key}`));
  // The user's choice stands even if it is not unique.
  const candidates = meant.length > 0 ? meant.map(({ name }) => ({ name, cells: [] })) : fields;
  return keyAdvice(candidates, 'field', options, path.length === 0 ? {} : { rows: path.join('.') });
}
