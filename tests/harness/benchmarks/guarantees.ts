/** Groups the results by guarantee: first the systems with equal guarantees, then the weaker ones, labelled as such. */
import type { PeerName } from './peer.js';
import type { WorkloadResult } from './results.js';

export type GuaranteeGroup = {
  readonly title: string;
  readonly description: string;
  readonly workloads: readonly WorkloadResult[];
};

/** Whether the system acknowledges a write before it is synced, or has no consistent reads at all. */
export const hasWeakerGuarantees = (name: string): boolean => name === 'jetstream' || name === 'bare';
export const isStaleRead = ({ family }: WorkloadResult): boolean => family === 'stale-get';

export const filterSystems = (workload: WorkloadResult, isKept: (name: string) => boolean): WorkloadResult => ({
  ...workload,
  results: Object.fromEntries(Object.entries(workload.results).filter(([name]) => isKept(name))),
});

/**
 * Splits the results into a part with equal guarantees and one with weaker guarantees, and omits an empty part. The
 * systems in `repeatedPeers` also appear in the weaker part, so that a chart can show them side by side.
 */
export function groupByGuarantee(
  workloads: readonly WorkloadResult[],
  repeatedPeers: readonly PeerName[] = [],
): readonly GuaranteeGroup[] {
  const equalWorkloads = workloads
    .filter((workload) => !isStaleRead(workload))
    .map((workload) => filterSystems(workload, (name) => !hasWeakerGuarantees(name)));
  const isRepeated = (name: string): boolean => (repeatedPeers as readonly string[]).includes(name);
  const weakerWorkloads = workloads
    .filter((workload) => isStaleRead(workload) || Object.keys(workload.results).some(hasWeakerGuarantees))
    .map((workload) =>
      isStaleRead(workload)
        ? workload
        : filterSystems(workload, (name) => hasWeakerGuarantees(name) || isRepeated(name)),
    );
  const groups = [
    {
      title: 'Equal promises',
      description:
        'Three replicas, every write synced to disk on a majority before it is acknowledged, and the strongest reads that each system has.',
      workloads: equalWorkloads,
    },
    {
      title: 'Weaker promises',
      description:
        'JetStream as shipped acknowledges a write before it is on disk, and reads from any replica, which may be stale. In all systems, `stale-get` may be stale too.' +
        (weakerWorkloads.some(({ results }) => results.bare !== undefined)
          ? ' The bare programs are no store: their gets look nothing up.'
          : ''),
      workloads: weakerWorkloads,
    },
  ];
  return groups
    .map((group) => ({ ...group, workloads: group.workloads.filter(({ results }) => Object.keys(results).length > 0) }))
    .filter((group) => group.workloads.length > 0);
}
