/** Replacements for spreading a list into `Math.max`, `Math.min` or `push`, which overflows the stack at about 100,000 items. */

/** Returns the maximum of `numbers` and `least`. */
export function highest(numbers: Iterable<number>, least = Number.NEGATIVE_INFINITY): number {
  let found = least;
  for (const number of numbers) found = Math.max(found, number);
  return found;
}

/** Returns the minimum of `numbers` and `most`. */
export function lowest(numbers: Iterable<number>, most = Number.POSITIVE_INFINITY): number {
  let found = most;
  for (const number of numbers) found = Math.min(found, number);
  return found;
}

export function append<Item>(list: Item[], items: Iterable<Item>): void {
  for (const item of items) list.push(item);
}
