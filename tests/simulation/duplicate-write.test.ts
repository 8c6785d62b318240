/**
 * Goal: "the write did not happen" is reliable even if the request arrived twice.
 * Method: the leader is paused between proposing and committing a write. When it resumes, it learns of its successor
 * and receives the duplicate in the same turn.
 */
import test from '#ava';
import {
  decodeResultBatch,
  encodeOperationBatch,
  nodeSubject,
  type OperationResult,
} from '../../src/protocol/wire/index.js';
import { putOperation } from '../support/put-operation.js';
import { Life } from './life.js';
import { scenario } from './scenario.js';
import { scenarioBucket } from './scenario-client.js';

test(
  'a deposed leader does not refuse the duplicate of a write that it has proposed',
  scenario({}, async (t, s) => {
    const leader = s.leader();
    // A bare connection, since the real client would retry at the next leader.
    const bus = s.network.connect('c2', new Life('c2', s.world, { rate: 1, wallOffsetMs: 0 }));
    const replyTo = bus.newInbox();
    const results: OperationResult[] = [];
    bus.subscribe('client', replyTo, ({ payload }) => results.push(...decodeResultBatch(payload).results));
    const subject = nodeSubject(s.map.cluster, leader.id);
    const batch = { clientId: '12345678', ackedBelow: 0, mapEpoch: s.map.epoch, operations: [putOperation()] };
    const send = (): void => bus.publish('client', subject, encodeOperationBatch(batch), { replyTo });

    const { lastIndex } = s.group(leader, s.shard).raft;
    const stopLosing = s.traffic.lose(({ to, lane }) => to === leader.id && lane === 'raft');
    send();
    await s.until(() => s.nodes.every((node) => s.group(node, s.shard).raft.lastIndex > lastIndex), 100, 'appended');
    leader.life?.pause();
    await s.until(() => ![undefined, leader].includes(s.leaderOf(s.shard)), 10_000, 'a new leader');
    stopLosing();
    await s.run(200);
    send();
    await s.run(10);
    leader.life?.resume();
    await s.run(100);

    t.is(String((await s.wait(s.client.raw.get(scenarioBucket, 'k')))?.value), 'v');
    t.deepEqual(
      results.map(({ maybeHappened }) => maybeHappened),
      [true],
    );
  }),
);
