/**
 * Goal: a node that is down is detected quickly, and a busy one is waited for. Method: two nodes on one bus, and a
 * virtual clock.
 */
import { randomBytes } from 'node:crypto';
import test from '#ava';
import type { NodeId } from '../../../../src/base/index.js';
import { LeaderlessPeers, PeerRequest } from '../../../../src/node/leaderless/nodes/peers.js';
import { LocalBus } from '../../../support/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const [n1, n2] = ['n1', 'n2'] as NodeId[];

function setUp({ sendsParts = true } = {}) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { maxPayloadBytes: 32_768 });
  const start = (nodeId: NodeId | undefined) => {
    const peers = new LeaderlessPeers({
      bus,
      clock,
      cluster: 'test',
      nodeId: nodeId as NodeId,
      sendsParts: () => sendsParts,
      layout: { shardCount: 1, foundingCount: 1, digestAt: () => 0 },
    });
    peers.start();
    return peers;
  };
  const [asking, answering] = [start(n1), start(n2)];
  const ask = (question: PeerRequest) => {
    const asked = { answer: 'none yet' };
    asking.ask(
      n2 as NodeId,
      question,
      () => {},
      (answer) => {
        asked.answer = typeof answer === 'string' ? answer : 'answered';
      },
    );
    return asked;
  };
  return { clock, asking, answering, ask };
}

test('a completely silent peer counts as down within 150 ms', async (t) => {
  const { clock, asking, answering, ask } = setUp();
  answering.answer(PeerRequest.Keep, () => {});
  const asked = ask(PeerRequest.Keep);
  await clock.advance(160);
  t.deepEqual([asked.answer, asking.isAway(n2 as NodeId)], ['silent', true]);
});

test('a peer that answers other requests meanwhile is busy, and is waited for', async (t) => {
  const { clock, asking, answering, ask } = setUp();
  answering.answer(PeerRequest.Read, (_from, _question, answer) => answer(() => {}));
  answering.answer(PeerRequest.Keep, (_from, _question, answer) => {
    clock.after(300, () => answer(() => {}));
  });
  const slow = ask(PeerRequest.Keep);
  await clock.advance(20);
  const quick = ask(PeerRequest.Read);
  await clock.advance(200);
  t.deepEqual([slow.answer, quick.answer, asking.isAway(n2 as NodeId)], ['none yet', 'answered', false]);
  await clock.advance(100);
  t.is(slow.answer, 'answered');
});

test('a response that arrived while this node was stalled counts', async (t) => {
  const { clock, asking, answering, ask } = setUp();
  answering.answer(PeerRequest.Keep, (_from, _question, answer) => {
    clock.after(100, () => answer(() => {}));
  });
  const asked = ask(PeerRequest.Keep);
  await clock.advance(50);
  clock.skip(400);
  await clock.advance(10);
  t.deepEqual([asked.answer, asking.isAway(n2 as NodeId)], ['answered', false]);
});

/** Sends the bytes to a peer that responds with `times` copies of them. */
async function echoed(bytes: Buffer, times: number, sendsParts: boolean): Promise<Buffer | string> {
  const { clock, asking, answering } = setUp({ sendsParts });
  answering.answer(PeerRequest.Read, (_from, request, answer) => {
    const response = Buffer.concat(new Array(times).fill(request.piece()));
    answer((writer) => writer.piece(response));
  });
  let outcome: Buffer | string = 'none yet';
  asking.ask(
    n2 as NodeId,
    PeerRequest.Read,
    (writer) => writer.piece(bytes),
    (answer) => {
      outcome = typeof answer === 'string' ? answer : answer.piece();
    },
  );
  await clock.advance(1000);
  return outcome;
}

test('a request and a response beyond max_payload arrive in parts, once every node reads those', async (t) => {
  const [large, small] = [randomBytes(100_000), randomBytes(20_000)];
  t.deepEqual(await echoed(large, 1, true), large);
  t.deepEqual(await echoed(small, 2, true), Buffer.concat([small, small]));
  t.deepEqual([await echoed(large, 1, false), await echoed(small, 2, false)], ['silent', 'silent']);
});
