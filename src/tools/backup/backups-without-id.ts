/**
 * Full backups without a cluster id that follow backups with one may belong to another cluster. The backups before them
 * are then also retained as if they were a cluster's last.
 */
import type { BackupCluster } from './clusters.js';

export function withIdentifiedPart(cluster: BackupCluster): readonly BackupCluster[] {
  const { backups } = cluster;
  const lastIdentifiedIndex = backups.findLastIndex(({ clusterId }) => clusterId !== undefined);
  const end = backups.findIndex(({ bases }, index) => index > lastIdentifiedIndex && bases === undefined);
  return lastIdentifiedIndex < 0 || end < 0 ? [cluster] : [{ ...cluster, backups: backups.slice(0, end) }, cluster];
}
