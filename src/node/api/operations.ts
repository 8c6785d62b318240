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
  type OperationDescription,
  type OperationName,
  operationNames,
  operations,
} from '../../protocol/operations/index.js';
import { missingKeyMessage, missingLeaseMessage } from '../../protocol/wire/index.js';
import { changesIn } from './changes.js';
import { badRequest, type Fields, requiredBytes } from './fields.js';
import { conditions, defined, isConditional, leaseOptions, readOptions, timeoutOf, writeOptions } from './options.js';
import type { RawShape } from './raw-request.js';
import type { AnswerFields } from './response.js';

export type KeyOperation = {
  readonly name: OperationName;
  readonly isRead: boolean;
  /** In the raw form: the field that is the body of the request, and (`answerBody`) that of the response. */
  readonly body: RawShape['body'];
  readonly answerBody: keyof AnswerFields | undefined;
  /**
   * The write returns the old value, which cannot be fetched again. So it must not happen if that value would not fit
   * into the response.
   */
  readonly tellsOldValue: boolean;
  /** Reads all fields of the operation. Throws BAD_REQUEST. */
  readonly parse: (fields: Fields) => BatchOperation;
  /** Throws NOT_FOUND if the operation reports a missing key as an error. */
  readonly show: (answer: BatchResult, wallMs: number) => AnswerFields;
};

function write(description: OperationDescription, fields: Fields): WriteOptions {
  const options = conditionalWrite(description, fields);
  return description.mayHang === true && fields.hasMore() ? { ...options, ...leaseOptions(fields) } : options;
}

function conditionalWrite(description: OperationDescription, fields: Fields): WriteOptions {
  const { condition, hasNoTimeToLive, mayPurge } = description;
  if (condition === 'absent') return { ...writeOptions(fields), ifAbsent: true };
  const purge = mayPurge === true ? fields.boolean('purge') : undefined;
  const keepTtl = description.mayKeepTtl === true ? fields.boolean('keepTtl') : undefined;
  const asked = conditions(fields);
  if (condition === 'needed' && !isConditional(asked)) {
    const names = ['expectedRevision', 'ifAbsent', 'expectedValue'].map((name) => fields.nameOf(name));
    throw badRequest(`cas requires a condition: one of ${names.join(', ')} (revision 0: the key must be absent)`);
  }
  const options = { ...asked, ...defined<WriteOptions>({ purge, keepTtl }), ...writeOptions(fields) };
  if (hasNoTimeToLive === true && options.ttlMs !== undefined) {
    const what = description.isOfLease === true ? 'an existing lease' : 'a delete';
    throw badRequest(`${fields.nameOf('ttlMs')} cannot be set for ${what}`);
  }
  return options;
}

/** The revision is read first, because `readOptions` looks for the rare options only if unread fields remain. */
function read({ readsVersions }: OperationDescription, fields: Fields): ReadOptions {
  if (readsVersions !== true) return readOptions(fields);
  const revision = fields.integer('atRevision', 1);
  return revision === undefined ? readOptions(fields) : { revision, ...readOptions(fields) };
}

function optionsIn(description: OperationDescription, fields: Fields): ReadOptions | WriteOptions {
  if (description.condition === undefined && fields.hasOnlyTimeout?.()) {
    const timeoutMs = timeoutOf(fields);
    return timeoutMs === undefined ? {} : { timeoutMs };
  }
  return description.access === 'read' ? read(description, fields) : write(description, fields);
}

/** The result is a `BatchOperation`, whose fields the description determines. Hot path, so it is built without spreads. */
function parse(description: OperationDescription, fields: Fields): object {
  const { method: op, takes } = description;
  const key = requiredBytes(fields, 'key');
  if (takes === undefined) return { op, key, options: optionsIn(description, fields) };
  switch (takes) {
    case 'value':
      return { op, key, value: requiredBytes(fields, takes), options: optionsIn(description, fields) };
    case 'member':
      return { op, key, member: requiredBytes(fields, takes), options: optionsIn(description, fields) };
    case 'changes':
      return { op, key, changes: changesIn(fields), options: optionsIn(description, fields) };
    case 'amount':
      return {
        op,
        key,
        by: fields.integer('by', Number.MIN_SAFE_INTEGER) ?? 1,
        options: optionsIn(description, fields),
      };
  }
}

/**
 * The fields of a response from a leaderless bucket. The client's `revision` is left out, because such a bucket has
 * none.
 */
const mergedIn = ({ context, copies, quorum, overlap }: Partial<Served>): AnswerFields =>
  defined<AnswerFields>({ context, copies, quorum, overlap });

const plainServed = ({ consistency, maybeStale, stalenessMs }: Served): AnswerFields => ({
  consistency,
  stale: maybeStale,
  ...(stalenessMs === undefined ? {} : { stalenessMs }),
});

const servedAs = (served: Served): AnswerFields =>
  served.context === undefined ? plainServed(served) : { ...plainServed(served), ...mergedIn(served) };

function factsOf(found: KeyFacts): AnswerFields {
  const expiry = found.expiresAtMs === undefined ? {} : { expiresAtMs: found.expiresAtMs };
  if (found.context === undefined) return { revision: found.revision, ...plainServed(found), ...expiry };
  return { ...servedAs(found), ...expiry };
}

/** The response for a missing key. It includes the consistency level, because an absence can be as stale as a value. */
function missing({ tellsOfMissingKeys, isOfLease }: OperationDescription, answer: BatchResult): AnswerFields {
  const served = 'served' in answer ? servedAs(answer.served) : {};
  if (tellsOfMissingKeys === true) return { found: false, ...served };
  const message = isOfLease === true ? missingLeaseMessage : missingKeyMessage;
  throw new RingraftError('NOT_FOUND', message, { fields: { served, missing: isOfLease === true ? 'lease' : 'key' } });
}

const timeLeft = ({ expiresAtMs }: KeyFacts, wallMs: number): number =>
  expiresAtMs === undefined ? -1 : Math.max(0, expiresAtMs - wallMs);

function show(description: OperationDescription, answer: BatchResult, wallMs: number): AnswerFields {
  const { result } = answer;
  if (result === undefined) return missing(description, answer);
  switch (description.tells) {
    case 'value': {
      const found = result as NonNullable<Results['value']>;
      const { value, revision, consistency, maybeStale: stale } = found;
      // Hot path: the usual result needs no spreads.
      if ((found.context ?? found.expiresAtMs ?? found.stalenessMs) === undefined)
        return { value, revision, consistency, stale };
      const shown = { value, ...factsOf(found) };
      return found.siblings === undefined ? shown : { ...shown, siblings: found.siblings };
    }
    case 'oldValue':
      return result as NonNullable<Results['oldValue']>;
    case 'facts': {
      const found = result as NonNullable<Results['facts']>;
      const isTime = description.answerBody === 'ttlMs';
      return { ...(isTime ? { ttlMs: timeLeft(found, wallMs) } : { found: true }), ...factsOf(found) };
    }
    case 'number': {
      const found = result as Results['number'];
      const { value, revision } = found;
      return found.context === undefined ? { number: value, revision } : { number: value, ...mergedIn(found) };
    }
    case 'found': {
      const found = result as Results['found'];
      return found.context === undefined ? found : { found: found.found, ...mergedIn(found) };
    }
    case 'revision': {
      const done = result as Results['revision'];
      return done.context === undefined ? done : mergedIn(done);
    }
    case 'members': {
      const found = result as Results['members'];
      return { members: found.members, ...servedAs(found) };
    }
    case 'membership': {
      const found = result as Results['membership'];
      return { found: found.found, ...servedAs(found) };
    }
    case 'versions': {
      const { versions, more, revision, ...served } = result as NonNullable<Results['versions']>;
      return { versions, more, revision, ...servedAs(served) };
    }
    case 'done':
      return mergedIn(result as Results['done']);
    case 'lease':
      return result as NonNullable<Results['lease']>;
    case 'length':
      return result as Results['length'];
  }
}

const bodies = { value: 'value', amount: 'by', member: 'member', changes: 'changes' } as const;

const keyOperationOf = (name: OperationName, description: OperationDescription): KeyOperation => ({
  name,
  isRead: description.access === 'read',
  body: description.takes === undefined ? undefined : bodies[description.takes],
  answerBody: description.answerBody,
  tellsOldValue: description.tells === 'oldValue',
  parse: (fields) => parse(description, fields) as BatchOperation,
  show: (answer, wallMs) => show(description, answer, wallMs),
});

export const keyOperations: ReadonlyMap<OperationName, KeyOperation> = new Map(
  operationNames.map((name) => [name, keyOperationOf(name, operations[name])]),
);
