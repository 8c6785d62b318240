/**
 * Single-key operations, alone or in a batch: how each is parsed from its fields, and which fields its response has.
 */
import { type Clock, emptyBytes, isRingraftError, RingraftError } from '../../base/index.js';
import {
  consistencyOf,
  mergeInfoOf,
  methods,
  type ReadOptions,
  toLeaderlessMetadata,
  toReadMetadata,
  type WriteOptions,
} from '../../protocol/calls/index.js';
import {
  type CatalogueEntry,
  type OperationName,
  operationNames,
  operations,
  type RequestOption,
  requestOptionsOf,
} from '../../protocol/operations/index.js';
import { missingKeyMessage, missingLeaseMessage, type OperationResult } from '../../protocol/wire/index.js';
import type { ForwardedOperation } from '../../router/index.js';
import { parseChanges } from './requests/edit-changes.js';
import { badRequest, type RequestFieldReader, requiredBytes } from './requests/fields.js';
import { isConditional, parseOptions, timeoutOf } from './requests/options.js';
import type { RawShape } from './requests/raw-request.js';
import type { ResponseFields } from './responses/response.js';

type Mutable<T> = { -readonly [Name in keyof T]: T[Name] };

/** Its request completes it with an order, a session and shared options, so these are mutable. */
export type ParsedOperation = Mutable<Omit<ForwardedOperation, 'options'>> & {
  readonly operation: KeyOperationHandler;
  readonly options: Mutable<ReadOptions & WriteOptions>;
};

export type KeyOperationOutcome = ResponseFields | RingraftError;

export type KeyOperationHandler = {
  readonly name: OperationName;
  readonly method: ForwardedOperation['method'];
  readonly isRead: boolean;
  /** In the raw form: the field that is the body of the request, and (`answerBody`) that of the response. */
  readonly body: RawShape['body'];
  readonly answerBody: keyof ResponseFields | undefined;
  /**
   * The write returns the old value, which cannot be fetched again. So it must not happen if that value would not fit
   * into the response.
   */
  readonly returnsOldValue: boolean;
  /** Reads all fields of the operation. Throws BAD_REQUEST. */
  readonly parse: (fields: RequestFieldReader) => ParsedOperation;
  /** Returns NOT_FOUND if the operation reports a missing key as an error. */
  readonly outcomeOf: (result: OperationResult, clock: Clock) => KeyOperationOutcome;
};

type OptionsParser = (fields: RequestFieldReader) => ReadOptions & WriteOptions;

/** Few requests have such an option, so the parser looks for it only if unread fields remain. */
const isRareOption = ({ operations: scope, isLeaderlessOnly }: RequestOption): boolean =>
  typeof scope !== 'string' || isLeaderlessOnly === true;

function optionsParserOf(name: OperationName): OptionsParser {
  const { condition, isLeaseOperation }: CatalogueEntry = operations[name];
  const optionSpecs = requestOptionsOf(name);
  const commonOptionSpecs = optionSpecs.filter((optionSpec) => !isRareOption(optionSpec));
  const rareOptionSpecs = optionSpecs.filter(isRareOption);
  const refusedOptionSpecs = optionSpecs.filter(({ refusedBy }) => refusedBy?.includes(name));
  return (fields) => {
    if (condition === undefined && fields.hasOnlyTimeout?.()) {
      const timeoutMs = timeoutOf(fields);
      return timeoutMs === undefined ? {} : { timeoutMs };
    }
    const options = parseOptions(fields, commonOptionSpecs, condition === 'absent' ? { ifAbsent: true } : {});
    if (condition === 'needed' && !isConditional(options)) {
      const names = ['expectedRevision', 'ifAbsent', 'expectedValue'].map((field) => fields.nameOf(field));
      throw badRequest(`cas requires a condition: one of ${names.join(', ')} (revision 0: the key must be absent)`);
    }
    if (fields.hasUnreadFields()) parseOptions(fields, rareOptionSpecs, options);
    for (const optionSpec of refusedOptionSpecs) {
      if (options[optionSpec.name] === undefined) continue;
      const target = isLeaseOperation === true ? 'an existing lease' : 'a delete';
      throw badRequest(`${fields.nameOf(optionSpec.field as string)} cannot be set for ${target}`);
    }
    return options;
  };
}

export const parsedOperation = (
  operation: KeyOperationHandler,
  key: Buffer,
  argument: ParsedOperation['argument'],
  options: ParsedOperation['options'],
): ParsedOperation => ({
  operation,
  method: operation.method,
  key,
  argument,
  options,
  order: undefined,
  session: undefined,
});

function parseArgument({ argument }: CatalogueEntry, fields: RequestFieldReader): ParsedOperation['argument'] {
  if (argument === undefined) return emptyBytes;
  if (argument === 'amount') return Buffer.from(String(fields.integer('by', Number.MIN_SAFE_INTEGER) ?? 1));
  return argument === 'changes' ? parseChanges(fields) : requiredBytes(fields, argument);
}

const isLeaderless = ({ merged }: OperationResult): boolean => merged.length > 0;

/** A leaderless bucket has these fields in place of a revision. */
const leaderlessFieldsOf = (result: OperationResult): ResponseFields => toLeaderlessMetadata(mergeInfoOf(result));

function servedFieldsOf(result: OperationResult): ResponseFields {
  const { consistency, maybeStale, ...otherFields } = toReadMetadata(result);
  return { consistency, stale: maybeStale, ...otherFields };
}

const metadataFieldsOf = (result: OperationResult): ResponseFields => ({
  ...(!isLeaderless(result) && { revision: result.revision }),
  ...servedFieldsOf(result),
  ...(result.expiresAtMs > 0 && { expiresAtMs: result.expiresAtMs }),
});

const notFoundError = (missing: 'key' | 'lease', served: ResponseFields): RingraftError =>
  new RingraftError('NOT_FOUND', missing === 'key' ? missingKeyMessage : missingLeaseMessage, {
    fields: { served, missing },
  });

/** Created once, because a miss is common and an Error with its stack trace costs more than the read. */
export const usualMissError = notFoundError('key', { consistency: 'linearizable', stale: false });

/** It includes the consistency level of a read, because an absence can be as stale as a value. */
function missingKeyOutcome(
  { access, allowsMissingKey, isLeaseOperation }: CatalogueEntry,
  result: OperationResult,
): KeyOperationOutcome {
  const served = access === 'read' ? servedFieldsOf(result) : {};
  if (allowsMissingKey === true) return { found: false, ...served };
  return notFoundError(isLeaseOperation === true ? 'lease' : 'key', served);
}

function valueOutcomeOf(description: CatalogueEntry, result: OperationResult): KeyOperationOutcome {
  const { found, value, revision, expiresAtMs } = result;
  // Hot path: the usual results need no spreads.
  if (!result.maybeStale && !isLeaderless(result)) {
    const consistency = consistencyOf(result.servedLevel);
    if (found && expiresAtMs === 0) return { value, revision, consistency, stale: false };
    if (found) return { value, revision, consistency, stale: false, expiresAtMs };
    if (consistency === 'linearizable' && result.message === '') return usualMissError;
  }
  const item = methods.get.convert(result);
  if (item === undefined) return missingKeyOutcome(description, result);
  return { value, ...metadataFieldsOf(result), ...(item.siblings && { siblings: item.siblings }) };
}

/** Throws NOT_FOUND if the requested revision is not retained. */
function outcomeOf(description: CatalogueEntry, result: OperationResult, clock: Clock): KeyOperationOutcome {
  const { found, value, number, revision, expiresAtMs } = result;
  switch (description.result) {
    case 'value':
      return valueOutcomeOf(description, result);
    case 'revision':
      return isLeaderless(result) ? leaderlessFieldsOf(result) : { revision };
    case 'found':
      return isLeaderless(result) ? { found, ...leaderlessFieldsOf(result) } : { found, revision };
    case 'number':
      return isLeaderless(result) ? { number, ...leaderlessFieldsOf(result) } : { number, revision };
    case 'length':
      return { bytes: number, revision };
    case 'oldValue':
      return found ? { value, revision } : missingKeyOutcome(description, result);
    case 'facts':
      if (!found) return missingKeyOutcome(description, result);
      if (description.responseBody !== 'ttlMs') return { found, ...metadataFieldsOf(result) };
      return { ttlMs: expiresAtMs > 0 ? Math.max(0, expiresAtMs - clock.wallMs()) : -1, ...metadataFieldsOf(result) };
    case 'members':
    case 'membership': {
      const { maybeStale, ...fields } =
        methods[description.result === 'members' ? 'members' : 'contains'].convert(result);
      return { ...fields, stale: maybeStale };
    }
    case 'versions': {
      const history = methods.history.convert(result);
      if (history === undefined) return missingKeyOutcome(description, result);
      return { versions: history.versions, more: history.more, revision, ...servedFieldsOf(result) };
    }
    case 'done':
      return leaderlessFieldsOf(result);
    case 'lease':
      return methods.lease.convert(result) ?? missingKeyOutcome(description, result);
  }
}

/** Any other error is a bug, which must not become a response. */
export function ringraftErrorOrRethrow(error: unknown): RingraftError {
  if (isRingraftError(error)) return error;
  throw error;
}

const unconverted = (result: OperationResult): OperationResult => result;

const bodyFieldByArgument = { value: 'value', amount: 'by', member: 'member', changes: 'changes' } as const;

function keyOperationOf(name: OperationName, description: CatalogueEntry): KeyOperationHandler {
  const optionsOf = optionsParserOf(name);
  const operation: KeyOperationHandler = {
    name,
    method: { ...methods[operations[name].method], convert: unconverted },
    isRead: description.access === 'read',
    body: description.argument === undefined ? undefined : bodyFieldByArgument[description.argument],
    answerBody: description.responseBody,
    returnsOldValue: description.result === 'oldValue',
    parse: (fields) =>
      parsedOperation(operation, requiredBytes(fields, 'key'), parseArgument(description, fields), optionsOf(fields)),
    outcomeOf(result, clock) {
      try {
        return outcomeOf(description, result, clock);
      } catch (error) {
        return ringraftErrorOrRethrow(error);
      }
    },
  };
  return operation;
}

export const keyOperations: ReadonlyMap<OperationName, KeyOperationHandler> = new Map(
  operationNames.map((name) => [name, keyOperationOf(name, operations[name])]),
);
