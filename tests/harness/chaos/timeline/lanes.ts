/** Assigns overlapping extents to separate lanes. */
export type Extent = { readonly left: number; readonly right: number };

/** Returns each extent's lane, counted from 0. In the given order, each takes the first lane in which it fits. */
export function assignLanes(extents: readonly Extent[], gap: number): readonly number[] {
  const laneEnds: number[] = [];
  return extents.map(({ left, right }) => {
    const freeLane = laneEnds.findIndex((end) => end + gap <= left);
    const lane = freeLane === -1 ? laneEnds.length : freeLane;
    laneEnds[lane] = right;
    return lane;
  });
}
