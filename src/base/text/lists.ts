/** Formats lists of names for use in a sentence. */

const maxListedNames = 8;

/** Returns `1, 2, 3`. A long list is truncated: `1, 2, 3, ...`. */
export const formatShortList = (names: readonly (string | number)[]): string =>
  `${names.slice(0, maxListedNames).join(', ')}${names.length > maxListedNames ? ', ...' : ''}`;

/** Returns `n1, n2 and n3`. */
export const formatList = (names: readonly string[]): string =>
  names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;
