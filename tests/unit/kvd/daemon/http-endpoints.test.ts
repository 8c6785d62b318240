import test from '#ava';
import { type NodeHealthSource, nodePages } from '../../../../src/kvd/daemon/index.js';

const shard = (shardId: number, more: object = {}) => ({
  shardId,
  role: 'follower',
  leaderNode: 'n1',
  damage: null,
  ...more,
});
const view = (shards: readonly object[], counters = {}): NodeHealthSource => ({
  isStopping: () => false,
  status: () => ({ shards, counters, wal: { isFull: false }, diskSpeed: { isStalled: false } }) as never,
});

test('a node is ready once it takes part in all of its shards', (t) => {
  const ready = (seen: NodeHealthSource) => {
    const { status, text } = nodePages(seen)['/readyz']();
    return [status, text];
  };
  t.deepEqual(ready(view([shard(1), shard(2)])), [200, 'ok']);
  for (const [seen, reason] of [
    [
      view([shard(1, { leaderNode: null }), shard(2, { role: 'damaged', leaderNode: null })]),
      /^.* no leader .* shard 1\n.* shard 2 is damaged$/,
    ],
    [view([shard(1)], { leaderlessIncomplete: 3 }), /^3 .* leaderless .* filled$/],
    [view([shard(1, { overdueEntries: 40 })]), /^.* 40 entries behind .* shard 1$/],
    [view([shard(1, { role: 'learner' })]), /^.* shard 1 .* vote yet$/],
  ] as const) {
    const [status, text] = ready(seen);
    t.is(status, 503);
    t.regex(String(text), reason);
  }
  t.deepEqual(ready(view([shard(1, { role: 'learner', isInTransit: true })])), [200, 'ok']);
  t.deepEqual(ready({ isStopping: () => false }), [503, 'the node is starting']);
  t.deepEqual(ready({ ...view([shard(1)]), isStopping: () => true }), [503, 'the node is stopping']);
});

test('a starting node is live, and has no metrics yet', async (t) => {
  const pages = nodePages({ isStopping: () => false });
  t.is(pages['/livez']().status, 200);
  t.is((await pages['/metrics']()).status, 503);
});
