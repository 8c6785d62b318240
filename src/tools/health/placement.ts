/** Stuck moves and lack of space for replicas, from the status of the node that manages the cluster. Pure. */
import type { NodeStatus } from '../../protocol/wire/index.js';
import type { ClusterFinding } from './finding.js';

export const checkPlacement = ({
  problems = [],
  warnings = [],
}: Partial<NodeStatus['placement']> = {}): readonly ClusterFinding[] => [
  ...problems.map((text) => ({ type: 'reported', severity: 'problem', text }) as const),
  ...warnings.map((text) => ({ type: 'shareWithheld', severity: 'warning', text }) as const),
];
