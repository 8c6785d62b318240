/** What more replicas mean for leaderless buckets, whose quorums stay as they are. Pure. */
import type { ClusterMap } from '../../../protocol/wire/index.js';

/** Of each bucket whose reads met every write, and will not with so many replicas. */
export const lostOverlaps = (map: ClusterMap, replication: number): readonly string[] =>
  map.buckets.flatMap(({ name, merging, isRemoved }) => {
    if (isRemoved || merging === undefined) return [];
    const { writeQuorum, readQuorum } = merging;
    if (writeQuorum + readQuorum <= map.replication || writeQuorum + readQuorum > replication) return [];
    const majority = (replication + 1) / 2;
    return [
      `bucket ${name} writes to ${writeQuorum} and reads from ${readQuorum} of ${replication} nodes, so a read may miss a write. ` +
        `Once nothing moves: kvctl bucket config ${name} --write-quorum ${majority} --read-quorum ${majority}`,
    ];
  });
