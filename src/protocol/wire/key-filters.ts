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
function comparePatterns(pattern: Pattern, otherPattern: Pattern): number {
  const tokenIndex = pattern.findIndex((token, tokenIndex) => token !== otherPattern[tokenIndex]);
  if (tokenIndex < 0 || tokenIndex === otherPattern.length) return pattern.length - otherPattern.length;
  return (pattern[tokenIndex] as string) < (otherPattern[tokenIndex] as string) ? -1 : 1;
}

/**
 * The sorted patterns serve as a trie: those that share their first tokens form a range. So a key costs little more for a
 * thousand patterns than for one. A `>` before the end of a pattern is no wildcard.
 */
function matcherOf(patterns: readonly Pattern[]): KeyFilter['matches'] {
  const sortedPatterns = [...patterns].sort(comparePatterns);
  /** The first pattern of the range whose token at `at` is after `token` or, with `orEqual`, equal to it. */
  const searchBound = (from: number, to: number, tokenIndex: number, token: string, orEqual: boolean): number => {
    let [low, high] = [from, to];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const patternToken = sortedPatterns[middle]?.[tokenIndex];
      if (patternToken !== undefined && (orEqual ? patternToken >= token : patternToken > token)) high = middle;
      else low = middle + 1;
    }
    return low;
  };
  return (key) => {
    const tokens = key.split('.');
    // The patterns of each range match the tokens before `at`.
    const ranges = [{ at: 0, from: 0, to: sortedPatterns.length }];
    for (let range = ranges.pop(); range !== undefined; range = ranges.pop()) {
      const { at: tokenIndex, from, to } = range;
      const token = tokens[tokenIndex];
      if (token === undefined) {
        if (sortedPatterns[from]?.length === tokenIndex) return true;
        continue;
      }
      for (const candidateToken of token === '*' || token === '>' ? ['>', '*'] : ['>', '*', token]) {
        const firstMatch = searchBound(from, to, tokenIndex, candidateToken, true);
        if (firstMatch === to || sortedPatterns[firstMatch]?.[tokenIndex] !== candidateToken) continue;
        if (candidateToken === '>' && sortedPatterns[firstMatch]?.length === tokenIndex + 1) return true;
        if (candidateToken === '*' || candidateToken === token)
          ranges.push({
            at: tokenIndex + 1,
            from: firstMatch,
            to: searchBound(firstMatch, to, tokenIndex, candidateToken, false),
          });
      }
    }
    return false;
  };
}

/** Tokens that all patterns begin with, up to the first wildcard. */
function sharedTokens(patterns: readonly (readonly string[])[]): readonly string[] {
  const [firstPattern = []] = patterns;
  const end = firstPattern.findIndex(
    (token, tokenIndex) => token === '*' || token === '>' || patterns.some((pattern) => pattern[tokenIndex] !== token),
  );
  return end < 0 ? firstPattern : firstPattern.slice(0, end);
}

/** A key matches if it matches one of the filters. They must be valid, and there must be at least one. */
export function combineFilters(filters: readonly string[]): KeyFilter {
  const patterns = filters.map((filter) => filter.split('.'));
  const isOneKey = new Set(filters).size === 1 && !hasWildcards(filters[0] as string);
  const tokens = sharedTokens(patterns);
  // A pattern may consist of only the shared tokens, such as `a` next to `a.b`. The prefix must then be one token
  // shorter.
  const isPatternAllShared = patterns.some(({ length }) => length === tokens.length);
  const prefixTokens = isOneKey ? tokens : isPatternAllShared ? tokens.slice(0, -1) : tokens;
  const isEverything = filters.includes('>');
  return {
    prefix: isOneKey ? tokens.join('.') : prefixTokens.map((token) => `${token}.`).join(''),
    patterns: filters,
    isOneKey,
    isEverything,
    matches: isEverything ? () => true : matcherOf(patterns),
  };
}
