/**
 * The outcome of a request id is stored with one key, but may hold values of other buckets. So the outcome of a
 * transaction over several buckets is stored with its scope, and a node returns it only to a request whose subject
 * contains that scope.
 */
import { RingraftError } from '../../../base/index.js';
import {
  type OperationOutcome,
  okCode,
  parseScope,
  scopeContains,
  type TransactionScope,
  TransactionStatus,
  type TransactionStepResponse,
} from '../../../protocol/wire/index.js';
import { receiptPosition } from '../../core/index.js';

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

/**
 * Throws DENIED if the response is that of an earlier transaction with keys that the request's subject does not allow.
 * `allowedScope` is undefined if the caller may use every key.
 */
export function checkRecordedScope(
  response: TransactionStepResponse,
  allowedScope: TransactionScope | undefined,
): void {
  if (allowedScope === undefined) return;
  const scope = recordedScopeOf(response);
  if (scope === undefined || scopeContains(allowedScope, parseScope(scope))) return;
  const message = `the request id belongs to a transaction with keys that the subject does not allow: ${scope}`;
  throw new RingraftError('DENIED', message, { happened: 'unknown', fields: { scope } });
}
