/** The time range of the charts. */

const minSeconds = 60;
const maxSeconds = 600;

/** The range grows with the samples, so that the first minutes are not squeezed against the right edge. */
export function chartWindow(firstSeconds: number | undefined, nowSeconds: number): [number, number] {
  const sampledSeconds = nowSeconds - (firstSeconds ?? nowSeconds);
  return [nowSeconds - Math.min(maxSeconds, Math.max(minSeconds, sampledSeconds)), nowSeconds];
}
