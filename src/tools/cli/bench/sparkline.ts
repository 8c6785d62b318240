/** Draws numbers as a sparkline. The maximum is a full bar, zero is a gap, and any positive value is visible. */
import { highest } from '../../../base/index.js';

const bars = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

export function sparkline(values: readonly number[]): string {
  const maxValue = highest(values, 0);
  return values
    .map((value) => (value <= 0 ? ' ' : (bars[Math.max(0, Math.ceil((value / maxValue) * bars.length) - 1)] ?? '')))
    .join('');
}
