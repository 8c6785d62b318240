/** Identifies each node in graphics by a colour, plus a pattern from the ninth node on. */
const colors = 8;
const patterns = 4;

export const colorOf = (place: number): string => `var(--node-${place % colors})`;

/** Pattern 0 is a solid fill. */
const patternOf = (place: number): number => Math.floor(place / colors) % patterns;

export const Swatch = ({ place }: { readonly place: number }) => (
  <span class={`swatch pattern-${patternOf(place)}`} style={{ backgroundColor: colorOf(place) }} />
);

/** The SVG pattern definitions that `MarkedPath` refers to. */
export const Patterns = () => (
  <defs>
    <pattern id="pattern-1" width="5" height="5" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">
      <rect width="2" height="5" />
    </pattern>
    <pattern id="pattern-2" width="5" height="5" patternUnits="userSpaceOnUse">
      <circle cx="2.5" cy="2.5" r="1.4" />
    </pattern>
    <pattern id="pattern-3" width="6" height="6" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">
      <path d="M0 0H6V1.6H1.6V6H0Z" />
    </pattern>
  </defs>
);

export function MarkedPath({ place, d }: { readonly place: number; readonly d: string }) {
  const pattern = patternOf(place);
  return (
    <>
      <path d={d} style={{ fill: colorOf(place) }} />
      {pattern === 0 ? null : <path d={d} fill={`url(#pattern-${pattern})`} />}
    </>
  );
}
