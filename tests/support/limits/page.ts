/** The rows of the tables of limits in docs/limits.md and tests/support/limits/internal-limits.md. */
import { readFileSync } from 'node:fs';

export type LimitRow = {
  /** The first cell. */
  readonly name: string;
  readonly value: string;
  /** What happens beyond the limit. */
  readonly whenExceeded: string;
  /** Without the prefix `ringraft_`. */
  readonly metrics: readonly string[];
};

export function limitRows(): readonly LimitRow[] {
  return ['docs/limits.md', 'tests/support/limits/internal-limits.md']
    .flatMap((page) => readFileSync(page, 'utf8').split('\n\n'))
    .filter((block) => block.startsWith('| limit |'))
    .flatMap((table) => table.split('\n'))
    .filter((line) => line.startsWith('| ') && !line.startsWith('| limit |'))
    .map((line) => {
      const [name = '', value = '', whenExceeded = '', metrics = ''] = line
        .slice(1, -1)
        .split('|')
        .map((cell) => cell.trim());
      return { name, value, whenExceeded, metrics: [...metrics.matchAll(/`(\w+)`/g)].map(([, metric = '']) => metric) };
    });
}
