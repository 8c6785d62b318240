/** Numbers as a row of bars: the highest is full, nothing is a gap, whatever is more than nothing can be seen. */
import { highest } from '../../../base/index.js';

const bars = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

export function sparkline(values: readonly number[]): string {
  const most = highest(values, 0);
  return values
    .map((value) => (value <= 0 ? ' ' : (bars[Math.max(0, Math.ceil((value / most) * bars.length) - 1)] ?? '')))
    .join('');
}
