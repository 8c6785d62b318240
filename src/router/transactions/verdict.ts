/** How an attempt of a transaction has ended. Every verdict but `decided` means that the attempt changed nothing. */
import type { RingraftError } from '../../base/index.js';
import { isCheckMissing, isClaim, TransactionStatus, type TransactionStepResponse } from '../../protocol/wire/index.js';

export type Verdict =
  /** The primary shard has returned the outcome that it stores, which no copy of the request can change. */
  | { readonly type: 'decided'; readonly response: TransactionStepResponse }
  /** A required comparison does not hold. */
  | { readonly type: 'outdated'; readonly response: TransactionStepResponse }
  /** A shard has refused a write that has had no uniqueness check, and has recorded that under the request's identity. */
  | { readonly type: 'unchecked'; readonly response: TransactionStepResponse }
  /** An earlier attempt of the request ran in another bucket of the same name (request-record.ts). */
  | { readonly type: 'claimed' }
  /** It met the lock of another transaction, or a split has spread the keys of a step over several shards. */
  | { readonly type: 'lost' }
  /** It was ahead of an earlier transaction of its batch. */
  | { readonly type: 'outOfOrder' }
  /** An index of the cached map no longer exists. */
  | { readonly type: 'indexGone' }
  | { readonly type: 'bucketGone'; readonly error: RingraftError };

export const lostVerdict: Verdict = { type: 'lost' };
export const outOfOrderVerdict: Verdict = { type: 'outOfOrder' };

export function verdictOf(response: TransactionStepResponse): Verdict {
  const { status } = response;
  if (status === TransactionStatus.Aborted) return lostVerdict;
  if (status === TransactionStatus.Outdated) return { type: 'outdated', response };
  if (isClaim(response)) return { type: 'claimed' };
  return { type: isCheckMissing(response) ? 'unchecked' : 'decided', response };
}
