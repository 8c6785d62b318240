/** Collects violations. It counts all of them, and keeps the first ones to draw. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { HistoryViolation } from '../../../src/tools/checker/index.js';
import type { TimedFault } from './availability.js';
import { renderTimeline, renderViolationPage } from './timeline/index.js';

const maxKept = 50;

export class ViolationCollector {
  count = 0;
  readonly kept: HistoryViolation[] = [];

  constructor(private readonly onViolation: (violation: HistoryViolation) => void) {}

  add(violation: HistoryViolation): void {
    this.count++;
    if (this.kept.length < maxKept) this.kept.push(violation);
    this.onViolation(violation);
  }

  /** Writes an SVG and an HTML page for each violation kept. Returns the paths of the pages, in the same order. */
  writePages(directory: string, faults: readonly TimedFault[]): readonly string[] {
    if (this.kept.length === 0) return [];
    const folder = join(directory, 'violations');
    mkdirSync(folder, { recursive: true });
    return this.kept.map((violation, index) => {
      const name = `${String(index + 1).padStart(2, '0')}-${violation.workload}`;
      const svg = renderTimeline(violation, faults);
      const page = join(folder, `${name}.html`);
      writeFileSync(join(folder, `${name}.svg`), `${svg}\n`);
      writeFileSync(page, renderViolationPage(violation, svg));
      return page;
    });
  }
}
