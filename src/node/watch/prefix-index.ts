/**
 * An index of watches by key or prefix. Finding the watches of a key takes one lookup per distinct prefix length,
 * however many watches there are.
 */
import type { WildcardFilter } from '../../protocol/wire/index.js';

export type KeySelection = {
  /** The prefix of the watched keys or, with `isExact`, the one key. */
  readonly prefix: Buffer;
  readonly isExact: boolean;
  /** Of the keys with the prefix, only those that match are watched. The index itself ignores it. */
  readonly filter?: WildcardFilter | undefined;
};

/** A selection nearly always has a single watch, and a Set for each would dominate the memory per watcher. */
type OneOrMany<Watch> = Watch | Set<Watch>;
type WatchesByKey<Watch> = Map<string, OneOrMany<Watch>>;

const noWatches: readonly never[] = [];

function toIterable<Watch>(watches: OneOrMany<Watch> | undefined): Iterable<Watch> {
  if (watches === undefined) return noWatches;
  return watches instanceof Set ? watches : [watches];
}

export class PrefixIndex<Watch> {
  private readonly watchesByExactKey: WatchesByKey<Watch> = new Map();
  /** Keyed by the length of the prefix. */
  private readonly watchesByPrefixLength = new Map<number, WatchesByKey<Watch>>();
  private readonly watchSet = new Set<Watch>();

  get all(): ReadonlySet<Watch> {
    return this.watchSet;
  }

  private getOrCreateWatchMap({ prefix, isExact }: KeySelection): WatchesByKey<Watch> {
    if (isExact) return this.watchesByExactKey;
    return this.watchesByPrefixLength.getOrInsertComputed(prefix.length, () => new Map());
  }

  /** The watches with exactly this prefix or key. */
  watchesWithSelection(selection: KeySelection): Iterable<Watch> {
    const { prefix, isExact } = selection;
    const map = isExact ? this.watchesByExactKey : this.watchesByPrefixLength.get(prefix.length);
    return toIterable(map?.get(prefix.toString('latin1')));
  }

  add(selection: KeySelection, watch: Watch): void {
    this.watchSet.add(watch);
    const map = this.getOrCreateWatchMap(selection);
    const keyText = selection.prefix.toString('latin1');
    const existing = map.get(keyText);
    if (existing === undefined) map.set(keyText, watch);
    else if (existing instanceof Set) existing.add(watch);
    else if (existing !== watch) map.set(keyText, new Set([existing, watch]));
  }

  remove(selection: KeySelection, watch: Watch): void {
    this.watchSet.delete(watch);
    const map = this.getOrCreateWatchMap(selection);
    const keyText = selection.prefix.toString('latin1');
    const existing = map.get(keyText);
    if (existing instanceof Set) existing.delete(watch);
    if (existing === watch || (existing instanceof Set && existing.size === 0)) map.delete(keyText);
    if (map.size === 0 && !selection.isExact) this.watchesByPrefixLength.delete(selection.prefix.length);
  }

  watchesMatching(key: Buffer): readonly Watch[] {
    if (this.watchSet.size === 0) return noWatches;
    const keyText = key.toString('latin1');
    const matches = [...toIterable(this.watchesByExactKey.get(keyText))];
    for (const [length, watches] of this.watchesByPrefixLength) {
      if (length > keyText.length) continue;
      for (const watch of toIterable(watches.get(keyText.slice(0, length)))) matches.push(watch);
    }
    return matches;
  }
}

/**
 * Hot path: it runs for every recent change of every watcher. The backward loop is faster than `Buffer.compare`, since
 * keys mostly differ at the end.
 */
export function isSelected({ prefix, isExact, filter }: KeySelection, key: Buffer): boolean {
  if (isExact ? key.length !== prefix.length : key.length < prefix.length) return false;
  for (let index = prefix.length - 1; index >= 0; index--) if (key[index] !== prefix[index]) return false;
  return filter === undefined || filter.matches(key);
}
