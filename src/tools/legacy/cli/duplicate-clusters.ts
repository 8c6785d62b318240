/** Nodes of release 0.3 and older report no strays, so kvctl looks for a second cluster itself. */
import type { ClusterHealth } from '../../../protocol/health/index.js';
import { usesScopedSubjects } from '../../../protocol/wire/index.js';
import { duplicateClustersText } from '../../cli/diagnostics/stray-findings.js';
import type { Context } from '../../cli/frame/context.js';

/** Short, because it delays every `status` of a cluster below the feature level of scoped subjects. */
const clusterDiscoveryMs = 250;

export async function duplicateClusterFindings(
  context: Context,
  { map }: ClusterHealth,
): Promise<readonly { readonly severity: 'problem'; readonly message: string }[]> {
  const ids = usesScopedSubjects(map) ? [] : await context.findServingClusters(clusterDiscoveryMs);
  return ids.length > 1 ? [{ severity: 'problem', message: duplicateClustersText(map.cluster, ids) }] : [];
}
