import test from '#ava';
import { type NodeView, nodePages } from '../../../../src/node/daemon/index.js';

const shard = (shardId: number, more: object = {}) => ({ shardId, role: 'follower', leaderNode: 'n1', ...more });
const view = (shards: readonly object[], counters = {}): NodeView => ({
  isStopping: () => false,
  status: () => ({ shards, counters }) as never,
});

test('a node is ready once it takes part in all of its shards', (t) => {
  const ready = (seen: NodeView) => {
    const { status, text } = nodePages(seen)['/readyz']();
    return [status, text];
  };
  t.deepEqual(ready(view([shard(1), shard(2)])), [200, 'ok']);
  t.deepEqual(ready(view([shard(1, { leaderNode: null }), shard(2, { role: 'damaged', leaderNode: null })])), [
    503,
    'shard 1 has no leader that is known here\nthe replica of shard 2 waits to be replaced',
  ]);
  t.deepEqual(ready(view([shard(1)], { leaderlessIncomplete: 3 })), [503, '3 leaderless copies are being filled']);
  t.deepEqual(ready({ isStopping: () => false }), [503, 'the node is starting']);
  t.deepEqual(ready({ ...view([shard(1)]), isStopping: () => true }), [503, 'the node is stopping']);
});

test('a starting node is live, and has no metrics yet', async (t) => {
  const pages = nodePages({ isStopping: () => false });
  t.is(pages['/livez']().status, 200);
  t.is((await pages['/metrics']()).status, 503);
});
