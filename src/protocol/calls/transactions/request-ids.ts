/**
 * Tells whether a transaction's request id stands for the whole call, whichever keys its attempts name, or belongs to its
 * first key, as that of a single write does. The first kind costs a step more.
 */
import { randomUUID } from 'node:crypto';
import { emptyBytes } from '../../../base/index.js';
import { toBytes } from '../operation-builder.js';
import { referencedKeys } from './request.js';
import type { TransactionReceipt, TransactionRequest } from './types.js';

const generatedIdPrefix = 'resend\n';

/** An id under which a client only resends one and the same request. */
export const generateRequestId = (): string => `${generatedIdPrefix}${randomUUID()}`;

/** The first byte of the receipt of an `update` says what follows. Neither begins a receipt of `store.transact`. */
export const updateReceiptTags = { value: 1, hash: 2 } as const;

const callProbeValue = Buffer.of(0);

/**
 * A request for the receipt that an earlier attempt under the same request id has stored. Its comparison always fails, so it
 * commits nothing itself. `idOwner` is what the id belongs to.
 */
export const receiptProbe = (
  firstKey: Pick<TransactionReceipt, 'bucket' | 'key'>,
  idOwner: 'key' | 'call' = 'call',
): TransactionRequest => ({
  if: [{ ...firstKey, is: '<', revision: 0 }],
  receipt: { ...firstKey, value: idOwner === 'key' ? emptyBytes : callProbeValue },
});

/** Whether it is the commit of an `update`, or a probe for one. */
function isUpdateOfOneKey(request: TransactionRequest, bucket: string): boolean {
  if (request.receipt === undefined) return false;
  const [tag] = toBytes(request.receipt.value, 'value');
  const hasUpdateReceipt = request.do?.length
    ? tag === updateReceiptTags.value || tag === updateReceiptTags.hash
    : tag === undefined;
  if (!hasUpdateReceipt) return false;
  const [first, ...others] = referencedKeys(request, bucket);
  return others.every((other) => other.bucket === first?.bucket && other.key.equals(first.key));
}

export const isIdOfCall = (requestId: string | undefined, request: TransactionRequest, bucket: string): boolean =>
  requestId !== undefined && !requestId.startsWith(generatedIdPrefix) && !isUpdateOfOneKey(request, bucket);
