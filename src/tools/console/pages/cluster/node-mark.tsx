/** Identifies each node in graphics by a colour, plus a pattern from the ninth node on. */
const colorCount = 8;
const patternCount = 4;

const colorOf = (nodeIndex: number): string => `var(--node-${nodeIndex % colorCount})`;

/** Pattern 0 is a solid fill. */
const patternOf = (nodeIndex: number): number => Math.floor(nodeIndex / colorCount) % patternCount;

export const Swatch = ({ nodeIndex }: { readonly nodeIndex: number }) => (
  <span class={`swatch pattern-${patternOf(nodeIndex)}`} style={{ backgroundColor: colorOf(nodeIndex) }} />
);

/** The SVG pattern definitions that `NodeColoredPath` refers to. */
export const NodePatternDefs = () => (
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

export function NodeColoredPath({ nodeIndex, d }: { readonly nodeIndex: number; readonly d: string }) {
  const pattern = patternOf(nodeIndex);
  return (
    <>
      <path d={d} style={{ fill: colorOf(nodeIndex) }} />
      {pattern === 0 ? null : <path d={d} fill={`url(#pattern-${pattern})`} />}
    </>
  );
}
