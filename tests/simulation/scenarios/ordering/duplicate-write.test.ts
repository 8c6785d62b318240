/**
 * Goal: "the write did not happen" is reliable even if the request arrived twice.
 * Method: a bare connection sends one message twice, and the leader has a reason to refuse only the second copy.
 */
import test from '#ava';
import type { NodeId } from '../../../../src/base/index.js';
import {
  codeNumber,
  decodeResultBatch,
  encodeOperationBatch,
  nodeOperationsSubject,
  type Operation,
  type OperationResult,
  okCode,
} from '../../../../src/protocol/wire/index.js';
import { putOperation } from '../../../support/builders/put-operation.js';
import { engineDelayMs } from '../../checkers/convergence.js';
import { SimProcess } from '../../world/sim-process.js';
import { type Scenario, scenario } from '../scenario.js';
import { scenarioBucket } from '../scenario-client.js';

/** The real client would retry at the next leader. */
function bareConnection(s: Scenario, node: NodeId) {
  const bus = s.network.connect('c2', new SimProcess('c2', s.world, { rate: 1, wallOffsetMs: 0 }));
  const replyTo = bus.newInbox();
  const results: OperationResult[] = [];
  bus.subscribe('client', replyTo, ({ payload }) => results.push(...decodeResultBatch(payload).results));
  const send = (requestId: number, fields: Partial<Operation> = {}, to = node): void => {
    const operations = [putOperation({ requestId, sequence: requestId, ...fields })];
    const batch = { clientId: '12345678', ackedBelow: 1, mapEpoch: s.map.epoch, operations };
    bus.publish('client', nodeOperationsSubject(s.map.cluster, to), encodeOperationBatch(batch), { replyTo });
  };
  return { send, results };
}

test(
  'a deposed leader does not refuse the duplicate of a write that it has proposed',
  scenario({}, async (t, s) => {
    // The leader is paused before the commit. It then learns of its successor and gets the duplicate in one turn.
    const leader = s.leader();
    const { send, results } = bareConnection(s, leader.id);

    const { lastIndex } = s.group(leader, s.shard).raft;
    const stopLosing = s.traffic.dropMatching(({ to, lane }) => to === leader.id && lane === 'raft');
    send(1);
    await s.until(() => s.nodes.every((node) => s.group(node, s.shard).raft.lastIndex > lastIndex), 100, 'appended');
    leader.process?.pause();
    await s.until(() => ![undefined, leader].includes(s.leaderOf(s.shard)), 10_000, 'a new leader');
    stopLosing();
    await s.runFor(200);
    send(1);
    await s.runFor(10);
    leader.process?.resume();
    await s.runFor(100);

    t.is(String((await s.wait(s.client.raw.get(scenarioBucket, 'k')))?.value), 'v');
    t.deepEqual(
      results.map(({ maybeHappened }) => maybeHappened),
      [true],
    );
  }),
);

for (const [state, gapMs] of [
  ['gathered', 0],
  ['proposed', 20],
] as const) {
  test(
    `an overloaded leader does not refuse the duplicate of a ${state} write`,
    scenario({ limits: { maxInflightOperations: 1 } }, async (t, s) => {
      const leader = s.leader();
      const { send, results } = bareConnection(s, leader.id);
      const stopLosing = s.traffic.dropMatching(({ to, lane }) => to === leader.id && lane === 'raft');
      if (gapMs === 0) leader.process?.pause();
      send(1);
      await s.runFor(gapMs);
      send(1);
      send(2);
      await s.runFor(10);
      if (gapMs === 0) leader.process?.resume();
      await s.runFor(10);
      stopLosing();
      await s.runFor(500);
      t.deepEqual(
        results.map(({ requestId, code }) => [requestId, code]),
        [
          [2, codeNumber('BUSY')],
          [1, okCode],
        ],
      );
    }),
  );
}

const refusals = (results: OperationResult[]) =>
  results.splice(0).map(({ code, maybeHappened }) => [code, maybeHappened]);

for (const [what, identity] of [
  ['sequence', { sequence: 1 }],
  ['request id', { sequence: 1, clientId: Buffer.from('request1') }],
] as const) {
  test(
    `no replica refuses a ${what} as not done while another attempt is in its log, or was applied`,
    scenario({ limits: { maxInflightOperations: 1 } }, async (t, s) => {
      const leader = s.leader();
      const { send, results } = bareConnection(s, leader.id);
      const follower = s.nodes.find((node) => node !== leader)?.id;
      const stall = () => s.traffic.dropMatching(({ to, lane }) => to === leader.id && lane === 'raft');
      const attempt = async (...args: Parameters<typeof send>) => {
        send(...args);
        await s.runFor(30);
        return refusals(results);
      };
      let resume = stall();
      await attempt(1, identity);
      t.deepEqual(await attempt(2, identity), [[codeNumber('BUSY'), true]]);
      t.deepEqual(await attempt(3, identity, follower), [[codeNumber('NOT_LEADER'), true]]);
      t.deepEqual(await attempt(4, { ...identity, sequence: 2 }), [[codeNumber('BUSY'), false]]);
      resume();
      await s.runFor(engineDelayMs);
      t.deepEqual(refusals(results), [[okCode, false]]);
      resume = stall();
      await attempt(5);
      t.deepEqual(await attempt(6, identity), [[codeNumber('BUSY'), true]]);
      resume();
    }),
  );
}
