/**
 * Goal: a node that is down is detected quickly, and a busy one is waited for. Method: two nodes on one bus, and a
 * virtual clock.
 */
import { randomBytes } from 'node:crypto';
import test from '#ava';
import type { NodeId } from '../../../../../src/base/index.js';
import { LeaderlessPeers, PeerRequest } from '../../../../../src/node/leaderless/nodes/peers.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const [n1, n2] = ['n1', 'n2'] as NodeId[];

function setUp() {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { maxPayloadBytes: 32_768 });
  const start = (nodeId: NodeId | undefined) => {
    const peers = new LeaderlessPeers({
      bus,
      clock,
      cluster: 'test',
      nodeId: nodeId as NodeId,
      fence: { epoch: 0 },
      layout: { shardCount: 1, foundingCount: 1, digestAt: () => 0 },
    });
    peers.start();
    return peers;
  };
  const [asking, answering] = [start(n1), start(n2)];
  const sendRequest = (request: PeerRequest) => {
    const asked = { response: 'none yet' };
    asking.sendRequest(
      n2 as NodeId,
      request,
      () => {},
      (response) => {
        asked.response = typeof response === 'string' ? response : 'answered';
      },
    );
    return asked;
  };
  return { clock, asking, answering, sendRequest };
}

test('a completely silent peer counts as down within 150 ms', async (t) => {
  const { clock, asking, answering, sendRequest } = setUp();
  answering.registerHandler(PeerRequest.Store, () => {});
  const asked = sendRequest(PeerRequest.Store);
  await clock.advance(160);
  t.deepEqual([asked.response, asking.isUnreachable(n2 as NodeId)], ['silent', true]);
});

test('a peer that answers other requests meanwhile is busy, and is waited for', async (t) => {
  const { clock, asking, answering, sendRequest } = setUp();
  answering.registerHandler(PeerRequest.Read, (_from, _question, respond) => respond(() => {}));
  answering.registerHandler(PeerRequest.Store, (_from, _question, respond) => {
    clock.after(300, () => respond(() => {}));
  });
  const slow = sendRequest(PeerRequest.Store);
  await clock.advance(20);
  const quick = sendRequest(PeerRequest.Read);
  await clock.advance(200);
  t.deepEqual([slow.response, quick.response, asking.isUnreachable(n2 as NodeId)], ['none yet', 'answered', false]);
  await clock.advance(100);
  t.is(slow.response, 'answered');
});

test('a response that arrived while this node was stalled counts', async (t) => {
  const { clock, asking, answering, sendRequest } = setUp();
  answering.registerHandler(PeerRequest.Store, (_from, _question, respond) => {
    clock.after(100, () => respond(() => {}));
  });
  const asked = sendRequest(PeerRequest.Store);
  await clock.advance(50);
  clock.skip(400);
  await clock.advance(10);
  t.deepEqual([asked.response, asking.isUnreachable(n2 as NodeId)], ['answered', false]);
});

/** Sends the bytes to a peer that responds with `times` copies of them. */
async function echoed(bytes: Buffer, times: number): Promise<Buffer | string> {
  const { clock, asking, answering } = setUp();
  answering.registerHandler(PeerRequest.Read, (_from, request, respond) => {
    const response = Buffer.concat(new Array(times).fill(request.lengthPrefixed()));
    respond((writer) => writer.lengthPrefixed(response));
  });
  let outcome: Buffer | string = 'none yet';
  asking.sendRequest(
    n2 as NodeId,
    PeerRequest.Read,
    (writer) => writer.lengthPrefixed(bytes),
    (response) => {
      outcome = typeof response === 'string' ? response : response.lengthPrefixed();
    },
  );
  await clock.advance(1000);
  return outcome;
}

test('a request and a response beyond max_payload arrive in parts', async (t) => {
  const [large, small] = [randomBytes(100_000), randomBytes(20_000)];
  t.deepEqual(await echoed(large, 1), large);
  t.deepEqual(await echoed(small, 2), Buffer.concat([small, small]));
});
