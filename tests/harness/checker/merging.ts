/**
 * Checks the final value of a key in a leaderless bucket, using only the clients' history. Nothing may be in flight,
 * and all replicas must be equal.
 *
 * 1. `invoked` and `completed` come from one clock. `completed` is `Infinity` if the outcome is unknown: such a write
 *    may take effect at any later time, or never. Writes that definitely did not happen are omitted.
 * 2. Each value is written by one call only, so a value identifies its write.
 * 3. Only definite violations are reported. A result that some possible execution explains is accepted.
 */

export type MergeWrite = {
  readonly invoked: number;
  readonly completed: number;
  /** The write may have been sent more than once, so it may be applied again at any time. */
  readonly mayRepeat: boolean;
  /** The value that the write stores, or null if it only removes values. */
  readonly value: string | null;
  /** The values in the write's causal context. The write replaces them. */
  readonly seen: readonly string[];
  /** Further values that the write replaces if its coordinator knew of them. */
  readonly mayReplace: 'everything' | readonly string[];
};

export type MergeFault<Write> = {
  readonly kind: 'lost' | 'back' | 'never written' | 'older' | 'miscounted';
  readonly value: string | null;
  /** The writes that demonstrate the violation. */
  readonly writes: readonly Write[];
};

const isAnswered = ({ completed }: MergeWrite): boolean => completed !== Number.POSITIVE_INFINITY;

const hadSeen = ({ seen }: MergeWrite, value: string): boolean => seen.includes(value);

const mayHaveReplaced = (write: MergeWrite, value: string): boolean =>
  hadSeen(write, value) || write.mayReplace === 'everything' || write.mayReplace.includes(value);

/** Checks siblings, or the members of a set. */
export function faultsInValues<Write extends MergeWrite>(
  writes: readonly Write[],
  found: readonly string[],
): readonly MergeFault<Write>[] {
  const faults: MergeFault<Write>[] = [];
  for (const value of found) {
    const writers = writes.filter((write) => write.value === value);
    const [only] = writers;
    if (only === undefined) faults.push({ kind: 'never written', value, writes: [] });
    // If several writes stored the value, it is not known which one was seen.
    if (only === undefined || writers.length > 1 || only.mayRepeat) continue;
    const replacer = writes.find((write) => isAnswered(write) && hadSeen(write, value));
    if (replacer !== undefined) faults.push({ kind: 'back', value, writes: [only, replacer] });
  }
  for (const write of writes) {
    const { value, invoked } = write;
    if (value === null || !isAnswered(write) || found.includes(value)) continue;
    const isReplaced = writes.some(
      (other) => other !== write && mayHaveReplaced(other, value) && (other.completed >= invoked || other.mayRepeat),
    );
    if (!isReplaced) faults.push({ kind: 'lost', value, writes: [write] });
  }
  return faults;
}

/**
 * Checks a last-write-wins key. `found` is null if the key is absent. `skew` is the maximum clock skew between nodes. A
 * write that has seen another write is newer regardless of the clocks.
 */
export function faultsInNewest<Write extends MergeWrite>(
  writes: readonly Write[],
  found: string | null,
  skew: number,
): readonly MergeFault<Write>[] {
  const candidates = writes.filter(({ value }) => value === found);
  const acknowledged = writes.filter(isAnswered);
  if (candidates.length === 0) {
    if (found !== null) return [{ kind: 'never written', value: found, writes: [] }];
    return acknowledged.length === 0 ? [] : [{ kind: 'lost', value: null, writes: acknowledged.slice(-1) }];
  }
  const isNewer = (one: Write, other: Write): boolean =>
    one.invoked > other.completed + skew || (other.value !== null && hadSeen(one, other.value));
  const newerThan = (candidate: Write): Write | undefined =>
    candidate.mayRepeat ? undefined : acknowledged.find((write) => write !== candidate && isNewer(write, candidate));
  const newer = candidates.map(newerThan);
  if (newer.some((write) => write === undefined)) return [];
  return [{ kind: 'older', value: found, writes: [candidates.at(-1) as Write, newer.at(-1) as Write] }];
}

export type Increment = { readonly by: number; readonly isAcknowledged: boolean };

/**
 * The minimum and maximum value of a counter: the sum of all acknowledged increments plus any subset of the unknown
 * ones.
 */
export function boundsOfCount(increments: readonly Increment[]): { readonly least: number; readonly most: number } {
  let [least, most] = [0, 0];
  for (const { by, isAcknowledged } of increments) {
    if (isAcknowledged || by < 0) least += by;
    if (isAcknowledged || by > 0) most += by;
  }
  return { least, most };
}
