/** "Did you mean" suggestions for mistyped names. */

/** The edit distance between two words. Swapping two adjacent letters counts as one edit. */
function editDistance(a: string, b: string): number {
  let rowBeforePrevious: readonly number[] = [];
  let previousRow: readonly number[] = Array.from({ length: b.length + 1 }, (_, index) => index);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const substitutionCost = (previousRow[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1);
      const isSwapped = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      const swapCost = isSwapped ? (rowBeforePrevious[j - 2] as number) + 1 : substitutionCost;
      row.push(Math.min(substitutionCost, swapCost, (previousRow[j] as number) + 1, (row[j - 1] as number) + 1));
    }
    rowBeforePrevious = previousRow;
    previousRow = row;
  }
  return previousRow[b.length] as number;
}

/** The known word closest to `word`, if it is close. */
export function closestName(word: string, knownNames: readonly string[]): string | undefined {
  const maxEdits = Math.max(1, Math.floor(word.length / 3));
  // Filter by length first: a name from a file can be megabytes long, and the distance costs the product of both
  // lengths.
  const candidates = knownNames.filter(({ length }) => Math.abs(length - word.length) <= maxEdits);
  const rankedCandidates = candidates.map((candidate) => ({ candidate, edits: editDistance(word, candidate) }));
  rankedCandidates.sort((a, b) => a.edits - b.edits);
  const bestMatch = rankedCandidates[0];
  return bestMatch !== undefined && bestMatch.edits <= maxEdits ? bestMatch.candidate : undefined;
}

/** A shorter word is a substring of too many names to give a useful suggestion. */
const minSubstringLength = 3;
const maxQuotedNameLength = 80;

/** Guesses the intended name: a close one, or else one that contains `word`, as `ttlMs` contains `ttl`. */
function guessIntendedName(word: string, knownNames: readonly string[]): string | undefined {
  const lowerCaseWord = word.toLowerCase();
  const containsWord = (name: string): boolean =>
    lowerCaseWord.length >= minSubstringLength && name.toLowerCase().includes(lowerCaseWord);
  return (
    knownNames.find((name) => name.toLowerCase() === lowerCaseWord) ??
    closestName(word, knownNames) ??
    knownNames.find(containsWord)
  );
}

/** Truncates and quotes an untrusted name for use in a message. */
const quoteName = (name: string): string =>
  /^[\w.-]+$/.test(name) && name.length <= maxQuotedNameLength
    ? name
    : JSON.stringify(name.slice(0, maxQuotedNameLength));

/** Returns `unknown option ttl; did you mean ttlMs (milliseconds)?`, or lists the known names if none is close. */
export function unknownNameMessage(kind: string, name: string, knownNames: readonly string[]): string {
  const suggestion = guessIntendedName(name, knownNames);
  const hint =
    suggestion === undefined
      ? `expected one of: ${knownNames.join(', ')}`
      : `did you mean ${suggestion}${unitHint(suggestion)}?`;
  return `unknown ${kind} ${quoteName(name)}; ${hint}`;
}

const unitHint = (name: string): string => (name.endsWith('Ms') ? ' (milliseconds)' : '');
