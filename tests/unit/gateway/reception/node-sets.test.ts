/** Goal: sets of nodes are small, and compare as the lists of their names do. */
import test from '#ava';
import { nodeId } from '../../../../src/base/index.js';
import { isNodeSet, isProperSubset, NodeNumbering } from '../../../../src/gateway/reception/node-sets.js';

const nodes = Array.from({ length: 200 }, (_, index) => nodeId(`n${index}`));
const numbering = new NodeNumbering(nodes);
const range = (from: number, to: number): string => numbering.setOf(nodes.slice(from, to));

test('a set takes a digit for four nodes, and keeps its members', (t) => {
  t.is(range(0, 200).split(':')[1]?.length, 50);
  t.deepEqual(nodes.filter(numbering.memberTestOf(range(70, 150))), nodes.slice(70, 150));
  t.deepEqual(nodes.filter(numbering.memberTestOf(range(0, 0))), []);
});

test('a proper subset has only members of the set, and not all of them', (t) => {
  t.true(isProperSubset(range(0, 0), range(199, 200)));
  t.true(isProperSubset(range(100, 199), range(100, 200)));
  t.false(isProperSubset(range(100, 200), range(100, 200)));
  t.false(isProperSubset(range(99, 101), range(100, 200)));
  t.false(isProperSubset(range(0, 1), range(0, 0)));
  t.false(isProperSubset(range(0, 0), range(0, 0)));
});

test('of a map with other nodes, only the empty set is a subset', (t) => {
  const other = new NodeNumbering(nodes.slice(1));
  t.false(isProperSubset(other.setOf(nodes.slice(1, 2)), range(0, 200)));
  t.true(isProperSubset(other.setOf([]), range(0, 200)));
});

test('a text that is no set is refused', (t) => {
  t.true([range(0, 0), range(3, 9)].every(isNodeSet));
  t.false([':', 'ab:', 'ab:xy', 'ab', ['n1'], 1].some(isNodeSet));
});
