/**
 * The layout of a chart: which workloads share a panel, and where the panels go (two per row, under a title for equal
 * or for weaker guarantees).
 */
import { groupByGuarantee } from './guarantees.js';
import type { WorkloadResult } from './results.js';

export const chartWidth = 960;
export const panelHeight = 210;
const panelStep = 305;
const columnStep = chartWidth / 2;
const headingHeight = 50;
const top = 80;

type Panel = {
  readonly title: string;
  readonly workloads: readonly WorkloadResult[];
  readonly labelOf: (name: string) => string;
};

export type PlacedPanel = Panel & { readonly left: number; readonly top: number };
type SectionHeading = { readonly title: string; readonly top: number };
export type ChartLayout = {
  readonly panels: readonly PlacedPanel[];
  readonly headings: readonly SectionHeading[];
  readonly height: number;
};

const afterAtSign = (name: string): string => name.replace(/^[^@]*@/, '');
const panelKinds: readonly {
  readonly title: string;
  readonly pattern: RegExp;
  readonly labelOf: (name: string) => string;
}[] = [
  { title: 'put, 256 B, by operations in flight', pattern: /^put@\d+$/, labelOf: afterAtSign },
  { title: 'get, 256 B, by operations in flight', pattern: /^get@\d+$/, labelOf: afterAtSign },
  { title: 'get from any replica, 256 B, by operations in flight', pattern: /^stale-get@\d+$/, labelOf: afterAtSign },
  { title: 'by size of values', pattern: /^[a-z-]+@\d+\/\w+$/, labelOf: (name) => name.replace('/', '\n') },
  { title: 'batches of 100 keys', pattern: /^batch-/, labelOf: (name) => name.replace('@', '\n') },
  { title: 'YCSB, records of 1 kB', pattern: /^ycsb-/, labelOf: (name) => name.replace('@', '\n') },
  { title: 'put, until watchers have heard of it', pattern: /watch@/, labelOf: (name) => name.replace('/', '\n') },
  {
    title: 'Ringraft by number of shards',
    pattern: /^shards-/,
    labelOf: (name) => name.replace('shards-', '').replace('/', '\n'),
  },
  {
    title: 'loading many keys of 256 B, and reading them',
    pattern: /^keys\//,
    labelOf: (name) => name.replace('keys/', ''),
  },
];

const panelsOf = (workloads: readonly WorkloadResult[]): readonly Panel[] =>
  panelKinds
    .map(({ pattern, ...panel }) => ({
      ...panel,
      workloads: workloads.filter(({ workload }) => pattern.test(workload)),
    }))
    .filter((panel) => panel.workloads.length > 0);

export function layoutOf(workloads: readonly WorkloadResult[]): ChartLayout {
  const headings: SectionHeading[] = [];
  const panels: PlacedPanel[] = [];
  let height = top;
  for (const group of groupByGuarantee(workloads, ['plain', 'ringraft'])) {
    headings.push({ title: group.title, top: height });
    const groupPanels = panelsOf(group.workloads);
    const firstTop = height + headingHeight;
    for (const [index, panel] of groupPanels.entries()) {
      panels.push({ ...panel, left: (index % 2) * columnStep, top: firstTop + Math.floor(index / 2) * panelStep });
    }
    height = firstTop + Math.ceil(groupPanels.length / 2) * panelStep;
  }
  return { panels, headings, height };
}
