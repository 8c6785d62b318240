/** Checks that a program printed what a page shows. Figures differ from run to run, so any number matches any other. */

const number = String.raw`\d+(?:[.,:]\d+)*`;
const unit = String.raw`(?: ?(?:µs|ms|min|[smhd]|[kKMG]i?B|B)(?![\p{L}\p{N}]))?`;
const quantity = new RegExp(number + unit, 'gu');

/** The suffix in the name of a backup that was made in the same second as the one before. */
const backupSuffix = /(?<=T\d\d-\d\d-\d\dZ)-\d+/g;

/** A line without what may differ: numbers with their units, and the width of columns. */
const essence = (line: string): string =>
  line.trim().replace(/\s+/g, ' ').replace(backupSuffix, '').replace(quantity, '0');

export const isSameLine = (said: string, printed: string): boolean => essence(said) === essence(printed);

export const linesOf = (text: string): readonly string[] => text.trimEnd().split('\n');

/**
 * Progress lines that appear only if a command takes long, as on a slow machine: `backup` from `backup create`, and `waiting` from
 * `up` and `node ready --wait`. Other commands always report their progress, so a page shows it or has `...` in its place.
 */
const lateProgress = /^(backup|waiting)( {2}|$)/;

/** `...` stands for any lines, or none. */
export const isSameText = (said: readonly string[], printed: readonly string[]): boolean =>
  matches(said, printed) ||
  matches(
    said,
    printed.filter((line) => !lateProgress.test(line)),
  );

function matches(said: readonly string[], printed: readonly string[]): boolean {
  // For each place of `printed`: whether the lines of `said` so far can end there.
  let ends = [true, ...printed.map(() => false)];
  for (const line of said) {
    let isAny = false;
    ends = ends.map((isEnd, at) => {
      if (line.trim() !== '...') return at > 0 && ends[at - 1] === true && isSameLine(line, printed[at - 1] ?? '');
      isAny ||= isEnd;
      return isAny;
    });
  }
  return ends.at(-1) === true;
}
