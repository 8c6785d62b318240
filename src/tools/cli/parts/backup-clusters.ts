/** Messages about a directory that holds the backups of several clusters. */
import { counted, formatTime } from '../../../base/text/index.js';
import { type Candidate, type ClusterChoice, selectorOf } from '../../backup/index.js';

function lineOf({ cluster, takenAtMs, summary }: Candidate): string {
  const keys = summary === undefined ? 'damaged' : `${summary.isExact ? '' : 'up to '}${counted(summary.keys, 'key')}`;
  return `  --from-cluster ${selectorOf(cluster)}  ${cluster.name}, as of ${formatTime(takenAtMs)}, ${keys}`;
}

/** Lists the clusters, oldest first, below a line that ends with `advice`. */
export function severalClustersMessage({ candidates, unreadable }: ClusterChoice, advice: string): string {
  const problem =
    candidates.length > 1
      ? `the directory holds backups of ${candidates.length} clusters`
      : 'the newest backup is empty, and earlier ones may belong to another cluster';
  const unknown = `  ${counted(unreadable.length, 'backup')} cannot be read: see \`kvctl backup ls\`, and check --key-file`;
  return [`${problem}. ${advice}:`, ...candidates.map(lineOf), ...(unreadable.length > 0 ? [unknown] : [])].join('\n');
}
