/**
 * Validates the fields of a request against its description. The error names the unknown, repeated, mistyped or missing
 * field.
 */
import { knownOptions, RingraftError, unknownNameMessage, validateOptions } from '../../base/index.js';
import {
  type ConsoleCommandFields,
  type ConsoleQueryFields,
  commandDescriptions,
  commonWriteFields,
  queryDescriptions,
  type RequestDescription,
  writeDescriptions,
} from './messages/requests.js';

type RequestFields = Readonly<Record<string, unknown>>;

export const invalidFieldError = (field: string, message: string): RingraftError =>
  new RingraftError('BAD_REQUEST', message, { fields: { field } });

export const duplicateFieldError = (name: string): RingraftError =>
  invalidFieldError(name, `field ${JSON.stringify(name.slice(0, 80))} is given twice`);

/** The request may have the fields of all `descriptions` combined. */
function checkFields(fields: RequestFields, ...descriptions: readonly RequestDescription[]): void {
  const groups = descriptions.flatMap(({ required, optional }) => [required, optional]);
  const knownFields = knownOptions(Object.assign({}, ...groups), 'field');
  // `validateOptions` ignores names such as `constructor`, because an options object in a program may inherit them. In a
  // request they are unknown fields, so check for those here.
  const unknownField = Object.keys(fields).find((name) => !knownFields.kinds.has(name));
  if (unknownField !== undefined)
    throw invalidFieldError(unknownField, unknownNameMessage('field', unknownField, [...knownFields.kinds.keys()]));
  const validationError = validateOptions(fields, knownFields);
  if (validationError !== undefined) throw validationError;
  const missingField = descriptions
    .flatMap(({ required = {} }) => Object.keys(required))
    .find((name) => fields[name] === undefined);
  if (missingField !== undefined) throw invalidFieldError(missingField, `${missingField} is required`);
}

export function validateQuery<Path extends keyof ConsoleQueryFields>(
  path: Path,
  query: URLSearchParams,
): ConsoleQueryFields[Path] {
  const duplicateField = [...query.keys()].find((name) => query.getAll(name).length > 1);
  if (duplicateField !== undefined) throw duplicateFieldError(duplicateField);
  const fields = Object.fromEntries(query);
  checkFields(fields, queryDescriptions[path]);
  return fields as ConsoleQueryFields[Path];
}

export function validateCommand<Path extends keyof ConsoleCommandFields>(
  path: Path,
  query: URLSearchParams,
  body: RequestFields,
): ConsoleCommandFields[Path] {
  const [queryField] = query.keys();
  if (queryField !== undefined) {
    throw invalidFieldError(
      queryField,
      `${JSON.stringify(queryField.slice(0, 80))} must be in the body of a POST request, not in the query`,
    );
  }
  if (path === 'write') {
    // `op` decides which other fields there are.
    checkFields({ op: body.op }, { required: { op: commonWriteFields.required.op } });
    checkFields(body, commonWriteFields, writeDescriptions[body.op as keyof typeof writeDescriptions]);
  } else {
    checkFields(body, commandDescriptions[path as keyof typeof commandDescriptions]);
  }
  return body as ConsoleCommandFields[Path];
}

/** Checks the confirmation of an irreversible request: the user must have typed the name of its target. */
export function requireTypedConfirmation(typedName: string, name: string): void {
  if (typedName !== name) throw invalidFieldError('typed', `type ${JSON.stringify(name)} to confirm`);
}
