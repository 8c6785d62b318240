/**
 * Goal: Merkle trees of the same records are equal, however they were built. A missing, extra or changed record changes
 * its leaf and that leaf's ancestors, and nothing else. Method: fast-check draws records and a change to one of them.
 */
import test from '#ava';
import { hash64, initHash, ringSize } from '../../../../../src/protocol/ring/index.js';
import { MerkleTree } from '../../../../../src/storage/state-machine/digests/merkle-tree.js';
import { fc } from '../../../../support/fast-check.js';

test.before(initHash);

type Item = { readonly ring: number; readonly text: string };

const arc = { start: 0x4000_0000, end: 0x8000_0000 };
const ring = fc.integer({ min: arc.start, max: arc.end - 1 });
const items = fc.uniqueArray(fc.record({ ring, text: fc.string() }), {
  selector: ({ ring: at, text }) => `${at} ${text}`,
  minLength: 1,
  maxLength: 200,
});

const put = (tree: MerkleTree, { ring: at, text }: Item): void => tree.toggle(at, hash64(Buffer.from(`${at} ${text}`)));

function treeOf(some: readonly Item[], leaves = 64): MerkleTree {
  const tree = new MerkleTree(arc, leaves);
  for (const item of some) put(tree, item);
  return tree;
}

/** The hashes of the leaves. */
const leavesOf = (tree: MerkleTree): readonly string[] => tree.encode().toString('hex').match(/.{16}/g) ?? [];

test('trees of the same records are equal, whatever the order of insertions and removals', async (t) => {
  await fc.assert(
    fc.property(items, fc.iterator(fc.nat(), { minLength: Infinity }), items, (some, order, passing) => {
      const keys = new Map(some.map((item) => [item, order.next().value as number]));
      const shuffled = some.toSorted((one, other) => (keys.get(one) as number) - (keys.get(other) as number));
      const tree = treeOf(some);
      const other = treeOf([...passing, ...shuffled, ...passing]);
      return tree.root === other.root && tree.encode().equals(other.encode()) && tree.differences(other).length === 0;
    }),
  );
  t.pass();
});

test('one missing, extra or changed record changes exactly its leaf and the root', async (t) => {
  await fc.assert(
    fc.property(items, fc.nat(), fc.constantFrom('missing', 'another', 'additional'), (some, place, what) => {
      const changed = some[place % some.length] as Item;
      const others = some.filter((item) => item !== changed);
      const another = { ring: changed.ring, text: `${changed.text}!` };
      const damaged = { missing: others, another: [...others, another], additional: [...some, another] }[what];
      const [tree, other] = [treeOf(some), treeOf(damaged)];
      const [before, after] = [leavesOf(tree), leavesOf(other)];
      const leaves = before.flatMap((hash, leaf) => (hash === after[leaf] ? [] : [leaf]));
      t.deepEqual(leaves, [tree.leafOf(changed.ring)]);
      t.not(tree.root, other.root);
      const [found, ...more] = tree.differences(other);
      t.deepEqual(more, []);
      t.true(found !== undefined && changed.ring >= found.start && changed.ring < found.end);
      t.is((found?.end ?? 0) - (found?.start ?? 0), (arc.end - arc.start) / tree.leafCount);
    }),
  );
});

test('adjacent differing ranges are merged; every position belongs to one leaf', (t) => {
  const tree = new MerkleTree({ start: 100, end: 200 }, 8);
  const other = new MerkleTree({ start: 100, end: 200 }, 8);
  for (const at of [100, 113, 199]) other.toggle(at, 7n);
  t.deepEqual(tree.differences(other), [
    { start: 100, end: 125 },
    { start: 188, end: 200 },
  ]);
  for (let at = 100; at < 200; at++) {
    const one = new MerkleTree({ start: 100, end: 200 }, 8);
    one.toggle(at, 1n);
    const [{ start, end } = { start: 0, end: 0 }] = new MerkleTree({ start: 100, end: 200 }, 8).differences(one);
    t.true(at >= start && at < end, `${at} is in ${start} to ${end}`);
  }
  t.throws(() => tree.toggle(200, 1n), { message: /not on the arc/ });
});

test('a tree is serialized as its leaves', (t) => {
  const whole = new MerkleTree({ start: 0, end: ringSize }, 16);
  for (let at = 0; at < 1000; at++) whole.toggle(Math.imul(at, 0x9e37_79b1) >>> 0, BigInt(at) ** 6n);
  const copy = MerkleTree.decode(whole.arc, whole.encode());
  t.is(copy.root, whole.root);
  t.deepEqual(copy.differences(whole), []);
  t.is(copy.leafCount, 16);
});
