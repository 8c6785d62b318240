/** The text of a finding about nodes of another cluster with the same name. */
import type { StrayFinding } from '../../health/index.js';

const remedies: Readonly<Record<StrayFinding['state'], string>> = {
  withdrawn: 'withdrawn, so it serves no clients. Stop kvd there, and move its data directory away',
  serving: 'serving clients, and about to withdraw if this cluster has a majority. Stop kvd there',
  majority: "it has a majority, and accepts writes. Stop all nodes of one cluster now, or change the nodes' login",
};

export function strayText({ cluster, clusterId, state, strays }: StrayFinding): string {
  const names = strays.map(({ node, host }) => (host === undefined ? node : `${node} on ${host}`)).join(', ');
  const noun = strays.length === 1 ? 'node' : 'nodes';
  return `stray ${noun} ${names} of another cluster named ${cluster} (id ${clusterId}): ${remedies[state]}`;
}

export const duplicateClustersText = (cluster: string, ids: readonly string[]): string =>
  `${ids.length} clusters named ${cluster} have a majority (ids ${ids.join(', ')}). Stop the nodes of all but one, or change the nodes' login`;
