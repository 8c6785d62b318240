/**
 * Parses a JSON transaction for `kvctl txn`, with the field names of a `kv.txn` request. Throws BAD_REQUEST naming the
 * invalid field.
 */

import {
  checkedOptions,
  describeValue,
  findDuplicateField,
  isRecord,
  type KnownOptions,
  knownOptions,
  messageOf,
  type OptionDescription,
  optionKind,
  optionKinds,
  RingraftError,
  unknownNameMessage,
} from '../../../../base/index.js';
import { decodeText } from '../../../../base/text/index.js';
import {
  checkTransaction,
  comparisonFields,
  operationFields,
  requestFields,
  type TransactionRequest,
  transactionOpNames,
} from '../../../../protocol/calls/index.js';
import { fieldOfOption } from '../../../../protocol/operations/index.js';

type JsonObject = Readonly<Record<string, unknown>>;

const badRequest = (message: string, field: string): RingraftError =>
  new RingraftError('BAD_REQUEST', message, { fields: { field } });

/** A lone surrogate has no UTF-8 encoding and would be stored as U+FFFD. */
export const isWellFormedUnicode = (text: string): boolean => !/\p{Surrogate}/u.test(text);

const unicodeTextKind = optionKind<string>(
  'Unicode text',
  (value) => typeof value === 'string' && isWellFormedUnicode(value),
);

/**
 * The fields of a comparison or operation. `description` uses the client's names. `knownFields` uses the JSON names,
 * where bytes are text or base64.
 */
type TransactionItemSchema = {
  readonly description: OptionDescription;
  readonly knownFields: KnownOptions;
  readonly jsonNameOf: (field: string) => string;
};

const isBytes = (kind: OptionDescription[string]): boolean => kind.is === optionKinds.textOrBytes.is;

function itemSchemaOf(description: OptionDescription, jsonNameOf: (field: string) => string): TransactionItemSchema {
  const fields = Object.entries(description).flatMap(([field, kind]) => {
    const name = jsonNameOf(field);
    return isBytes(kind)
      ? [name, `${name}B64`].map((fieldName) => [fieldName, { ...kind, ...unicodeTextKind }])
      : [[name, kind]];
  });
  return { description, jsonNameOf, knownFields: knownOptions(Object.fromEntries(fields), 'field') };
}

/** The `revision` of a comparison is not the request option of that name. */
const comparisonSchema = itemSchemaOf(comparisonFields, (field) => field);
const operationSchemas = new Map(
  Object.entries(operationFields).map(([op, fields]) => [op, itemSchemaOf(fields, fieldOfOption)]),
);
const transactionSchema = knownOptions(
  {
    ...Object.fromEntries(['if', 'then', 'else'].map((name) => [name, requestFields.if])),
    requestId: optionKinds.text,
  },
  'field',
);

function parseBytesField(fields: JsonObject, name: string): Buffer | undefined {
  const { [name]: text, [`${name}B64`]: base64 } = fields as Readonly<Record<string, string | undefined>>;
  if (base64 === undefined) return text === undefined ? undefined : Buffer.from(text);
  // Accept line-wrapped base64 and the URL-safe alphabet.
  const standardBase64 = base64.replaceAll(/\s/g, '').replaceAll('-', '+').replaceAll('_', '/');
  const bytes = decodeText(standardBase64, 'base64', `field ${name}B64`);
  if (text === undefined || bytes.equals(Buffer.from(text))) return bytes;
  throw badRequest(`${name} and ${name}B64 differ. Give only one of them`, name);
}

function parseItem(fields: JsonObject, { description, knownFields, jsonNameOf }: TransactionItemSchema): JsonObject {
  checkedOptions(fields, knownFields);
  const entries = Object.entries(description).map(([field, kind]) => {
    const name = jsonNameOf(field);
    return [field, isBytes(kind) ? parseBytesField(fields, name) : fields[name]] as const;
  });
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

const parseJsonComparison = (fields: JsonObject): JsonObject => parseItem(fields, comparisonSchema);

function parseJsonOperation({ op: name, ...fields }: JsonObject): JsonObject {
  if (typeof name !== 'string') throw badRequest(`op must be a string, not ${describeValue(name)}`, 'op');
  const op = transactionOpNames.get(name) ?? name;
  const schema = operationSchemas.get(op);
  if (schema === undefined) throw badRequest(unknownNameMessage('op', name, [...transactionOpNames.keys()]), 'op');
  return { op, ...parseItem(fields, schema) };
}

function parseItemList(
  body: JsonObject,
  name: string,
  parse: (fields: JsonObject) => JsonObject,
): readonly JsonObject[] {
  return ((body[name] ?? []) as readonly unknown[]).map((item, index) => {
    try {
      if (isRecord(item)) return parse(withNullAsUndefined(item));
      throw badRequest(`must be an object, not ${describeValue(item)}`, name);
    } catch (error) {
      if (!(error instanceof RingraftError)) throw error;
      throw new RingraftError(error.code, `item ${index + 1} of "${name}": ${error.message}`, { fields: error.fields });
    }
  });
}

/** A field that is null counts as absent. It keeps its name, so that a condition without a value is refused. */
const withNullAsUndefined = (fields: JsonObject): JsonObject =>
  Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, value ?? undefined]));

function parseJsonBody(text: string): JsonObject {
  try {
    return JSON.parse(text) as JsonObject;
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `the transaction is not valid JSON: ${messageOf(cause)}`, { cause });
  }
}

export function parseJsonTransaction(text: string): {
  readonly request: TransactionRequest;
  readonly requestId: string | undefined;
} {
  const json = parseJsonBody(text);
  const body = checkedOptions(isRecord(json) ? withNullAsUndefined(json) : json, transactionSchema);
  const duplicateField = findDuplicateField(text);
  if (duplicateField !== undefined)
    throw badRequest(`the field ${JSON.stringify(duplicateField)} is given twice`, duplicateField);
  const request = {
    if: parseItemList(body, 'if', parseJsonComparison),
    do: parseItemList(body, 'then', parseJsonOperation),
    else: parseItemList(body, 'else', parseJsonOperation),
  };
  checkTransaction(request, undefined);
  return { request: request as TransactionRequest, requestId: body.requestId as string | undefined };
}
