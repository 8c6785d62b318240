/**
 * An index of watches by key or prefix. Finding the watches of a key takes one lookup per distinct prefix length,
 * however many watches there are.
 */
import type { WildcardFilter } from '../../protocol/wire/index.js';

export type Selection = {
  /** The prefix of the watched keys or, with `isExact`, the one key. */
  readonly prefix: Buffer;
  readonly isExact: boolean;
  /** Of the keys with the prefix, only those that match are watched. The index itself ignores it. */
  readonly filter?: WildcardFilter | undefined;
};

/** A selection nearly always has a single watch, and a Set for each would dominate the memory per watcher. */
type Some<Watch> = Watch | Set<Watch>;
type ByName<Watch> = Map<string, Some<Watch>>;

const none: readonly never[] = [];

function allOf<Watch>(some: Some<Watch> | undefined): Iterable<Watch> {
  if (some === undefined) return none;
  return some instanceof Set ? some : [some];
}

export class PrefixIndex<Watch> {
  private readonly exact: ByName<Watch> = new Map();
  /** Keyed by the length of the prefix. */
  private readonly prefixes = new Map<number, ByName<Watch>>();
  private readonly watchSet = new Set<Watch>();

  get all(): ReadonlySet<Watch> {
    return this.watchSet;
  }

  private mapOf({ prefix, isExact }: Selection): ByName<Watch> {
    if (isExact) return this.exact;
    let map = this.prefixes.get(prefix.length);
    if (map === undefined) {
      map = new Map();
      this.prefixes.set(prefix.length, map);
    }
    return map;
  }

  /** The watches with exactly this prefix or key. */
  at(selection: Selection): Iterable<Watch> {
    const { prefix, isExact } = selection;
    const map = isExact ? this.exact : this.prefixes.get(prefix.length);
    return allOf(map?.get(prefix.toString('latin1')));
  }

  add(selection: Selection, watch: Watch): void {
    this.watchSet.add(watch);
    const map = this.mapOf(selection);
    const name = selection.prefix.toString('latin1');
    const others = map.get(name);
    if (others === undefined) map.set(name, watch);
    else if (others instanceof Set) others.add(watch);
    else if (others !== watch) map.set(name, new Set([others, watch]));
  }

  remove(selection: Selection, watch: Watch): void {
    this.watchSet.delete(watch);
    const map = this.mapOf(selection);
    const name = selection.prefix.toString('latin1');
    const others = map.get(name);
    if (others instanceof Set) others.delete(watch);
    if (others === watch || (others instanceof Set && others.size === 0)) map.delete(name);
    if (map.size === 0 && !selection.isExact) this.prefixes.delete(selection.prefix.length);
  }

  *of(key: Buffer): Generator<Watch> {
    if (this.watchSet.size === 0) return;
    const name = key.toString('latin1');
    yield* allOf(this.exact.get(name));
    for (const [length, watches] of this.prefixes) {
      if (length <= name.length) yield* allOf(watches.get(name.slice(0, length)));
    }
  }
}

/**
 * Hot path: it runs for every recent change of every watcher. The backward loop is faster than `Buffer.compare`, since
 * keys mostly differ at the end.
 */
export function isSelected({ prefix, isExact, filter }: Selection, key: Buffer): boolean {
  if (isExact ? key.length !== prefix.length : key.length < prefix.length) return false;
  for (let at = prefix.length - 1; at >= 0; at--) if (key[at] !== prefix[at]) return false;
  return filter === undefined || filter.matches(key);
}
