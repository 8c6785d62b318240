/** Goal: the candidates for a leadership transfer are filtered and ordered by the caller's criteria. */
import test from '#ava';
import type { ReplicaId } from '../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { rankTransferTargets } from '../../../../../src/node/multiraft/groups/transfer-targets.js';

/** Replica 1 leads, 2 is far behind, 3 is slightly behind on the successor node, 4 is current, and 5 is silent. */
const voters = [1, 2, 3, 4, 5] as ReplicaId[];
const matchIndexes = [0, 1000, 100, 990, 1000, 1000];
const group = {
  replicaId: 1,
  nodes: new Map(voters.map((id) => [id, `n${id}`])),
  successorNode: 'n3',
  raft: {
    lastIndex: 1000,
    progressOf: (id: number) => ({ state: 'replicate', matchIndex: matchIndexes[id] }),
    isResponsive: (id: number) => id !== 5,
  },
} as unknown as RaftGroup;

const rank = (criteria: Parameters<typeof rankTransferTargets>[2]): readonly number[] =>
  rankTransferTargets(group, voters, criteria);

test('the most up-to-date follower of the required readiness comes first', (t) => {
  t.deepEqual(rank({ readiness: 'any', prefersSuccessorNode: false }), [4, 5, 3, 2]);
  t.deepEqual(rank({ readiness: 'responsive', prefersSuccessorNode: false }), [4, 3, 2]);
  t.deepEqual(rank({ readiness: 'caughtUp', prefersSuccessorNode: false }), [4, 3]);
});

test('the successor node comes before a lower cost', (t) => {
  t.deepEqual(rank({ readiness: 'responsive', prefersSuccessorNode: true }), [3, 4, 2]);
  t.deepEqual(rank({ readiness: 'responsive', prefersSuccessorNode: true, costOf: (id) => id }), [3, 2, 4]);
});
