/**
 * Reads several keys as of one moment, and locks as few of them as it can.
 *
 * A key with the same revision in two reads did not change between them. A missing key has no revision, and may have
 * existed in between. So the keys that are missing or changing are read atomically, between two reads of the others.
 */
import { RingraftError } from '../../../base/index.js';
import type { GetResult, Key, Settled } from '../types.js';
import { maxTransactionSteps } from './fields.js';
import type { TransactionOutcome, TransactionRequest, TransactionResult } from './types.js';

/** Up to this size, one transaction over all keys is preferred to further rounds, each of which may find a change. */
const maxSmallBytes = 256 * 1024;

export type TogetherReader = {
  /** Linearizable reads. */
  getMany(keys: readonly Key[]): Promise<Settled<GetResult | undefined>[]>;
  transact(request: TransactionRequest): Promise<TransactionResult>;
};

type Found = GetResult | undefined;
type Item = { readonly key: Key; found: Found; isStable: boolean };

const keysOf = (items: readonly Item[]): Key[] => items.map(({ key }) => key);

/** `checkDeadline` throws if there is no time for a further round. */
export async function getTogether(
  reader: TogetherReader,
  keys: readonly Key[],
  checkDeadline: () => void,
): Promise<Found[]> {
  const first = await readEach(reader, keys);
  const items = keys.map((key, at): Item => ({ key, found: first[at], isStable: first[at] !== undefined }));
  for (;;) {
    const stable = items.filter(({ isStable }) => isStable);
    const unstable = items.filter(({ isStable }) => !isStable);
    const atOnce = await readAtomically(reader, keysOf(unstable));
    for (const [at, item] of unstable.entries()) item.found = atOnce[at];
    const again = await readEach(reader, keysOf(stable));
    for (const [at, item] of stable.entries()) {
      item.isStable = again[at]?.revision === item.found?.revision;
      item.found = again[at];
    }
    if (stable.every(({ isStable }) => isStable)) return items.map(({ found }) => found);
    const bytes = items.reduce((sum, { found }) => sum + (found?.value.length ?? 0), 0);
    if (keys.length <= maxTransactionSteps && bytes <= maxSmallBytes) return readAtomically(reader, keys);
    checkDeadline();
  }
}

async function readEach(reader: TogetherReader, keys: readonly Key[]): Promise<Found[]> {
  const outcomes = keys.length === 0 ? [] : await reader.getMany(keys);
  return outcomes.map((outcome) => {
    if (!outcome.ok) throw outcome.error;
    return outcome.result;
  });
}

async function readAtomically(reader: TogetherReader, keys: readonly Key[]): Promise<Found[]> {
  if (keys.length < 2) return readEach(reader, keys);
  if (keys.length > maxTransactionSteps) {
    const found = `${keys.length} keys are missing or changing, but getTogether allows at most ${maxTransactionSteps} such keys`;
    throw new RingraftError('TOO_LARGE', `${found}; read fewer keys, or use getMany or a snapshot scan`);
  }
  const { results } = await reader.transact({ do: keys.map((key) => ({ op: 'get', key })) });
  return results.map(foundIn);
}

function foundIn({ value, revision = 0, expiresAtMs }: TransactionOutcome): Found {
  if (value === undefined) return undefined;
  const found = { value, revision, consistency: 'linearizable', maybeStale: false } as const;
  return expiresAtMs === undefined ? found : { ...found, expiresAtMs };
}
