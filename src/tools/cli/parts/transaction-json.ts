/**
 * Parses a JSON transaction for `kvctl txn`, with the field names of a `kv.txn` request. Throws BAD_REQUEST naming the
 * invalid field.
 */
import {
  checkedOptions,
  described,
  isRecord,
  type KnownOptions,
  knownOptions,
  messageOf,
  type OptionDescription,
  optionKind,
  optionKinds,
  orNull,
  RingraftError,
  repeatedField,
  unknownName,
} from '../../../base/index.js';
import { decodeText } from '../../../base/text/index.js';
import {
  checkTransaction,
  comparisonFields,
  operationFields,
  requestFields,
  type TransactionRequest,
  transactionWords,
} from '../../../client/core/index.js';

type Fields = Readonly<Record<string, unknown>>;
type Warn = (message: string) => void;

const badRequest = (message: string, field: string): RingraftError =>
  new RingraftError('BAD_REQUEST', message, { fields: { field } });

/** A lone surrogate has no UTF-8 encoding and would be stored as U+FFFD. */
export const isUnicode = (text: string): boolean => !/\p{Surrogate}/u.test(text);

const unicode = optionKind<string>('Unicode text', (value) => typeof value === 'string' && isUnicode(value));

const jsonNames: Readonly<Record<string, string>> = { ifRevision: 'expectedRevision', ifValue: 'expectedValue' };

/**
 * The fields of a comparison or operation. `description` uses the client's names. `known` uses the JSON names, where
 * bytes are text or base64.
 */
type PartFields = { readonly description: OptionDescription; readonly known: KnownOptions };

function partFields(description: OptionDescription): PartFields {
  const fields = Object.entries(description).flatMap(([field, kind]) => {
    const name = jsonNames[field] ?? field;
    return kind === optionKinds.textOrBytes ? [name, `${name}B64`].map((each) => [each, unicode]) : [[name, kind]];
  });
  return { description, known: knownOptions(Object.fromEntries(fields), 'field') };
}

const ofComparison = partFields(comparisonFields);
const ofOperations = new Map(Object.entries(operationFields).map(([op, fields]) => [op, partFields(fields)]));
const ofTransaction = knownOptions(
  {
    ...Object.fromEntries(['if', 'then', 'else'].map((name) => [name, orNull(requestFields.if)])),
    requestId: orNull(optionKinds.text),
  },
  'field',
);

function bytesIn(fields: Fields, name: string): Buffer | undefined {
  const { [name]: text, [`${name}B64`]: base64 } = fields as Readonly<Record<string, string | undefined>>;
  if (base64 === undefined) return text === undefined ? undefined : Buffer.from(text);
  // Accept line-wrapped base64 and the URL-safe alphabet.
  const standard = base64.replaceAll(/\s/g, '').replaceAll('-', '+').replaceAll('_', '/');
  const bytes = decodeText(standard, 'base64', `field ${name}B64`);
  if (text === undefined || bytes.equals(Buffer.from(text))) return bytes;
  throw badRequest(`${name} and ${name}B64 differ. Give only one of them`, name);
}

/**
 * A program may give all parts the same fields. `spare` names those that cannot be meant to change this part, and that
 * are ignored if it does not have them.
 */
function partIn(written: Fields, { description, known }: PartFields, spare: readonly string[], warn: Warn): Fields {
  const isUsed = ([name, value]: readonly [string, unknown]): boolean => {
    const field = name.replace(/^(key|value)B64$/, '$1');
    if (value === null && (field === 'key' || field === 'value')) return false;
    if (field in description || !(spare.includes(field) || (value === null && field === 'revision'))) return true;
    if (value !== null) warn(`the field ${name} has no effect`);
    return false;
  };
  const fields = Object.fromEntries(Object.entries(written).filter(isUsed));
  checkedOptions(fields, known);
  const given = Object.entries(description).map(([field, kind]) => {
    const name = jsonNames[field] ?? field;
    return [field, kind === optionKinds.textOrBytes ? bytesIn(fields, name) : fields[name]] as const;
  });
  return Object.fromEntries(given.filter(([, value]) => value !== undefined));
}

const comparisonIn = (fields: Fields, warn: Warn): Fields =>
  partIn(fields, ofComparison, ['by', 'ttlMs', ...(fields.op === (fields.is ?? '=') ? ['op'] : [])], warn);

function operationIn({ op: name, ...fields }: Fields, warn: Warn): Fields {
  if (typeof name !== 'string') throw badRequest(`op must be a string, not ${described(name)}`, 'op');
  const op = transactionWords.get(name) ?? name;
  const known = ofOperations.get(op);
  if (known === undefined) throw badRequest(unknownName('op', name, [...transactionWords.keys()]), 'op');
  // The `value` of an `incr` is a mistake for `by`, and the `revision` of a write one for `expectedRevision`.
  const spare = op === 'incr' ? [] : ['value', 'by', 'ttlMs', ...(op === 'get' ? ['revision'] : [])];
  return { op, ...partIn(fields, known, spare, warn) };
}

function listIn(
  body: Fields,
  name: string,
  read: (fields: Fields, warn: Warn) => Fields,
  warn: Warn,
): readonly Fields[] {
  return ((body[name] ?? []) as readonly unknown[]).map((item, at) => {
    try {
      if (isRecord(item)) return read(item, (message) => warn(`item ${at + 1} of "${name}": ${message}`));
      throw badRequest(`must be an object, not ${described(item)}`, name);
    } catch (error) {
      if (!(error instanceof RingraftError)) throw error;
      throw new RingraftError(error.code, `item ${at + 1} of "${name}": ${error.message}`, { fields: error.fields });
    }
  });
}

function bodyIn(text: string): Fields {
  try {
    return JSON.parse(text) as Fields;
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `the transaction is not valid JSON: ${messageOf(cause)}`, { cause });
  }
}

export function transactionInJson(
  text: string,
  warn: Warn,
): {
  readonly request: TransactionRequest;
  readonly requestId: string | undefined;
} {
  const body = checkedOptions(bodyIn(text), ofTransaction);
  const repeated = repeatedField(text);
  if (repeated !== undefined) throw badRequest(`the field ${JSON.stringify(repeated)} is given twice`, repeated);
  const request = {
    if: listIn(body, 'if', comparisonIn, warn),
    do: listIn(body, 'then', operationIn, warn),
    else: listIn(body, 'else', operationIn, warn),
  };
  checkTransaction(request, undefined);
  return { request: request as TransactionRequest, requestId: (body.requestId ?? undefined) as string | undefined };
}
