/** "Did you mean" suggestions for mistyped names. */

/** The edit distance between two words. Swapping two adjacent letters counts as one edit. */
function distance(a: string, b: string): number {
  let before: readonly number[] = [];
  let previous: readonly number[] = Array.from({ length: b.length + 1 }, (_, at) => at);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const substitution = (previous[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1);
      const isSwapped = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      const swap = isSwapped ? (before[j - 2] as number) + 1 : substitution;
      row.push(Math.min(substitution, swap, (previous[j] as number) + 1, (row[j - 1] as number) + 1));
    }
    before = previous;
    previous = row;
  }
  return previous[b.length] as number;
}

/** The known word closest to `word`, if it is close. */
export function closest(word: string, known: readonly string[]): string | undefined {
  const maxEdits = Math.max(1, Math.floor(word.length / 3));
  // Filter by length first: a name from a file can be megabytes long, and the distance costs the product of both
  // lengths.
  const near = known.filter(({ length }) => Math.abs(length - word.length) <= maxEdits);
  const ranked = near.map((candidate) => ({ candidate, edits: distance(word, candidate) }));
  ranked.sort((a, b) => a.edits - b.edits);
  const best = ranked[0];
  return best !== undefined && best.edits <= maxEdits ? best.candidate : undefined;
}

/** A shorter word is a substring of too many names to give a useful suggestion. */
const minPartLength = 3;
const maxShownNameLength = 80;

/** Guesses the intended name: a close one, or else one that contains `word`, as `ttlMs` contains `ttl`. */
function meant(word: string, known: readonly string[]): string | undefined {
  const lower = word.toLowerCase();
  const isPart = (name: string): boolean => lower.length >= minPartLength && name.toLowerCase().includes(lower);
  return known.find((name) => name.toLowerCase() === lower) ?? closest(word, known) ?? known.find(isPart);
}

/** Whether `word` is probably a mistake for a known name: a misspelling, an abbreviation, or the name with a suffix. */
export function resembles(word: string, known: readonly string[]): boolean {
  const lower = word.toLowerCase();
  const names = known.map((name) => name.toLowerCase());
  const overlaps = (name: string): boolean => name.startsWith(lower) || lower.startsWith(name);
  return closest(lower, names) !== undefined || (lower.length >= minPartLength && names.some(overlaps));
}

/** Truncates and quotes an untrusted name for use in a message. */
const shown = (name: string): string =>
  /^[\w.-]+$/.test(name) && name.length <= maxShownNameLength
    ? name
    : JSON.stringify(name.slice(0, maxShownNameLength));

/** Returns `unknown option ttl; did you mean ttlMs (milliseconds)?`, or lists the known names if none is close. */
export function unknownName(kind: string, name: string, known: readonly string[]): string {
  const guess = meant(name, known);
  const hint = guess === undefined ? `expected one of: ${known.join(', ')}` : `did you mean ${guess}${unitOf(guess)}?`;
  return `unknown ${kind} ${shown(name)}; ${hint}`;
}

const unitOf = (name: string): string => (name.endsWith('Ms') ? ' (milliseconds)' : '');
