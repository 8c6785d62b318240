/** Assigns overlapping extents to separate lanes. */
export type Extent = { readonly left: number; readonly right: number };

/** Returns each extent's lane, counted from 0. In the given order, each takes the first lane in which it fits. */
export function lanesOf(extents: readonly Extent[], gap: number): readonly number[] {
  const ends: number[] = [];
  return extents.map(({ left, right }) => {
    const free = ends.findIndex((end) => end + gap <= left);
    const lane = free === -1 ? ends.length : free;
    ends[lane] = right;
    return lane;
  });
}
