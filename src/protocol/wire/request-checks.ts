/**
 * Validation of JSON requests. Every field is checked before anything is done, because any client that may publish on
 * the subject can send one. Admin commands to the manager refuse unknown fields, because a misspelt field would change
 * the command's meaning. Requests between nodes ignore unknown fields, so that versions can be mixed during a rolling
 * upgrade.
 */
import { RingraftError } from '../../base/index.js';

export type ValueCheck = (value: unknown) => boolean;
export type JsonRequestFields = Readonly<Record<string, unknown>>;
export type FieldCheck = { readonly what: string; readonly check: ValueCheck; readonly optional?: true };
/** The fields that each operation accepts. */
export type OperationChecks = Readonly<Record<string, Readonly<Record<string, FieldCheck>>>>;

export const isText: ValueCheck = (value) => typeof value === 'string';
export const isNumber: ValueCheck = (value) => typeof value === 'number' && Number.isFinite(value);
export const isBoolean: ValueCheck = (value) => typeof value === 'boolean';
export const isNonNegativeInteger: ValueCheck = (value) => Number.isSafeInteger(value) && (value as number) >= 0;
export const isPositiveInteger: ValueCheck = (value) => Number.isSafeInteger(value) && (value as number) > 0;
export const isShardId: ValueCheck = (value) => isNonNegativeInteger(value) && (value as number) <= 0xffff;
export const isReplicaId: ValueCheck = (value) => isPositiveInteger(value) && (value as number) <= 0xffff_ffff;
export const isObject = (value: unknown): value is JsonRequestFields =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
export const listOf =
  (check: ValueCheck): ValueCheck =>
  (value) =>
    Array.isArray(value) && value.every(check);

export const required = (expected: string, check: ValueCheck): FieldCheck => ({ what: expected, check });
export const optional = (expected: string, check: ValueCheck): FieldCheck => ({
  what: expected,
  check,
  optional: true,
});

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

/**
 * Parses a request whose `op` is one of `operations` and whose fields pass that operation's checks. Unknown fields are
 * refused if `isStrict` returns true, so that a command never runs without a field that was misspelt. Otherwise they
 * are ignored, which nodes of different versions need. Throws BAD_REQUEST with a human-readable reason.
 */
export function parseRequest(
  payload: Buffer,
  requestName: string,
  operations: OperationChecks,
  isStrict: (op: string) => boolean,
): JsonRequestFields & { readonly op: string } {
  let json: unknown;
  try {
    json = JSON.parse(payload.toString());
  } catch {
    json = undefined;
  }
  if (!isObject(json)) throw badRequest(`${requestName} must be a JSON object`);
  const { op, ...fields } = json;
  if (typeof op !== 'string' || !Object.hasOwn(operations, op)) {
    // "unknown operation" must stay: released clients search for it.
    throw badRequest(
      `${requestName}: unknown operation ${abbreviate(op)}; it must be one of ${Object.keys(operations).join(', ')}`,
    );
  }
  const checks = operations[op] as Readonly<Record<string, FieldCheck>>;
  for (const name of isStrict(op) ? Object.keys(fields) : []) {
    // This text must stay: released clients compare its end.
    if (!Object.hasOwn(checks, name)) throw badRequest(`${op} takes no field ${abbreviate(name)}`);
  }
  for (const [name, field] of Object.entries(checks)) {
    const value = fields[name];
    if (value === undefined && field.optional === true) continue;
    if (!field.check(value)) throw badRequest(`${op}: ${name} must be ${field.what}, not ${abbreviate(value)}`);
  }
  return json as JsonRequestFields & { readonly op: string };
}

function abbreviate(value: unknown): string {
  const text = value === undefined ? 'missing' : JSON.stringify(value);
  return text.length <= 100 ? text : `${text.slice(0, 100)}...`;
}
