/** Messages about a directory that holds the backups of several clusters. */
import { formatTime, pluralize } from '../../../../base/text/index.js';
import { type ClusterCandidate, type RestoreClusterChoice, selectorOf } from '../../../backup/index.js';

function candidateLine({ cluster, takenAtMs, summary }: ClusterCandidate): string {
  const keysText =
    summary === undefined ? 'damaged' : `${summary.isKeyCountExact ? '' : 'up to '}${pluralize(summary.keys, 'key')}`;
  return `  --from-cluster ${selectorOf(cluster)}  ${cluster.name}, as of ${formatTime(takenAtMs)}, ${keysText}`;
}

/** Lists the clusters, oldest first, below a line that ends with `advice`. */
export function severalClustersMessage({ candidates, unreadable }: RestoreClusterChoice, advice: string): string {
  const problem =
    candidates.length > 1
      ? `the directory holds backups of ${candidates.length} clusters`
      : 'the newest backup is empty, and earlier ones may belong to another cluster';
  const unreadableLine = `  ${pluralize(unreadable.length, 'backup')} cannot be read: see \`kvctl backup ls\`, and check --key-file`;
  return [
    `${problem}. ${advice}:`,
    ...candidates.map(candidateLine),
    ...(unreadable.length > 0 ? [unreadableLine] : []),
  ].join('\n');
}
