/** Goal: a 503 (no responders) counts as a refusal of all outstanding batches only when that is certain. */
import test from '#ava';
import { nodeId } from '../../../../src/base/index.js';
import { avoidSilentNodeMs, NodeLink } from '../../../../src/router/links/node-link.js';

const newLink = (): NodeLink => new NodeLink(nodeId('n1'), '_kv.test.node.n1', 4, (token) => `inbox.${token}`);
const tokenOf = (link: NodeLink): string => link.replyTo.slice('inbox.'.length);

/** Sends a batch of one operation. */
function send(link: NodeLink): string {
  link.beginBatch();
  link.outstanding++;
  return tokenOf(link);
}

test('all batches are refused once each has had a 503', (t) => {
  const link = newLink();
  const token = send(link);
  send(link);
  t.false(link.onNoResponders(token));
  t.true(link.onNoResponders(token));
});

test('responses end an epoch: the reply subject stays and the count restarts', (t) => {
  const link = newLink();
  const token = send(link);
  link.outstanding--;
  t.is(send(link), token);
  t.true(link.onNoResponders(token));
});

test('a 503 for abandoned operations does not count against the next batch', (t) => {
  const link = newLink();
  const token = send(link);
  link.abandon(1);
  const next = send(link);
  t.not(next, token);
  t.is(link.onNoResponders(token), undefined);
  t.true(link.onNoResponders(next));
});

test('a surplus 503 after a refused batch does not count against the next batch', (t) => {
  const link = newLink();
  const token = send(link);
  t.true(link.onNoResponders(token));
  link.outstanding--;
  const next = send(link);
  t.is(link.onNoResponders(token), undefined);
  t.true(link.onNoResponders(next));
});

test("a node's wall clock is estimated from its fastest responses, and followed when it is set", (t) => {
  const link = newLink();
  t.is(link.wallAt(100, 5000), 5100, 'like the own one, until the node tells');
  // The node reports 8,000, and the response arrives 40 ms later.
  link.noteWall(8000, 1040);
  t.is(link.wallAt(1100, 5000), 8060);
  link.noteWall(9000, 2001);
  t.is(link.wallAt(2001, 5000), 9000);
  link.noteWall(10_000, 3500);
  t.true(link.wallAt(3500, 5000) >= 10_480, 'a slow answer says little');
  link.noteWall(1000, 4000);
  t.is(link.wallAt(4000, 5000), 1000);
  link.noteWall(3_601_100, 4100);
  t.is(link.wallAt(4100, 5000), 3_601_100);
});

test('a node with an outstanding or missed response is suspected until it responds', (t) => {
  const link = newLink();
  t.false(link.isDoubtful(0));
  link.owesSinceMs = 1000;
  link.outstanding = 1;
  t.false(link.isDoubtful(1010));
  t.true(link.isDoubtful(1200));
  link.hear(1210);
  t.false(link.isDoubtful(1220));
  link.outstanding = 0;
  link.silentUntilMs = 1300 + avoidSilentNodeMs;
  t.true(link.isDoubtful(10_000), 'also long after it is asked again');
  link.hear(10_001);
  t.false(link.isDoubtful(10_002));
});
