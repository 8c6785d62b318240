/**
 * What a key of a leaderless bucket must hold once nothing is under way and all copies are equal, told from what its clients did alone.
 *
 * 1. `invoked` and `completed` are stamps of one clock. `completed` is `Infinity` where the outcome is unknown: such a write may take
 *    effect at any later time, or never. What certainly did not happen is not among the writes.
 * 2. A value is written by one call, so that it names its write.
 * 3. A verdict is only what follows for certain: what could have been otherwise is no fault.
 */

export type MergeWrite = {
  readonly invoked: number;
  readonly completed: number;
  /** It was sent more than once: it may be carried out again at any time. */
  readonly mayRepeat: boolean;
  /** What it leaves there; null: it only takes away. */
  readonly value: string | null;
  /** Values that its writer had seen, as the context said that went with it: these it replaces. */
  readonly seen: readonly string[];
  /** Values that it replaces, too, where the node that took it knew of them. */
  readonly mayReplace: 'everything' | readonly string[];
};

export type MergeFault<Write> = {
  readonly kind: 'lost' | 'back' | 'never written' | 'older' | 'miscounted';
  readonly value: string | null;
  /** Those that show it. */
  readonly writes: readonly Write[];
};

const isAnswered = ({ completed }: MergeWrite): boolean => completed !== Number.POSITIVE_INFINITY;

const hadSeen = ({ seen }: MergeWrite, value: string): boolean => seen.includes(value);

const mayHaveReplaced = (write: MergeWrite, value: string): boolean =>
  hadSeen(write, value) || write.mayReplace === 'everything' || write.mayReplace.includes(value);

/** Values side by side, or the members of a set. */
export function faultsInValues<Write extends MergeWrite>(
  writes: readonly Write[],
  found: readonly string[],
): readonly MergeFault<Write>[] {
  const faults: MergeFault<Write>[] = [];
  for (const value of found) {
    const writers = writes.filter((write) => write.value === value);
    const [only] = writers;
    if (only === undefined) faults.push({ kind: 'never written', value, writes: [] });
    // Of several it is not known which one was seen.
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
 * The newest value; null: the key is not there. `skew`: by how much the clocks of nodes may differ. A write that had seen another one is
 * newer, whatever the clocks say.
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

/** A counter is the sum of what was acknowledged, and of what is unknown any part. `least` and `most` that it may be. */
export function boundsOfCount(increments: readonly Increment[]): { readonly least: number; readonly most: number } {
  let [least, most] = [0, 0];
  for (const { by, isAcknowledged } of increments) {
    if (isAcknowledged || by < 0) least += by;
    if (isAcknowledged || by > 0) most += by;
  }
  return { least, most };
}
