/**
 * Operations on lists. Spreading a list into `Math.max`, `Math.min` or `push` overflows the stack at about 100,000 items,
 * so use `highest`, `lowest` and `append` instead.
 */

/** Returns the maximum of `numbers` and `floor`. */
export function highest(numbers: Iterable<number>, floor = Number.NEGATIVE_INFINITY): number {
  let max = floor;
  for (const number of numbers) max = Math.max(max, number);
  return max;
}

/** Returns the minimum of `numbers` and `ceiling`. */
export function lowest(numbers: Iterable<number>, ceiling = Number.POSITIVE_INFINITY): number {
  let min = ceiling;
  for (const number of numbers) min = Math.min(min, number);
  return min;
}

export function append<Item>(list: Item[], items: Iterable<Item>): void {
  for (const item of items) list.push(item);
}

/**
 * Like `push`, but replaces an empty list, so the caller must keep the result. For the hot path, where most lists get
 * one item: V8 reserves 17 slots on the first `push`.
 */
export function pushOrCreate<Item>(list: Item[], item: Item): Item[] {
  if (list.length === 0) return [item];
  list.push(item);
  return list;
}

/** Returns the list without its first items. As with `pushOrCreate`, that may be a new list, so the caller must keep it. */
export function withoutFirst<Item>(list: Item[], count: number): Item[] {
  if (count >= list.length) return [];
  list.splice(0, count);
  return list;
}

/** The items before the first one that does not match. */
export function takeWhile<Item>(items: readonly Item[], matches: (item: Item) => boolean): readonly Item[] {
  const end = items.findIndex((item) => !matches(item));
  return end < 0 ? items : items.slice(0, end);
}

/**
 * Binary search: returns the index of the first element for which `isBelow` is false. All elements for which it is true
 * must come first.
 */
export function lowerBound<Element>(sorted: readonly Element[], isBelow: (element: Element) => boolean): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBelow(sorted[middle] as Element)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Concatenates two lists, without a copy if one is empty. For the hot path, where a spread would reserve 17 more slots. */
export function concatLists<First, Second = First>(
  first: readonly First[],
  second: readonly Second[],
): readonly (First | Second)[] {
  if (second.length === 0) return first;
  if (first.length === 0) return second;
  const items = new Array<First | Second>(first.length + second.length);
  for (let i = 0; i < first.length; i++) items[i] = first[i] as First;
  for (let i = 0; i < second.length; i++) items[first.length + i] = second[i] as Second;
  return items;
}

/** Like `flatMap`, which is slow, but without a copy for a single item. */
export const flatMapLists = <Item, Result>(
  items: readonly Item[],
  listOf: (item: Item) => readonly Result[],
): readonly Result[] => (items.length === 1 ? listOf(items[0] as Item) : items.flatMap(listOf));

/** Up to this length, comparing all pairs of a list is faster than building a `Map`. */
const maxPairwiseItems = 8;

/**
 * Keeps the last of each group of equal items, at the position of the first. `isSame` must hold exactly for the items
 * with the same `idOf`.
 */
export function distinctItems<Item>(
  items: readonly Item[],
  isSame: (left: Item, right: Item) => boolean,
  idOf: (item: Item) => string,
): readonly Item[] {
  if (items.length > maxPairwiseItems) return [...new Map(items.map((item) => [idOf(item), item])).values()];
  const distinct = items.slice();
  let count = 0;
  for (const item of items) {
    let index = 0;
    while (index < count && !isSame(distinct[index] as Item, item)) index++;
    distinct[index] = item;
    if (index === count) count++;
  }
  return count === items.length ? items : distinct.slice(0, count);
}
