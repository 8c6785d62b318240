/**
 * Goal: scaling advice recommends as many nodes as the load needs, scales in reluctantly, and reports when more nodes
 * would not help.
 */
import test from '#ava';
import { nodeId, shardId } from '../../../../src/base/index.js';
import type { NodeFacts } from '../../../../src/protocol/wire/index.js';
import { scalingAdviceFor } from '../../../../src/tools/autoscale/index.js';
import { aNodeView } from '../../../support/builders/views.js';
import { seenWith } from './cluster-observation.js';

const nodes = (count: number) => Array.from({ length: count }, (_, at) => aNodeView(`n${at + 1}`));
const byOperations = { operationsPerSecond: 1000 };

test('more nodes above the target, fewer only well below it, and never fewer than replicas', (t) => {
  const wanted = (perSecond: number): number =>
    scalingAdviceFor(seenWith(nodes(5), perSecond), byOperations).wantedNodes;
  t.deepEqual([7500, 5005, 5000, 3300, 3200, 2400, 0].map(wanted), [8, 6, 5, 5, 4, 3, 3]);
  t.is(scalingAdviceFor(seenWith(nodes(2), 0), byOperations).wantedNodes, 3);
});

test('with two targets, the one that needs more nodes wins', (t) => {
  const seen = seenWith(nodes(3), 27_000);
  const { wantedNodes, reasons } = scalingAdviceFor(seen, { processorShare: 0.6, operationsPerSecond: 20_000 });
  t.is(wantedNodes, 5);
  t.is(reasons[0], 'the total load is 270 % of a core; the target per node is 60 % of a core');
  t.is(scalingAdviceFor(seen, { processorShare: 0.6, operationsPerSecond: 3000 }).wantedNodes, 9);
});

test('no scale-in while a node is unresponsive, nearly full or above the target, or while metrics are too recent', (t) => {
  const busy = [{ node: nodeId('n1'), operationsPerSecond: 1100, processorShare: 0 }];
  for (const [seen, reason] of [
    [seenWith([...nodes(4), aNodeView('n5', { liveness: 'dead' })], 0), /do not respond: n5/],
    [seenWith([...nodes(4), aNodeView('n5', { facts: { diskRoom: 'nearlyFull' } as NodeFacts })], 0), /full: n5/],
    [seenWith(nodes(5), 0, { nodes: busy }), /exceed the target: n1/],
    [seenWith(nodes(5), 0, { isComplete: false }), /try again/],
  ] as const) {
    const { wantedNodes, reasons } = scalingAdviceFor(seen, byOperations);
    t.is(wantedNodes, 5);
    t.regex(reasons.join('\n'), reason);
  }
});

test('too few shards limit the node count, and more shards are advised', (t) => {
  t.like(scalingAdviceFor(seenWith(nodes(3), 6000, {}, 4), byOperations), {
    wantedNodes: 4,
    wantedShards: 32,
    hints: ['too few shards for the number of nodes that the load needs. Run `kvctl cluster grow-shards 32`'],
  });
  t.deepEqual(scalingAdviceFor(seenWith(nodes(3), 0, {}, 4), byOperations).hints, []);
});

test('a split is advised for a shard that overloads a node, unless one hot key is the cause', (t) => {
  const shards = [0.9, 0.1, 0.1].map((hottestShare, at) => ({
    shardId: shardId(at + 1),
    operationsPerSecond: at < 2 ? 1500 : 900,
    hottestShare,
    writesPerSecond: 0,
    bytes: null,
  }));
  const { hints } = scalingAdviceFor(seenWith(nodes(5), 4000, { shards }), byOperations);
  t.is(hints.length, 2);
  t.regex(hints.join('\n'), /key or hash tag of shard 1 .*\n.*`kvctl shard split 2`/);
});
