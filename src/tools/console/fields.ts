/**
 * Validates the fields of a request against its description. The error names the unknown, repeated, mistyped or missing
 * field.
 */
import { knownOptions, RingraftError, unknownName, wrongOption } from '../../base/index.js';
import {
  type AdminCommands,
  mergeDescriptions,
  mergeTarget,
  orderDescriptions,
  type Queries,
  queryDescriptions,
  type RequestDescription,
} from './messages/requests.js';

type Fields = Readonly<Record<string, unknown>>;

export const wrongField = (field: string, message: string): RingraftError =>
  new RingraftError('BAD_REQUEST', message, { fields: { field } });

export const givenTwice = (name: string): RingraftError =>
  wrongField(name, `field ${JSON.stringify(name.slice(0, 80))} is given twice`);

/** The request may have the fields of all `descriptions` combined. */
function checkFields(fields: Fields, ...descriptions: readonly RequestDescription[]): void {
  const groups = descriptions.flatMap(({ required, optional, alternatives = [] }) => [
    required,
    optional,
    ...alternatives,
  ]);
  const known = knownOptions(Object.assign({}, ...groups), 'field');
  // `wrongOption` ignores names such as `constructor`, because an options object in a program may inherit them. In a
  // request they are unknown fields, so check for those here.
  const unknown = Object.keys(fields).find((name) => !known.kinds.has(name));
  if (unknown !== undefined) throw wrongField(unknown, unknownName('field', unknown, [...known.kinds.keys()]));
  const wrong = wrongOption(fields, known);
  if (wrong !== undefined) throw wrong;
  for (const { required = {}, alternatives = [] } of descriptions) {
    for (const name of Object.keys(required)) checkOneOf(fields, [name]);
    for (const group of alternatives) checkOneOf(fields, Object.keys(group));
  }
}

function checkOneOf(fields: Fields, names: readonly string[]): void {
  const [first, second] = names.filter((name) => fields[name] !== undefined);
  if (first === undefined) throw wrongField(names[0] ?? '', `${names.join(' or ')} is required`);
  if (second !== undefined) throw wrongField(second, `${first} cannot be combined with ${second}`);
}

export function checkedQuery<Path extends keyof Queries>(path: Path, query: URLSearchParams): Queries[Path] {
  const repeated = [...query.keys()].find((name) => query.getAll(name).length > 1);
  if (repeated !== undefined) throw givenTwice(repeated);
  const fields = Object.fromEntries(query);
  checkFields(fields, queryDescriptions[path]);
  return fields as Queries[Path];
}

export function checkedOrder<Path extends keyof AdminCommands>(
  path: Path,
  query: URLSearchParams,
  body: Fields,
): AdminCommands[Path] {
  const [stray] = query.keys();
  if (stray !== undefined) {
    throw wrongField(
      stray,
      `${JSON.stringify(stray.slice(0, 80))} must be in the body of a POST request, not in the query`,
    );
  }
  if (path === 'merge') {
    // `op` decides which other fields there are.
    checkFields({ op: body.op }, { required: { op: mergeTarget.required.op } });
    checkFields(body, mergeTarget, mergeDescriptions[body.op as keyof typeof mergeDescriptions]);
  } else {
    checkFields(body, orderDescriptions[path as keyof typeof orderDescriptions]);
  }
  return body as AdminCommands[Path];
}

/** Checks the confirmation of an irreversible request: the user must have typed the name of its target. */
export function checkTyped(typed: string, name: string): void {
  if (typed !== name) throw wrongField('typed', `type ${JSON.stringify(name)} to confirm`);
}
