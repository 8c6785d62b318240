/**
 * Tables of JSON requests. An entry declares an operation's fields with their checks, and the type of its requests is
 * derived from those.
 *
 * Every field is checked before anything is done, because any client that may publish on the subject can send a
 * request. Admin commands to the manager refuse unknown fields, because a misspelt field would change the command's
 * meaning. Requests between nodes ignore unknown fields, so that versions can be mixed during a rolling upgrade.
 */
import { RingraftError, type ShardId } from '../../base/index.js';

export type JsonRequestFields = Readonly<Record<string, unknown>>;
export type ValueCheck<Value = unknown> = (value: unknown) => value is Value;
/** `what` completes "must be" in the error. A field is optional if its check accepts undefined. */
export type FieldCheck<Value = unknown> = { readonly what: string; readonly check: ValueCheck<Value> };
export type FieldChecks = Readonly<Record<string, FieldCheck>>;

export type RequestEntry = {
  readonly fields: FieldChecks;
  /** The further fields for each value of the field `step`. They are checked only if they are present. */
  readonly steps?: Readonly<Record<string, FieldChecks>>;
  /** Only the nodes of the cluster may send the operation. */
  readonly isNodeOnly?: true;
};

/** The type of the values that pass a `ValueCheck` or a `FieldCheck`. */
export type CheckedValue<Check> = Check extends ValueCheck<infer Value> | FieldCheck<infer Value> ? Value : never;

type OptionalNames<Checks> = {
  [Name in keyof Checks]: undefined extends CheckedValue<Checks[Name]> ? Name : never;
}[keyof Checks];

/** The type of the objects whose fields pass these checks. */
export type CheckedFields<Checks> = {
  readonly [Name in keyof Omit<Checks, OptionalNames<Checks>>]: CheckedValue<Checks[Name]>;
} & { readonly [Name in keyof Pick<Checks, OptionalNames<Checks>>]?: Exclude<CheckedValue<Checks[Name]>, undefined> };

export type FieldlessStepOf<Steps> = {
  [Step in keyof Steps]: keyof Steps[Step] extends never ? Step : never;
}[keyof Steps];

/** The steps without fields of their own form one variant. */
export type StepsOf<Steps> = {
  [Step in keyof Steps]: Step extends FieldlessStepOf<Steps>
    ? { readonly step: FieldlessStepOf<Steps> }
    : { readonly step: Step } & CheckedFields<Steps[Step]>;
}[keyof Steps];

/** The union of the requests of a table. */
export type RequestsOf<Table extends Readonly<Record<string, RequestEntry>>> = {
  [Op in keyof Table]: { readonly op: Op } & CheckedFields<Table[Op]['fields']> &
    (Table[Op] extends { steps: infer Steps } ? StepsOf<Steps> : unknown);
}[keyof Table];

export const isText = (value: unknown): value is string => typeof value === 'string';
export const isNumber = (value: unknown): value is number => typeof value === 'number' && Number.isFinite(value);
export const isBoolean = (value: unknown): value is boolean => typeof value === 'boolean';
export const isNonNegativeInteger = (value: unknown): value is number =>
  isNumber(value) && Number.isSafeInteger(value) && value >= 0;
export const isPositiveInteger = (value: unknown): value is number => isNonNegativeInteger(value) && value > 0;
export const isObject = (value: unknown): value is JsonRequestFields =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

export const atMost =
  (max: number, check: ValueCheck<number>) =>
  (value: unknown): value is number =>
    check(value) && value <= max;
export const isOneOf =
  <const Value>(values: readonly Value[]) =>
  (value: unknown): value is Value =>
    values.includes(value as Value);
export const orAbsent =
  <Value>(check: ValueCheck<Value>) =>
  (value: unknown): value is Value | undefined =>
    value === undefined || check(value);
export const listOf =
  <Value>(check: ValueCheck<Value>) =>
  (value: unknown): value is readonly Value[] =>
    Array.isArray(value) && value.every(check);

/** Further fields of the object are ignored. */
export function objectWith<Checks extends Readonly<Record<string, ValueCheck>>>(
  checks: Checks,
): ValueCheck<CheckedFields<Checks>> {
  const entries = Object.entries(checks);
  return (value): value is CheckedFields<Checks> =>
    isObject(value) && entries.every(([name, check]) => check(value[name]));
}

/** For a request whose senders have the shard's id as a plain number. */
export const isShardNumber = atMost(0xffff, isNonNegativeInteger);
export const isShardId = isShardNumber as ValueCheck<ShardId>;
export const isReplicaId = atMost(0xffff_ffff, isPositiveInteger);

export const required = <Value>(what: string, check: ValueCheck<Value>): FieldCheck<Value> => ({ what, check });
export const optional = <Value>(what: string, check: ValueCheck<Value>): FieldCheck<Value | undefined> =>
  required(what, orAbsent(check));
export const requiredFlag = required('true or false', isBoolean);
export const optionalFlag = optional('true or false', isBoolean);

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

/**
 * Parses a request whose `op` is one of `operations` and whose fields pass that operation's checks. Unknown fields are
 * refused if `isStrict` returns true, so that a command never runs without a field that was misspelt. Otherwise they
 * are ignored, which nodes of different versions need. Throws BAD_REQUEST with a human-readable reason.
 */
export function parseRequest<Table extends Readonly<Record<string, RequestEntry>>>(
  payload: Buffer,
  requestName: string,
  operations: Table,
  isStrict?: (entry: RequestEntry) => boolean,
): RequestsOf<Table> {
  let json: unknown;
  try {
    json = JSON.parse(payload.toString());
  } catch {
    json = undefined;
  }
  if (!isObject(json)) throw badRequest(`${requestName} must be a JSON object`);
  const { op, ...fields } = json;
  if (typeof op !== 'string' || !Object.hasOwn(operations, op)) {
    throw badRequest(
      `${requestName}: unknown operation ${abbreviate(op)}; it must be one of ${Object.keys(operations).join(', ')}`,
    );
  }
  const entry = operations[op] as RequestEntry;
  for (const name of isStrict?.(entry) ? Object.keys(fields) : []) {
    if (!Object.hasOwn(entry.fields, name)) throw badRequest(`${op} takes no field ${abbreviate(name)}`);
  }
  const presentStepFields = Object.values(entry.steps ?? {})
    .flatMap((step) => Object.entries(step))
    .filter(([name]) => fields[name] !== undefined);
  for (const [name, { what, check }] of [...Object.entries(entry.fields), ...presentStepFields]) {
    if (!check(fields[name])) throw badRequest(`${op}: ${name} must be ${what}, not ${abbreviate(fields[name])}`);
  }
  return json as RequestsOf<Table>;
}

function abbreviate(value: unknown): string {
  const text = value === undefined ? 'missing' : JSON.stringify(value);
  return text.length <= 100 ? text : `${text.slice(0, 100)}...`;
}

/** A server's handler for each operation of a table. The compiler asks for a missing one. */
export type RequestHandlers<Request extends { readonly op: string }, Result, Context = void> = {
  readonly [Op in Request['op']]: (request: Extract<Request, { readonly op: Op }>, context: Context) => Result;
};

/** The compiler cannot see that the handler under a request's `op` accepts that request. */
export const handlerOf = <Request extends { readonly op: string }, Result, Context>(
  handlers: RequestHandlers<Request, Result, Context>,
  { op }: Request,
) => handlers[op as Request['op']] as (request: Request, context: Context) => Result;
