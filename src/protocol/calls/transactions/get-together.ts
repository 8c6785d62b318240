/**
 * Reads several keys as of one moment, and locks as few of them as it can.
 *
 * A key with the same revision in two reads did not change between them. A missing key has no revision, and may have
 * existed in between. So the keys that are missing or changing are read atomically, between two reads of the others.
 */
import { RingraftError } from '../../../base/index.js';
import type { GetResult, Key, Settled } from '../types.js';
import { maxItemsPerTransactionList } from './fields.js';
import type { TransactionOutcome, TransactionRequest, TransactionResult } from './types.js';

/** Up to this size, one transaction over all keys is preferred to further rounds, each of which may find a change. */
const maxSingleTransactionBytes = 256 * 1024;

export type TogetherReader = {
  /** Linearizable reads. */
  getMany(keys: readonly Key[]): Promise<Settled<GetResult | undefined>[]>;
  transact(request: TransactionRequest): Promise<TransactionResult>;
};

type OptionalEntry = GetResult | undefined;
type KeyRead = { readonly key: Key; entry: OptionalEntry; isStable: boolean };

const keysOf = (items: readonly KeyRead[]): Key[] => items.map(({ key }) => key);

/** `checkDeadline` throws if there is no time for a further round. */
export async function getTogether(
  reader: TogetherReader,
  keys: readonly Key[],
  checkDeadline: () => void,
): Promise<OptionalEntry[]> {
  const firstReads = await readEach(reader, keys);
  const items = keys.map(
    (key, index): KeyRead => ({ key, entry: firstReads[index], isStable: firstReads[index] !== undefined }),
  );
  for (;;) {
    const stableItems = items.filter(({ isStable }) => isStable);
    const unstableItems = items.filter(({ isStable }) => !isStable);
    const atomicReads = await readAtomically(reader, keysOf(unstableItems));
    for (const [index, item] of unstableItems.entries()) item.entry = atomicReads[index];
    const secondReads = await readEach(reader, keysOf(stableItems));
    for (const [index, item] of stableItems.entries()) {
      item.isStable = secondReads[index]?.revision === item.entry?.revision;
      item.entry = secondReads[index];
    }
    if (stableItems.every(({ isStable }) => isStable)) return items.map(({ entry }) => entry);
    const bytes = items.reduce((sum, { entry }) => sum + (entry?.value.length ?? 0), 0);
    if (keys.length <= maxItemsPerTransactionList && bytes <= maxSingleTransactionBytes)
      return readAtomically(reader, keys);
    checkDeadline();
  }
}

async function readEach(reader: TogetherReader, keys: readonly Key[]): Promise<OptionalEntry[]> {
  const outcomes = keys.length === 0 ? [] : await reader.getMany(keys);
  return outcomes.map((outcome) => {
    if (!outcome.ok) throw outcome.error;
    return outcome.result;
  });
}

async function readAtomically(reader: TogetherReader, keys: readonly Key[]): Promise<OptionalEntry[]> {
  if (keys.length < 2) return readEach(reader, keys);
  if (keys.length > maxItemsPerTransactionList) {
    const problem = `${keys.length} keys are missing or changing, but getTogether allows at most ${maxItemsPerTransactionList} such keys`;
    throw new RingraftError('TOO_LARGE', `${problem}; read fewer keys, or use getMany or a snapshot scan`);
  }
  const { results } = await reader.transact({ do: keys.map((key) => ({ op: 'get', key })) });
  return results.map(toEntry);
}

export function toEntry(outcome: TransactionOutcome): OptionalEntry {
  const { value, revision = 0, expiresAtMs, maybeStale = false } = outcome;
  if (value === undefined) return undefined;
  const entry = { value, revision, consistency: maybeStale ? 'one' : 'linearizable', maybeStale } as const;
  return expiresAtMs === undefined ? entry : { ...entry, expiresAtMs };
}
