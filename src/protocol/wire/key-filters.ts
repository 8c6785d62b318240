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

/** The only pattern of this shape that matches the key, if there is one. A shape has '' for each token that is no wildcard. */
function maskedBy(shape: readonly string[], tokens: readonly string[]): string | undefined {
  const fits = shape.at(-1) === '>' ? tokens.length >= shape.length : tokens.length === shape.length;
  return fits ? shape.map((wildcard, at) => wildcard || tokens[at]).join('.') : undefined;
}

/** Patterns with their wildcards in the same places share one look-up, so a key costs the same for one as for a thousand. */
function matcherOf(patterns: readonly (readonly string[])[]): KeyFilter['matches'] {
  const shapes = new Map<string, readonly string[]>();
  const texts = new Set<string>();
  for (const pattern of patterns) {
    const shape = pattern.map((token) => (token === '*' || token === '>' ? token : ''));
    if (shape.some(Boolean)) shapes.set(shape.join('.'), shape);
    texts.add(pattern.join('.'));
  }
  if (texts.has('>')) return () => true;
  return (key) => {
    if (texts.has(key)) return true;
    const tokens = shapes.size === 0 ? [] : key.split('.');
    for (const shape of shapes.values()) {
      const masked = maskedBy(shape, tokens);
      if (masked !== undefined && texts.has(masked)) return true;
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
  return {
    prefix: isOneKey ? tokens.join('.') : behind.map((token) => `${token}.`).join(''),
    patterns: all,
    isOneKey,
    isEverything: all.includes('>'),
    matches: matcherOf(patterns),
  };
}
