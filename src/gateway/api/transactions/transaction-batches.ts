/**
 * Several transactions in one request to `txn`. In an *ordered* batch they take effect in order, and get one response. In a
 * *streamed* batch they are independent, so a shard that is down or a locked key delays no other.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { encodePublicResponse } from '../../../protocol/wire/index.js';
import { writeResultTooLargeError } from '../batches/batch.js';
import { ResponseStream } from '../batches/response-stream.js';
import type { PreparedRequest, RequestContext } from '../endpoint.js';
import type { EncodedResponse } from '../responses/response.js';
import { itemOverheadBytes, transactionBatchResponse, transactionErrorPayload } from './transaction-response.js';

/** A parsed transaction, or why it is refused. */
export type BatchItem<Parsed> = Parsed | RingraftError;

/** Runs transactions so that they take effect in order. */
type RunInOrder<Parsed> = (context: RequestContext, parsed: readonly Parsed[]) => Promise<EncodedResponse>[];

type Weighted = { readonly weight: number };

const weightOf = (items: readonly BatchItem<Weighted>[]): number =>
  items.reduce((sum, item) => sum + (item instanceof RingraftError ? 0 : item.weight), 1);

/** The batch stops at a transaction that is refused, as at any other whose outcome is not stored. */
export function prepareOrderedBatch<Parsed extends Weighted>(
  items: readonly BatchItem<Parsed>[],
  runInOrder: RunInOrder<Parsed>,
): PreparedRequest {
  const refusedIndex = items.findIndex((item) => item instanceof RingraftError);
  const parsed = (refusedIndex < 0 ? items : items.slice(0, refusedIndex)) as readonly Parsed[];
  const skippedError =
    refusedIndex >= 0 &&
    new RingraftError('BUSY', 'an earlier transaction of the batch was refused; send this one again');
  const refusals = items
    .slice(parsed.length)
    .map((item, index): PromiseRejectedResult => ({ status: 'rejected', reason: index === 0 ? item : skippedError }));
  return {
    weight: weightOf(parsed),
    run: async (context) => {
      const outcomes = await Promise.allSettled(runInOrder(context, parsed));
      return transactionBatchResponse([...outcomes, ...refusals], context.maxPayloadBytes);
    },
  };
}

export function prepareIndependentBatch<Parsed extends Weighted>(
  items: readonly BatchItem<Parsed>[],
  runInOrder: RunInOrder<Parsed>,
): PreparedRequest {
  const weight = weightOf(items);
  const format = {
    encode: (batch: Buffer[], positions: number[], more: boolean) =>
      encodePublicResponse('KvTransactionAnswer', { batch, positions, more }),
    weightOf: (pendingCount: number) => Math.ceil((weight * pendingCount) / Math.max(1, items.length)),
  };
  return {
    weight,
    stream(context, sendEarly) {
      const { clock, countOperation, onItemError } = context;
      const stream = new ResponseStream(context, sendEarly, format);
      const startedMs = clock.nowMs();
      /** In the statistics, the request itself counts as one transaction that has succeeded. */
      let hasSucceeded = false;
      const addError = (position: number, error: RingraftError): void => {
        const payload = transactionErrorPayload(error);
        countOperation('txn', clock.nowMs() - startedMs, error);
        onItemError(error);
        stream.add(position, payload, payload.length + itemOverheadBytes);
      };
      const addResult = (position: number, { payload }: EncodedResponse): void => {
        if (payload.length > stream.maxResultBytes) {
          addError(position, writeResultTooLargeError);
          return;
        }
        if (hasSucceeded) countOperation('txn', clock.nowMs() - startedMs, undefined);
        hasSucceeded = true;
        stream.add(position, payload, payload.length + itemOverheadBytes);
      };
      return stream.run(items.length, (reject) => {
        for (const [position, item] of items.entries()) {
          if (item instanceof RingraftError) addError(position, item);
          else
            runInOrder(context, [item])[0]?.then(
              (response) => addResult(position, response),
              (error: unknown) => (isRingraftError(error) ? addError(position, error) : reject(error)),
            );
        }
      });
    },
  };
}
