/**
 * Warns when a higher replication factor breaks quorum overlap in leaderless buckets, whose quorums do not change with
 * it. Pure.
 */
import type { ClusterMap } from '../../../../protocol/wire/index.js';

/** Returns a warning for each bucket where W + R > N holds now but would not hold with `replication` replicas. */
export const quorumOverlapWarnings = (map: ClusterMap, replication: number): readonly string[] =>
  map.buckets.flatMap(({ name, merging, isRemoved }) => {
    if (isRemoved || merging === undefined) return [];
    const { writeQuorum, readQuorum } = merging;
    if (writeQuorum + readQuorum <= map.replication || writeQuorum + readQuorum > replication) return [];
    const majority = (replication + 1) / 2;
    return [
      `bucket ${name} writes to ${writeQuorum} and reads from ${readQuorum} of ${replication} nodes, so a read may miss a write. ` +
        `Once the replica moves have finished, run: kvctl bucket config ${name} --write-quorum ${majority} --read-quorum ${majority}`,
    ];
  });
