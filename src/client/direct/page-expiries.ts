/** When the pairs of a page expire, where the node that gave the page is of an earlier version and did not say it. */
import type { ScanPair } from '../../protocol/wire/index.js';
import type { BatchOperation, BatchResult, Settled } from './types.js';

/** 1970: no key of ours ended then. */
const longAgoMs = 1;

export async function addExpiries(
  ask: (operations: readonly BatchOperation[]) => Promise<readonly Settled<BatchResult>[]>,
  pairs: readonly ScanPair[],
): Promise<void> {
  const answers = await ask(pairs.map(({ key }) => ({ op: 'exists', key })));
  for (const [at, pair] of pairs.entries()) {
    const answer = answers[at] as Settled<BatchResult & { readonly op: 'exists' }>;
    if (!answer.ok) throw answer.error;
    // What is gone by now may have expired: it must not live for ever where it is stored again.
    pair.expiresAtMs = answer.result.result === undefined ? longAgoMs : (answer.result.result.expiresAtMs ?? 0);
  }
}
