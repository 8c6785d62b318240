/**
 * Full backups without an id, which a kvctl of release 0.3 or older has added to a cluster with one, may belong to
 * another cluster. The backups before them are then also retained as if they were a cluster's last.
 */
import type { BackupCluster } from '../../backup/clusters.js';

export function withIdentifiedPart(cluster: BackupCluster): readonly BackupCluster[] {
  const { backups } = cluster;
  const lastIdentifiedIndex = backups.findLastIndex(({ clusterId }) => clusterId !== undefined);
  const end = backups.findIndex(({ bases }, index) => index > lastIdentifiedIndex && bases === undefined);
  return lastIdentifiedIndex < 0 || end < 0 ? [cluster] : [{ ...cluster, backups: backups.slice(0, end) }, cluster];
}
