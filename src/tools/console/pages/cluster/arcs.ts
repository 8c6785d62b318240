/** Builds SVG paths for segments of a ring. Pure. */
const pointAt = (radius: number, fraction: number): string => {
  const angle = 2 * Math.PI * (fraction - 0.25);
  return `${(radius * Math.cos(angle)).toFixed(2)} ${(radius * Math.sin(angle)).toFixed(2)}`;
};

/**
 * `start` and `end` are fractions of a full circle, clockwise from the top. A segment over half a circle is drawn in
 * two parts, because SVG omits an arc that ends where it starts.
 */
export function arcPath(innerRadius: number, outerRadius: number, start: number, end: number): string {
  if (end - start > 0.5) {
    const middle = (start + end) / 2;
    return `${arcPath(innerRadius, outerRadius, start, middle)} ${arcPath(innerRadius, outerRadius, middle, end)}`;
  }
  return [
    `M${pointAt(outerRadius, start)} A${outerRadius} ${outerRadius} 0 0 1 ${pointAt(outerRadius, end)}`,
    `L${pointAt(innerRadius, end)} A${innerRadius} ${innerRadius} 0 0 0 ${pointAt(innerRadius, start)}Z`,
  ].join(' ');
}
