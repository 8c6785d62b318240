/** Validates a change of the replication factor. Pure. */

import { RingraftError } from '../../../base/index.js';
import { pluralize } from '../../../base/text/index.js';
import type { ClusterMap } from '../../../protocol/wire/index.js';
import { upNodesOf } from '../placement/planning.js';

/** An even count tolerates no more failures than the odd count below it. */
export const validReplicationFactors: readonly unknown[] = [1, 3, 5];

/** Throws BAD_REQUEST with the reason if the change is not possible. */
export function checkReplication(map: ClusterMap, replication: number): void {
  if (replication === map.replication) return;
  const refusal = (reason: string): RingraftError =>
    new RingraftError('BAD_REQUEST', `cannot change the replication factor to ${replication}: ${reason}`);
  const upNodeCount = upNodesOf(map).length;
  if (upNodeCount < replication) {
    throw refusal(`the cluster has only ${pluralize(upNodeCount, 'node')} up. Add nodes first`);
  }
  for (const { name, merging, isRemoved } of map.buckets) {
    if (isRemoved || merging === undefined) continue;
    const { writeQuorum, readQuorum } = merging;
    const quorumSum = writeQuorum + readQuorum;
    // A cluster with one replica is exempt, because its quorums cannot be raised beforehand.
    if (merging.isStrict && map.replication > 1 && quorumSum > map.replication && quorumSum <= replication) {
      throw refusal(
        `strict bucket ${name} has write quorum ${writeQuorum} and read quorum ${readQuorum}, so a read could miss a write. ` +
          'Raise its quorums first, with kvctl bucket config',
      );
    }
    if (Math.max(writeQuorum, readQuorum) <= replication) continue;
    throw refusal(
      `leaderless bucket ${name} has write quorum ${writeQuorum} and read quorum ${readQuorum}, and neither may exceed the factor. ` +
        'Lower its quorums first, with kvctl bucket config',
    );
  }
}
