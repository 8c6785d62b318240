/**
 * Single-key operations, alone or in a batch: how each is parsed from its fields, and which fields its response has.
 */
import { RingraftError } from '../../base/index.js';
import type {
  BatchOperation,
  BatchResult,
  KeyFacts,
  ReadOptions,
  Results,
  Served,
  WriteOptions,
} from '../../client/core/index.js';
import {
  type CatalogueEntry,
  type OperationName,
  operationNames,
  operations,
  type RequestOption,
  requestOptionsOf,
} from '../../protocol/operations/index.js';
import { missingKeyMessage, missingLeaseMessage } from '../../protocol/wire/index.js';
import { parseChanges } from './requests/edit-changes.js';
import { badRequest, type RequestFieldReader, requiredBytes } from './requests/fields.js';
import { isConditional, omitUndefined, parseOptions, timeoutOf } from './requests/options.js';
import type { RawShape } from './requests/raw-request.js';
import type { ResponseFields } from './responses/response.js';

export type KeyOperationHandler = {
  readonly name: OperationName;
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
  readonly parse: (fields: RequestFieldReader) => BatchOperation;
  /** Throws NOT_FOUND if the operation reports a missing key as an error. */
  readonly toResponseFields: (batchResult: BatchResult, wallMs: number) => ResponseFields;
};

type OptionsParser = (fields: RequestFieldReader) => ReadOptions | WriteOptions;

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

/** The result is a `BatchOperation`, whose fields the description determines. Hot path, so it is built without spreads. */
function parse({ method: op, argument }: CatalogueEntry, optionsOf: OptionsParser, fields: RequestFieldReader): object {
  const key = requiredBytes(fields, 'key');
  if (argument === undefined) return { op, key, options: optionsOf(fields) };
  switch (argument) {
    case 'value':
      return { op, key, value: requiredBytes(fields, argument), options: optionsOf(fields) };
    case 'member':
      return { op, key, member: requiredBytes(fields, argument), options: optionsOf(fields) };
    case 'changes':
      return { op, key, changes: parseChanges(fields), options: optionsOf(fields) };
    case 'amount':
      return { op, key, by: fields.integer('by', Number.MIN_SAFE_INTEGER) ?? 1, options: optionsOf(fields) };
  }
}

/**
 * The fields of a response from a leaderless bucket. The client's `revision` is left out, because such a bucket has
 * none.
 */
const leaderlessFieldsOf = ({ context, copies, quorum, overlap }: Partial<Served>): ResponseFields =>
  omitUndefined<ResponseFields>({ context, copies, quorum, overlap });

const consistencyFieldsOf = ({ consistency, maybeStale, stalenessMs }: Served): ResponseFields => ({
  consistency,
  stale: maybeStale,
  ...(stalenessMs === undefined ? {} : { stalenessMs }),
});

const servedFieldsOf = (served: Served): ResponseFields =>
  served.context === undefined
    ? consistencyFieldsOf(served)
    : { ...consistencyFieldsOf(served), ...leaderlessFieldsOf(served) };

function metadataFieldsOf(keyInfo: KeyFacts): ResponseFields {
  const expiry = keyInfo.expiresAtMs === undefined ? {} : { expiresAtMs: keyInfo.expiresAtMs };
  if (keyInfo.context === undefined) return { revision: keyInfo.revision, ...consistencyFieldsOf(keyInfo), ...expiry };
  return { ...servedFieldsOf(keyInfo), ...expiry };
}

/** The response for a missing key. It includes the consistency level, because an absence can be as stale as a value. */
function missingKeyResponse(
  { allowsMissingKey, isLeaseOperation }: CatalogueEntry,
  batchResult: BatchResult,
): ResponseFields {
  const served = 'served' in batchResult ? servedFieldsOf(batchResult.served) : {};
  if (allowsMissingKey === true) return { found: false, ...served };
  const message = isLeaseOperation === true ? missingLeaseMessage : missingKeyMessage;
  throw new RingraftError('NOT_FOUND', message, {
    fields: { served, missing: isLeaseOperation === true ? 'lease' : 'key' },
  });
}

const remainingTtlMs = ({ expiresAtMs }: KeyFacts, wallMs: number): number =>
  expiresAtMs === undefined ? -1 : Math.max(0, expiresAtMs - wallMs);

function toResponseFields(description: CatalogueEntry, batchResult: BatchResult, wallMs: number): ResponseFields {
  const { result } = batchResult;
  if (result === undefined) return missingKeyResponse(description, batchResult);
  switch (description.result) {
    case 'value': {
      const found = result as NonNullable<Results['value']>;
      const { value, revision, consistency, maybeStale: stale } = found;
      // Hot path: the usual result needs no spreads.
      if ((found.context ?? found.expiresAtMs ?? found.stalenessMs) === undefined)
        return { value, revision, consistency, stale };
      const responseFields = { value, ...metadataFieldsOf(found) };
      return found.siblings === undefined ? responseFields : { ...responseFields, siblings: found.siblings };
    }
    case 'oldValue':
      return result as NonNullable<Results['oldValue']>;
    case 'facts': {
      const found = result as NonNullable<Results['facts']>;
      const isTtlQuery = description.responseBody === 'ttlMs';
      return {
        ...(isTtlQuery ? { ttlMs: remainingTtlMs(found, wallMs) } : { found: true }),
        ...metadataFieldsOf(found),
      };
    }
    case 'number': {
      const found = result as Results['number'];
      const { value, revision } = found;
      return found.context === undefined
        ? { number: value, revision }
        : { number: value, ...leaderlessFieldsOf(found) };
    }
    case 'found': {
      const found = result as Results['found'];
      return found.context === undefined ? found : { found: found.found, ...leaderlessFieldsOf(found) };
    }
    case 'revision': {
      const writeResult = result as Results['revision'];
      return writeResult.context === undefined ? writeResult : leaderlessFieldsOf(writeResult);
    }
    case 'members': {
      const found = result as Results['members'];
      return { members: found.members, ...servedFieldsOf(found) };
    }
    case 'membership': {
      const found = result as Results['membership'];
      return { found: found.found, ...servedFieldsOf(found) };
    }
    case 'versions': {
      const { versions, more, revision, ...served } = result as NonNullable<Results['versions']>;
      return { versions, more, revision, ...servedFieldsOf(served) };
    }
    case 'done':
      return leaderlessFieldsOf(result as Results['done']);
    case 'lease':
      return result as NonNullable<Results['lease']>;
    case 'length':
      return result as Results['length'];
  }
}

const bodyFieldByArgument = { value: 'value', amount: 'by', member: 'member', changes: 'changes' } as const;

function keyOperationOf(name: OperationName, description: CatalogueEntry): KeyOperationHandler {
  const optionsOf = optionsParserOf(name);
  return {
    name,
    isRead: description.access === 'read',
    body: description.argument === undefined ? undefined : bodyFieldByArgument[description.argument],
    answerBody: description.responseBody,
    returnsOldValue: description.result === 'oldValue',
    parse: (fields) => parse(description, optionsOf, fields) as BatchOperation,
    toResponseFields: (batchResult, wallMs) => toResponseFields(description, batchResult, wallMs),
  };
}

export const keyOperations: ReadonlyMap<OperationName, KeyOperationHandler> = new Map(
  operationNames.map((name) => [name, keyOperationOf(name, operations[name])]),
);
