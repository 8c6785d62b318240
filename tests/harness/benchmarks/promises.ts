/** Groups the results by guarantee: first the systems with equal guarantees, then the weaker ones, labelled as such. */
import type { PeerName } from './peer.js';
import type { WorkloadResult } from './results.js';

export type Part = {
  readonly title: string;
  readonly words: string;
  readonly workloads: readonly WorkloadResult[];
};

/** Whether the system acknowledges a write before it is synced, or has no consistent reads at all. */
export const isWeaker = (name: string): boolean => name === 'jetstream' || name === 'bare';
export const readsAnywhere = ({ family }: WorkloadResult): boolean => family === 'stale-get';

export const withOnly = (workload: WorkloadResult, isKept: (name: string) => boolean): WorkloadResult => ({
  ...workload,
  results: Object.fromEntries(Object.entries(workload.results).filter(([name]) => isKept(name))),
});

/**
 * Splits the results into a part with equal guarantees and one with weaker guarantees, and omits an empty part. The
 * systems in `again` also appear in the weaker part, so that a chart can show them side by side.
 */
export function partsOf(workloads: readonly WorkloadResult[], again: readonly PeerName[] = []): readonly Part[] {
  const equal = workloads.filter((one) => !readsAnywhere(one)).map((one) => withOnly(one, (name) => !isWeaker(name)));
  const isShownAgain = (name: string): boolean => (again as readonly string[]).includes(name);
  const weaker = workloads
    .filter((one) => readsAnywhere(one) || Object.keys(one.results).some(isWeaker))
    .map((one) => (readsAnywhere(one) ? one : withOnly(one, (name) => isWeaker(name) || isShownAgain(name))));
  const parts = [
    {
      title: 'Equal promises',
      words:
        'Three replicas, every write synced to disk on a majority before it is acknowledged, and the strongest reads that each system has.',
      workloads: equal,
    },
    {
      title: 'Weaker promises',
      words:
        'JetStream as shipped acknowledges a write before it is on disk, and reads from any replica, which may be stale. In all systems, `stale-get` may be stale too.' +
        (weaker.some(({ results }) => results.bare !== undefined)
          ? ' The bare programs are no store: their gets look nothing up.'
          : ''),
      workloads: weaker,
    },
  ];
  return parts
    .map((part) => ({ ...part, workloads: part.workloads.filter(({ results }) => Object.keys(results).length > 0) }))
    .filter((part) => part.workloads.length > 0);
}
