/**
 * Builds operations for leaderless buckets, whose values are CRDTs. It rejects what the bucket does not support before
 * anything is sent, and encodes the field, causal context and quorum.
 */
import { emptyBytes, RingraftError } from '../../base/index.js';
import { encodeMergeRequest, type MapBucket, type MergeKind, type Operation } from '../wire/index.js';
import { type Method, methods } from './methods.js';
import { readOperation, toBytes, writeOperation } from './operation-builder.js';
import { noOptions } from './options/accepted-options.js';
import type { Consistency, Key, ReadOptions, WriteOptions } from './types.js';

/** The CRDT types that a field of a map may hold. */
const mapFieldKinds: readonly MergeKind[] = ['newest', 'counter', 'set', 'flag'];

const writeMethodNamesFor = (kind: MergeKind): string =>
  Object.values<Method<unknown>>(methods)
    .filter(({ isRead, takes, merges }) => !isRead && takes !== 'changes' && merges?.includes(kind) === true)
    .map(({ name }) => name)
    .join(' or ');

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

/** The error for a leaderless-only operation on a bucket with leaders. */
export const requiresLeaderlessError = ({ name }: Method<unknown>, bucket: MapBucket): RingraftError =>
  badRequest(`${name} requires a leaderless bucket, but bucket ${bucket.name} is not leaderless`);

function checkMergeKind(
  { name, isRead, isOfLease, merges }: Method<unknown>,
  { name: bucket, merging }: MapBucket,
  field: Buffer,
): void {
  if (isOfLease) throw badRequest(`cannot use ${name} in bucket ${bucket}: leaderless buckets do not support leases`);
  const kind = merging?.kind ?? 'siblings';
  if (kind !== 'map' && field.length > 0) {
    throw badRequest(`a field requires the merge type map, but bucket ${bucket} has the merge type ${kind}`);
  }
  // The changes of an edit name their own fields.
  if (merges === undefined || (kind === 'map' && merges.includes(kind))) return;
  const isMap = kind === 'map';
  if (merges.some((supportedKind) => (isMap ? mapFieldKinds.includes(supportedKind) : supportedKind === kind))) {
    if (isMap && field.length === 0) {
      throw badRequest(`${name} requires a field, because bucket ${bucket} has the merge type map`);
    }
    return;
  }
  const suggestedMethod = isMap ? 'put with a field' : isRead ? 'get' : writeMethodNamesFor(kind);
  const counterAdvice = name === 'incr' ? '. A leaderless counter requires a bucket with the merge type counter' : '';
  throw badRequest(
    `cannot use ${name} in leaderless bucket ${bucket}, which has the merge type ${kind}; use ${suggestedMethod}${counterAdvice}`,
  );
}

export const unsupportedConsistencyError = ({ name }: MapBucket, level: Consistency): RingraftError =>
  badRequest(`leaderless bucket ${name} does not support consistency ${level}; use quorum or one`);

function checkedQuorum(name: string, quorum: number | undefined, replication: number): number {
  if (quorum === undefined) return 0;
  if (Number.isSafeInteger(quorum) && quorum >= 1 && quorum <= replication) return quorum;
  throw badRequest(`${name} must be an integer from 1 to ${replication} (the replication factor), not ${quorum}`);
}

function readQuorumOf({ consistency, readQuorum }: ReadOptions, replication: number): number {
  const quorum = checkedQuorum('readQuorum', readQuorum, replication);
  if (consistency !== 'one') return quorum;
  if (quorum > 1) throw badRequest(`consistency one cannot be combined with a read quorum of ${quorum}`);
  return 1;
}

function parseContext(text: string): Buffer {
  if (/^[\w-]*$/.test(text)) return Buffer.from(text, 'base64url');
  throw badRequest('invalid causal context; pass the context from an earlier response, unchanged');
}

/** Throws BAD_REQUEST. Requires that the types of `options` have been validated. */
export function leaderlessOperation(
  method: Method<unknown>,
  bucket: MapBucket,
  replication: number,
  key: Key,
  value: Key,
  options: ReadOptions & WriteOptions,
): Operation {
  const { kind, isRead } = method;
  const { strict, context, consistency } = options;
  const field = options.field === undefined ? emptyBytes : toBytes(options.field, 'field');
  if (options.field !== undefined && field.length === 0)
    throw badRequest('field must not be empty. Leave it out to select the whole key');
  checkMergeKind(method, bucket, field);
  if (isRead && (consistency === 'linearizable' || consistency === 'lease'))
    throw unsupportedConsistencyError(bucket, consistency);
  const quorum = isRead
    ? readQuorumOf(options, replication)
    : checkedQuorum('writeQuorum', options.writeQuorum, replication);
  const operation = isRead
    ? readOperation(bucket.id, key, noOptions, kind)
    : writeOperation(kind, bucket.id, key, value, options);
  if (isRead && method.takes !== undefined) operation.value = toBytes(value, method.takes);
  operation.merging = encodeMergeRequest({
    field,
    context: isRead || context === undefined ? undefined : parseContext(context),
    quorum,
    isStrict: strict,
  });
  return operation;
}
