/**
 * Goal: when replicas differ, those that form a majority of all replicas are right, however many could be compared.
 * Without such a majority none is.
 */
import test from '#ava';
import { bucketId, type NodeId, replicaId } from '../../../../../src/base/index.js';
import {
  type ComparedReplica,
  compareDigests,
  differenceOf,
} from '../../../../../src/node/multiraft/digests/verdict.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import type { DigestResponse } from '../../../../../src/protocol/wire/index.js';
import { MerkleTree } from '../../../../../src/storage/state-machine/index.js';

test.before(initHash);

const arc = { start: 0, end: 1024 };

/**
 * `what` has one letter per replica for its content. `?` means no response, and `-` that the replica missed the entry.
 */
const replicas = (what: string): readonly ComparedReplica[] =>
  [...what].map((letter, at) => {
    const id = replicaId(at + 1);
    const node = `n${at + 1}` as NodeId;
    if (letter === '?') return { id, node, response: undefined };
    const response: DigestResponse =
      letter === '-' ? { replicaId: id, state: 'missed' } : { replicaId: id, state: 'ready', root: letter };
    return { id, node, response };
  });

const idsOf = (some: readonly ComparedReplica[]): string => some.map(({ id }) => id).join('');

for (const [what, sides, outvoted, missing] of [
  ['a', '1', '', ''],
  ['aaa', '123', '', ''],
  ['aba', '13 2', '2', ''],
  ['baa', '23 1', '1', ''],
  ['abc', '1 2 3', '', ''],
  ['ab', '1 2', '', ''],
  ['ab?', '1 2', '', '3'],
  ['aa-', '12', '', '3'],
  ['aaabc', '123 4 5', '45', ''],
  ['aab??', '12 3', '', '45'],
  ['???', '', '', '123'],
] as const) {
  test(`${what}: ${outvoted === '' ? 'no replica is' : `${outvoted} are`} outvoted`, (t) => {
    const verdict = compareDigests(replicas(what));
    t.is(verdict.sides.map(idsOf).join(' '), sides);
    t.is(idsOf(verdict.outvoted), outvoted);
    t.is(idsOf(verdict.missing), missing);
  });
}

test('differences are reported by bucket and by ring range, the first ranges if there are many', (t) => {
  const holding = (rings: readonly number[], hash: string): Partial<DigestResponse> => {
    const tree = new MerkleTree(arc);
    for (const ring of rings) tree.toggle(ring, 1n);
    return {
      leaves: tree.encode().toString('base64'),
      buckets: [
        [bucketId(1), '1'],
        [bucketId(2), hash],
      ],
    };
  };
  const [one, two, three] = replicas('aba').map((replica) => ({
    ...replica,
    response: { ...replica.response, ...holding([4], 'x') },
  }));
  const odd = { ...two, response: { ...two?.response, ...holding([4, 100, 1000], 'y') } };
  const verdict = compareDigests([one, odd, three] as readonly ComparedReplica[]);
  t.deepEqual(differenceOf(verdict, arc), {
    sides: [['n1', 'n3'], ['n2']] as never,
    isDecided: true,
    buckets: [bucketId(2)],
    arcs: [
      [100, 104],
      [1000, 1004],
    ],
  });
  const everywhere = Array.from({ length: 100 }, (_, at) => 8 * at);
  const many = { ...two, response: { ...two?.response, ...holding(everywhere, 'x') } };
  t.is(differenceOf(compareDigests([one, many] as readonly ComparedReplica[]), arc)?.arcs.length, 8);
  t.is(differenceOf(compareDigests(replicas('aa')), arc), undefined);
  // Another version may report less detail.
  t.deepEqual(differenceOf(compareDigests(replicas('ab')), arc)?.arcs, [[0, 1024]]);
});
