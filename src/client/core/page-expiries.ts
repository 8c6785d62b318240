/** Fetches the expiry times for a scan page from an older node, which does not include them. */
import type { ScanPair } from '../../protocol/wire/index.js';
import { abortedWith } from './range-arguments.js';
import type { BatchOperation, BatchResult, Settled } from './types.js';

/** An expiry time in 1970, which is always in the past. */
const longAgoMs = 1;

export async function addExpiries(
  ask: (operations: readonly BatchOperation[]) => Promise<readonly Settled<BatchResult>[]>,
  pairs: readonly ScanPair[],
  scanOptions: object,
): Promise<void> {
  const options = abortedWith(scanOptions);
  const answers = await ask(pairs.map(({ key }) => ({ op: 'exists', key, options })));
  for (const [at, pair] of pairs.entries()) {
    const answer = answers[at] as Settled<BatchResult & { readonly op: 'exists' }>;
    if (!answer.ok) throw answer.error;
    // A key that is gone by now may have expired. Report it as expired, so that a copy of it is not stored without a
    // TTL.
    pair.expiresAtMs = answer.result.result === undefined ? longAgoMs : (answer.result.result.expiresAtMs ?? 0);
  }
}
