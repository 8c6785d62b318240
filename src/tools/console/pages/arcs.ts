/** Builds SVG paths for segments of a ring. Pure. */
const pointAt = (radius: number, turn: number): string => {
  const angle = 2 * Math.PI * (turn - 0.25);
  return `${(radius * Math.cos(angle)).toFixed(2)} ${(radius * Math.sin(angle)).toFixed(2)}`;
};

/**
 * `start` and `end` are fractions of a full circle, clockwise from the top. A segment over half a circle is drawn in
 * two parts, because SVG omits an arc that ends where it starts.
 */
export function arcPath(inner: number, outer: number, start: number, end: number): string {
  if (end - start > 0.5) {
    const middle = (start + end) / 2;
    return `${arcPath(inner, outer, start, middle)} ${arcPath(inner, outer, middle, end)}`;
  }
  return [
    `M${pointAt(outer, start)} A${outer} ${outer} 0 0 1 ${pointAt(outer, end)}`,
    `L${pointAt(inner, end)} A${inner} ${inner} 0 0 0 ${pointAt(inner, start)}Z`,
  ].join(' ');
}
