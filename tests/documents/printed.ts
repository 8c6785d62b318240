/** Checks that a program printed what a page shows. Figures differ from run to run, so any number matches any other. */

const numberPattern = String.raw`\d+(?:[.,:]\d+)*`;
const unitPattern = String.raw`(?: ?(?:µs|ms|min|[smhd]|[kKMG]i?B|B)(?![\p{L}\p{N}]))?`;
const quantityPattern = new RegExp(numberPattern + unitPattern, 'gu');

/** The second unit of a time, as in `1 m 30 s`. */
const smallerUnit = /(?<=\d [dhm]) \d+ [hms]\b/g;

/** The suffix in the name of a backup that was made in the same second as the one before. */
const backupSuffix = /(?<=T\d\d-\d\d-\d\dZ)-\d+/g;

/** A line without what may differ: numbers with their units, and the width of columns. */
const normalizeLine = (line: string): string =>
  line.trim().replace(smallerUnit, '').replace(/\s+/g, ' ').replace(backupSuffix, '').replace(quantityPattern, '0');

export const isSameLine = (expected: string, printed: string): boolean =>
  normalizeLine(expected) === normalizeLine(printed);

export const linesOf = (text: string): readonly string[] => text.trimEnd().split('\n');

/**
 * Progress lines that appear only if a command takes long, as on a slow machine: `backup` from `backup create`, and `waiting` from
 * `up` and `node ready --wait`. Other commands always report their progress, so a page shows it or has `...` in its place.
 */
const lateProgressPattern = /^(backup|waiting)( {2}|$)/;

/** `...` stands for any lines, or none. */
export const isSameText = (expected: readonly string[], printed: readonly string[]): boolean =>
  matches(expected, printed) ||
  matches(
    expected,
    printed.filter((line) => !lateProgressPattern.test(line)),
  );

function matches(expected: readonly string[], printed: readonly string[]): boolean {
  // For each place of `printed`: whether the lines of `expected` so far can end there.
  let canEndAt = [true, ...printed.map(() => false)];
  for (const line of expected) {
    let hasEarlierEnd = false;
    canEndAt = canEndAt.map((isEnd, at) => {
      if (line.trim() !== '...') return at > 0 && canEndAt[at - 1] === true && isSameLine(line, printed[at - 1] ?? '');
      hasEarlierEnd ||= isEnd;
      return hasEarlierEnd;
    });
  }
  return canEndAt.at(-1) === true;
}
