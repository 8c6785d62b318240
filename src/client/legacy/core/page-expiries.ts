/** Fetches the expiry times for a scan page from a node of release 0.1, which does not include them. */
import type { ScanPair } from '../../../protocol/wire/index.js';
import { inheritAbortSignal } from '../../core/scans/range-arguments.js';
import type { BatchOperation, BatchResult, Settled } from '../../core/types.js';

/** An expiry time in 1970, which is always in the past. */
const expiredTimestampMs = 1;

export async function addExpiries(
  runBatch: (operations: readonly BatchOperation[]) => Promise<readonly Settled<BatchResult>[]>,
  pairs: readonly ScanPair[],
  scanOptions: object,
  timeoutMs: number,
): Promise<void> {
  const options = { timeoutMs, ...inheritAbortSignal(scanOptions) };
  const outcomes = await runBatch(pairs.map(({ key }) => ({ op: 'exists', key, options })));
  for (const [index, pair] of pairs.entries()) {
    const outcome = outcomes[index] as Settled<BatchResult & { readonly op: 'exists' }>;
    if (!outcome.ok) throw outcome.error;
    // A key that is gone by now may have expired. Report it as expired, so that a copy of it is not stored without a
    // TTL.
    pair.expiresAtMs =
      outcome.result.result === undefined ? expiredTimestampMs : (outcome.result.result.expiresAtMs ?? 0);
  }
}
