/**
 * The outcome of a request id is stored with one key, but may hold values of other keys and buckets. So it is stored with the
 * prefix of its keys in that key's bucket and, if it has several buckets, with their scope. A node returns it only to a
 * request whose subject contains both.
 */
import { RingraftError } from '../../base/index.js';
import { commonPrefixOf, receiptPosition, referencedKeys, type TransactionCall } from '../../protocol/calls/index.js';
import {
  type OperationOutcome,
  okCode,
  parseScope,
  scopeContains,
  type TransactionScope,
  TransactionStatus,
  type TransactionStepResponse,
} from '../../protocol/wire/index.js';

export type ScopedTransaction = {
  /** The `formatScope` to store with the outcome. */
  readonly scope?: string | undefined;
};

const scopePosition = receiptPosition + 1;

/**
 * Adds the scope to the outcomes that the primary shard stores for a branch. Of an impossible branch it stores only the
 * refusal, so a refusal with a message (`recordedRefusal`) carries the scope itself.
 */
export function withScope(
  outcomes: readonly OperationOutcome[],
  { scope }: ScopedTransaction,
): readonly OperationOutcome[] {
  if (scope === undefined) return outcomes;
  const scopedOutcomes = outcomes.map((outcome) =>
    outcome.code === okCode || outcome.value.length === 0
      ? outcome
      : { ...outcome, value: Buffer.from(JSON.stringify({ ...JSON.parse(outcome.value.toString()), scope })) },
  );
  const value = Buffer.from(scope);
  return [...scopedOutcomes, { place: scopePosition, code: okCode, found: true, value, revision: 0, expiresAtMs: 0 }];
}

function recordedScopeOf({ status, outcomes }: TransactionStepResponse): string | undefined {
  if (status !== TransactionStatus.Impossible)
    return outcomes.find(({ place }) => place === scopePosition)?.value.toString();
  const refusal = outcomes[0]?.value.toString() || '{}';
  return (JSON.parse(refusal) as ScopedTransaction).scope;
}

const keyScopeEnd = Buffer.from('>');

/** The `keyScope` to store with the outcome in `homeBucket`. */
export function keyScopeOf({ request, bucket, subjectPrefixes }: TransactionCall, homeBucket: string): Buffer {
  // A receipt may hold anything that its sender can read.
  if (request.receipt !== undefined && !subjectPrefixes?.get(homeBucket)?.length) return keyScopeEnd;
  const keys = referencedKeys(request, bucket).filter((each) => each.bucket === homeBucket);
  return Buffer.concat([commonPrefixOf(keys.map(({ key }) => key)), keyScopeEnd]);
}

/** Throws DENIED if the response is that of an earlier transaction with keys that the request's subject does not allow. */
export function checkRecordedScope(
  response: TransactionStepResponse,
  { allowedScope, subjectPrefixes }: TransactionCall,
  homeBucket: string | undefined,
): void {
  if (allowedScope === undefined) return;
  checkRecordedBuckets(response, allowedScope);
  const { keyScope } = response;
  const allowedPrefix = homeBucket === undefined ? undefined : subjectPrefixes?.get(homeBucket);
  if (!keyScope?.length || allowedPrefix === undefined) return;
  if (keyScope.subarray(0, -1).subarray(0, allowedPrefix.length).equals(allowedPrefix)) return;
  const message =
    'the request id belongs to a transaction with keys that the subject does not allow; repeat it with the key prefix of its first subject';
  throw new RingraftError('DENIED', message, { happened: 'unknown' });
}

function checkRecordedBuckets(response: TransactionStepResponse, allowedScope: TransactionScope): void {
  const scope = recordedScopeOf(response);
  if (scope === undefined || scopeContains(allowedScope, parseScope(scope))) return;
  const message = `the request id belongs to a transaction with keys that the subject does not allow: ${scope}`;
  throw new RingraftError('DENIED', message, { happened: 'unknown', fields: { scope } });
}
