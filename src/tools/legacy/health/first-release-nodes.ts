/** Release 0.1 knows no feature levels, so it starts with an empty disk in any cluster. A fenced manager does not hear it. */
import type { ClusterHealth } from '../../../protocol/health/index.js';
import { featureLevelOf, usesScopedSubjects } from '../../../protocol/wire/index.js';
import type { ClusterFinding } from '../../health/finding.js';

export function checkFirstReleaseNodes({ map, nodes }: ClusterHealth): readonly ClusterFinding[] {
  const outdatedNodes = usesScopedSubjects(map) ? nodes.filter(({ status }) => status?.version.startsWith('0.1.')) : [];
  return outdatedNodes.map(({ id }) => ({
    type: 'reported',
    severity: 'problem',
    text: `${id} supports only feature level 1, but the cluster requires ${featureLevelOf(map)}. It gets no data until you upgrade its kvd`,
  }));
}
