/** The health checks for other clusters on the same subjects. Each is reported once, however many nodes see it. Pure. */
import type { NodeStatus, StrayNode, SubjectConflict } from '../../protocol/wire/index.js';
import type { NodeFinding, StrayFinding } from './finding.js';

type StrayReport = { readonly status: Pick<NodeStatus, 'cluster' | 'strays'> | undefined };

const severityRankOf = ({ state, hasMajority }: StrayNode): number =>
  (hasMajority ? 2 : 0) + (state === 'withdrawn' ? 0 : 1);

/** Where the reports on a stray differ, the worst counts. */
export function straysOf(nodes: readonly StrayReport[]): readonly StrayNode[] {
  const reportedStrays = nodes
    .flatMap(({ status }) => status?.strays ?? [])
    .sort((a, b) => severityRankOf(a) - severityRankOf(b));
  const worstByNode = new Map(reportedStrays.map((stray) => [`${stray.clusterId} ${stray.node}`, stray]));
  return [...worstByNode].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, stray]) => stray);
}

/** Returns one finding for each cluster and state. */
export function checkStrays(nodes: readonly StrayReport[]): readonly StrayFinding[] {
  const cluster = nodes.find(({ status }) => status !== undefined)?.status?.cluster ?? '';
  const findings = new Map<string, StrayFinding>();
  for (const stray of straysOf(nodes)) {
    const { clusterId } = stray;
    const state = stray.hasMajority ? 'majority' : stray.state;
    const key = `${clusterId} ${state}`;
    const strays = [...(findings.get(key)?.strays ?? []), stray];
    const severity = state === 'withdrawn' ? 'warning' : 'problem';
    findings.set(key, { type: 'strays', severity, cluster, clusterId, state, strays });
  }
  return [...findings.values()];
}

type ConflictReport = { readonly status: Pick<NodeStatus, 'subjectConflicts'> | undefined };

const conflictStatesByRank: readonly SubjectConflict['state'][] = ['otherWaits', 'withheld', 'shared'];

/** Where the reports on a cluster differ, the worst counts. */
export function subjectConflictsOf(nodes: readonly ConflictReport[]): readonly SubjectConflict[] {
  const conflicts = nodes
    .flatMap(({ status }) => status?.subjectConflicts ?? [])
    .sort((a, b) => conflictStatesByRank.indexOf(a.state) - conflictStatesByRank.indexOf(b.state));
  return [...new Map(conflicts.map((conflict) => [`${conflict.cluster} ${conflict.subjects}`, conflict])).values()];
}

export const checkSubjectConflicts = (nodes: readonly ConflictReport[]): readonly NodeFinding[] =>
  subjectConflictsOf(nodes).map((conflict) => ({
    type: 'subjectConflict',
    severity: conflict.state === 'otherWaits' ? 'warning' : 'problem',
    ...conflict,
  }));
