/** Compares lines of output. A pattern stands for a line whose wording another test owns. */
import type { ExecutionContext } from '#ava';

export function assertLines(
  t: ExecutionContext,
  lines: readonly string[] | undefined,
  expected: readonly (string | RegExp)[],
): void {
  const matched = lines?.map((line, at) => {
    const pattern = expected[at];
    return pattern instanceof RegExp && pattern.test(line) ? pattern : line;
  });
  t.deepEqual(matched, expected);
}
