/**
 * Checks the final value of a key in a leaderless bucket, using only the clients' history. Nothing may be in flight,
 * and all replicas must be equal.
 *
 * 1. `invoked` and `completed` come from one clock. `completed` is `Infinity` if the outcome is unknown: such a write
 *    may take effect at any later time, or never. Writes that definitely did not happen are omitted.
 * 2. Each value is written by one call only, so a value identifies its write.
 * 3. Only definite violations are reported. A result that some possible execution explains is accepted.
 */

export type LeaderlessWriteRecord = {
  readonly invoked: number;
  readonly completed: number;
  /** The write may have been sent more than once, so it may be applied again at any time. */
  readonly mayRepeat: boolean;
  /** The value that the write stores, or null if it only removes values. */
  readonly value: string | null;
  /** The values in the write's causal context. The write replaces them. */
  readonly seenValues: readonly string[];
  /** Further values that the write replaces if its coordinator knew of them. */
  readonly mayReplace: 'everything' | readonly string[];
};

export type LeaderlessViolation<Write> = {
  readonly kind: 'lost' | 'back' | 'never written' | 'older' | 'miscounted';
  readonly value: string | null;
  /** The writes that demonstrate the violation. */
  readonly writes: readonly Write[];
};

const isAnswered = ({ completed }: LeaderlessWriteRecord): boolean => completed !== Number.POSITIVE_INFINITY;

const hadSeen = ({ seenValues }: LeaderlessWriteRecord, value: string): boolean => seenValues.includes(value);

const mayHaveReplaced = (write: LeaderlessWriteRecord, value: string): boolean =>
  hadSeen(write, value) || write.mayReplace === 'everything' || write.mayReplace.includes(value);

/** Checks siblings, or the members of a set. */
export function checkSiblings<Write extends LeaderlessWriteRecord>(
  writes: readonly Write[],
  finalValues: readonly string[],
): readonly LeaderlessViolation<Write>[] {
  const violations: LeaderlessViolation<Write>[] = [];
  for (const value of finalValues) {
    const writers = writes.filter((write) => write.value === value);
    const [writer] = writers;
    if (writer === undefined) violations.push({ kind: 'never written', value, writes: [] });
    // If several writes stored the value, it is not known which one was seen.
    if (writer === undefined || writers.length > 1 || writer.mayRepeat) continue;
    const replacer = writes.find((write) => isAnswered(write) && hadSeen(write, value));
    if (replacer !== undefined) violations.push({ kind: 'back', value, writes: [writer, replacer] });
  }
  for (const write of writes) {
    const { value, invoked } = write;
    if (value === null || !isAnswered(write) || finalValues.includes(value)) continue;
    const isReplaced = writes.some(
      (other) => other !== write && mayHaveReplaced(other, value) && (other.completed >= invoked || other.mayRepeat),
    );
    if (!isReplaced) violations.push({ kind: 'lost', value, writes: [write] });
  }
  return violations;
}

/**
 * Checks a last-write-wins key. `found` is null if the key is absent. `maxSkew` is the maximum clock skew between nodes. A
 * write that has seen another write is newer regardless of the clocks.
 */
export function checkLastWriteWins<Write extends LeaderlessWriteRecord>(
  writes: readonly Write[],
  finalValue: string | null,
  maxSkew: number,
): readonly LeaderlessViolation<Write>[] {
  const candidates = writes.filter(({ value }) => value === finalValue);
  const acknowledged = writes.filter(isAnswered);
  if (candidates.length === 0) {
    if (finalValue !== null) return [{ kind: 'never written', value: finalValue, writes: [] }];
    return acknowledged.length === 0 ? [] : [{ kind: 'lost', value: null, writes: acknowledged.slice(-1) }];
  }
  const isNewer = (write: Write, other: Write): boolean =>
    write.invoked > other.completed + maxSkew || (other.value !== null && hadSeen(write, other.value));
  const newerThan = (candidate: Write): Write | undefined =>
    candidate.mayRepeat ? undefined : acknowledged.find((write) => write !== candidate && isNewer(write, candidate));
  const newerWrites = candidates.map(newerThan);
  if (newerWrites.some((write) => write === undefined)) return [];
  return [{ kind: 'older', value: finalValue, writes: [candidates.at(-1) as Write, newerWrites.at(-1) as Write] }];
}

export type CounterIncrement = { readonly by: number; readonly isAcknowledged: boolean };

/**
 * The minimum and maximum value of a counter: the sum of all acknowledged increments plus any subset of the unknown
 * ones.
 */
export function counterBounds(increments: readonly CounterIncrement[]): { readonly min: number; readonly max: number } {
  let [min, max] = [0, 0];
  for (const { by, isAcknowledged } of increments) {
    if (isAcknowledged || by < 0) min += by;
    if (isAcknowledged || by > 0) max += by;
  }
  return { min, max };
}
