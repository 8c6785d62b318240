/**
 * The layout of a chart: which workloads share a panel, and where the panels go (two per row, under a title for equal
 * or for weaker guarantees).
 */
import { partsOf } from './promises.js';
import type { WorkloadResult } from './results.js';

export const pictureWidth = 960;
export const panelHeight = 210;
const panelStep = 305;
const columnStep = pictureWidth / 2;
const partHeadHeight = 50;
const top = 80;

type Panel = {
  readonly title: string;
  readonly workloads: readonly WorkloadResult[];
  readonly nameOf: (name: string) => string;
};

export type PlacedPanel = Panel & { readonly left: number; readonly top: number };
export type PartHead = { readonly title: string; readonly top: number };
export type Layout = {
  readonly panels: readonly PlacedPanel[];
  readonly heads: readonly PartHead[];
  readonly height: number;
};

const behindAt = (name: string): string => name.replace(/^[^@]*@/, '');
const kinds: readonly { readonly title: string; readonly holds: RegExp; readonly nameOf: (name: string) => string }[] =
  [
    { title: 'put, 256 B, by operations in flight', holds: /^put@\d+$/, nameOf: behindAt },
    { title: 'get, 256 B, by operations in flight', holds: /^get@\d+$/, nameOf: behindAt },
    { title: 'get from any replica, 256 B, by operations in flight', holds: /^stale-get@\d+$/, nameOf: behindAt },
    { title: 'by size of values', holds: /^[a-z-]+@\d+\/\w+$/, nameOf: (name) => name.replace('/', '\n') },
    { title: 'batches of 100 keys', holds: /^batch-/, nameOf: (name) => name.replace('@', '\n') },
    { title: 'YCSB, records of 1 kB', holds: /^ycsb-/, nameOf: (name) => name.replace('@', '\n') },
    { title: 'put, until watchers have heard of it', holds: /watch@/, nameOf: (name) => name.replace('/', '\n') },
    {
      title: 'Ringraft by number of shards',
      holds: /^shards-/,
      nameOf: (name) => name.replace('shards-', '').replace('/', '\n'),
    },
    {
      title: 'loading many keys of 256 B, and reading them',
      holds: /^keys\//,
      nameOf: (name) => name.replace('keys/', ''),
    },
  ];

const panelsOf = (workloads: readonly WorkloadResult[]): readonly Panel[] =>
  kinds
    .map(({ holds, ...panel }) => ({ ...panel, workloads: workloads.filter(({ workload }) => holds.test(workload)) }))
    .filter((panel) => panel.workloads.length > 0);

export function layoutOf(workloads: readonly WorkloadResult[]): Layout {
  const heads: PartHead[] = [];
  const panels: PlacedPanel[] = [];
  let height = top;
  for (const part of partsOf(workloads, ['plain', 'ringraft'])) {
    heads.push({ title: part.title, top: height });
    const own = panelsOf(part.workloads);
    const firstTop = height + partHeadHeight;
    for (const [at, panel] of own.entries()) {
      panels.push({ ...panel, left: (at % 2) * columnStep, top: firstTop + Math.floor(at / 2) * panelStep });
    }
    height = firstTop + Math.ceil(own.length / 2) * panelStep;
  }
  return { panels, heads, height };
}
