/** Filters on keys with the wildcards of NATS subjects: `*` matches one token, and `>` all remaining tokens. */

export const hasWildcards = (key: string): boolean => /(?:^|\.)[*>](?:\.|$)/.test(key);

export type KeyFilter = {
  /** The part that a node can search by: the tokens before the first wildcard with a trailing dot, or one whole key. */
  readonly prefix: string;
  readonly patterns: readonly string[];
  readonly isOneKey: boolean;
  readonly isEverything: boolean;
  readonly matches: (key: string) => boolean;
};

type Pattern = readonly string[];

/** Token by token, and a pattern before those that it begins. */
function comparePatterns(one: Pattern, other: Pattern): number {
  const at = one.findIndex((token, at) => token !== other[at]);
  if (at < 0 || at === other.length) return one.length - other.length;
  return (one[at] as string) < (other[at] as string) ? -1 : 1;
}

/**
 * The sorted patterns serve as a trie: those that share their first tokens form a range. So a key costs little more for a
 * thousand patterns than for one. A `>` before the end of a pattern is no wildcard.
 */
function matcherOf(patterns: readonly Pattern[]): KeyFilter['matches'] {
  const sorted = [...patterns].sort(comparePatterns);
  /** The first pattern of the range whose token at `at` is after `token` or, with `orEqual`, equal to it. */
  const boundOf = (from: number, to: number, at: number, token: string, orEqual: boolean): number => {
    let [low, high] = [from, to];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const own = sorted[middle]?.[at];
      if (own !== undefined && (orEqual ? own >= token : own > token)) high = middle;
      else low = middle + 1;
    }
    return low;
  };
  return (key) => {
    const tokens = key.split('.');
    // The patterns of each range match the tokens before `at`.
    const ranges = [{ at: 0, from: 0, to: sorted.length }];
    for (let range = ranges.pop(); range !== undefined; range = ranges.pop()) {
      const { at, from, to } = range;
      const token = tokens[at];
      if (token === undefined) {
        if (sorted[from]?.length === at) return true;
        continue;
      }
      for (const wanted of token === '*' || token === '>' ? ['>', '*'] : ['>', '*', token]) {
        const first = boundOf(from, to, at, wanted, true);
        if (first === to || sorted[first]?.[at] !== wanted) continue;
        if (wanted === '>' && sorted[first]?.length === at + 1) return true;
        if (wanted === '*' || wanted === token)
          ranges.push({ at: at + 1, from: first, to: boundOf(first, to, at, wanted, false) });
      }
    }
    return false;
  };
}

/** Tokens that all patterns begin with, up to the first wildcard. */
function sharedTokens(patterns: readonly (readonly string[])[]): readonly string[] {
  const [first = []] = patterns;
  const end = first.findIndex(
    (token, at) => token === '*' || token === '>' || patterns.some((pattern) => pattern[at] !== token),
  );
  return end < 0 ? first : first.slice(0, end);
}

/** A key matches if it matches one of the filters. They must be valid, and there must be at least one. */
export function filterOfAll(all: readonly string[]): KeyFilter {
  const patterns = all.map((filter) => filter.split('.'));
  const isOneKey = new Set(all).size === 1 && !hasWildcards(all[0] as string);
  const tokens = sharedTokens(patterns);
  // A pattern may consist of only the shared tokens, such as `a` next to `a.b`. The prefix must then be one token
  // shorter.
  const isWhole = patterns.some(({ length }) => length === tokens.length);
  const behind = isOneKey ? tokens : isWhole ? tokens.slice(0, -1) : tokens;
  const isEverything = all.includes('>');
  return {
    prefix: isOneKey ? tokens.join('.') : behind.map((token) => `${token}.`).join(''),
    patterns: all,
    isOneKey,
    isEverything,
    matches: isEverything ? () => true : matcherOf(patterns),
  };
}
