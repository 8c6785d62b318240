import { isDeepStrictEqual } from 'node:util';
import type { ExecutionContext } from 'ava';

/**
 * `t.deepEqual` for values that hold large buffers. ava lists every index of a buffer as a string, so it is only asked
 * to describe a difference. Unlike ava, this ignores the order within maps and sets.
 */
export function assertSameBytes(t: ExecutionContext, actual: unknown, expected: unknown): void {
  if (isDeepStrictEqual(actual, expected)) t.pass();
  else t.deepEqual(actual, expected);
}
