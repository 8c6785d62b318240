/**
 * Refusals that the coordinator detects and the primary shard records under the request id, so that a repeated request
 * gets the same error. A refusal is encoded as the outcome of an impossible operation, with the error's message and
 * fields as JSON in its value.
 */
import { RingraftError } from '../../base/index.js';
import type { ResolvedTransaction } from '../../protocol/calls/index.js';
import {
  codeNumber,
  errorCodeOf,
  type OperationOutcome,
  TransactionStatus,
  type TransactionStepResponse,
} from '../../protocol/wire/index.js';
import type { TransactionExecution } from './execution.js';
import type { ScopedTransaction } from './recorded-scope.js';
import type { SubmitOperation } from './steps.js';
import type { TransactionBatchMember } from './transaction-batch.js';

/** A branch that has a refusal is impossible: if the comparisons choose it, nothing is changed. */
export type RefusableTransaction = ResolvedTransaction &
  ScopedTransaction & {
    readonly thenRefusals?: readonly OperationOutcome[];
    readonly elseRefusals?: readonly OperationOutcome[];
    /** Sends the step that commits the transaction, in place of the coordinator's own `submit`. */
    readonly commit?: SubmitOperation | undefined;
    readonly execution: TransactionExecution;
    /** Its place in a batch, if it is in one. */
    readonly batchMember?: TransactionBatchMember | undefined;
  };

/** `place` is the position of the refused operation in its branch. */
export const recordedRefusal = (position: number, { code, message, fields }: RingraftError): OperationOutcome => ({
  place: position,
  code: codeNumber(code),
  found: false,
  value: Buffer.from(JSON.stringify({ message, fields })),
  revision: 0,
  expiresAtMs: 0,
});

/**
 * Throws the coordinator's refusal that the response records, if any. A shard's own refusal has an empty `value`, and
 * is returned.
 */
export function throwIfRefused(response: TransactionStepResponse): TransactionStepResponse {
  const [outcome] = response.outcomes;
  if (response.status !== TransactionStatus.Impossible || outcome === undefined || outcome.value.length === 0)
    return response;
  const { message, fields } = JSON.parse(outcome.value.toString()) as Pick<RingraftError, 'message' | 'fields'>;
  throw new RingraftError(errorCodeOf(outcome.code) ?? 'BAD_REQUEST', message, { fields });
}
