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

function matchesTokens(pattern: readonly string[], key: string): boolean {
  const tokens = key.split('.');
  for (const [at, wanted] of pattern.entries()) {
    if (wanted === '>') return tokens.length > at;
    if (tokens[at] === undefined || (wanted !== '*' && wanted !== tokens[at])) return false;
  }
  return tokens.length === pattern.length;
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
  return {
    prefix: isOneKey ? tokens.join('.') : behind.map((token) => `${token}.`).join(''),
    patterns: all,
    isOneKey,
    isEverything: all.includes('>'),
    matches: (key) => patterns.some((pattern) => matchesTokens(pattern, key)),
  };
}
