/**
 * Goal: ReadIndex. A replica learns from the leader which index it must reach for a read, with one message per node and
 * turn, and is never wrongly allowed to serve a read. Method: two nodes over an in-memory bus, with fake groups.
 * Term checks are scripted here; tests/simulation/scenarios/raft/follower-reads.test.ts covers real ones.
 */
import test from '#ava';
import { type NodeId, nodeId, type ShardId, shardId } from '../../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../../src/node/multiraft/groups/group.js';
import type { ReadIndexCallback } from '../../../../../../src/node/multiraft/groups/pending.js';
import {
  ReadIndexes,
  type ReadIndexesDeps,
} from '../../../../../../src/node/multiraft/operations/reads/read-indexes.js';
import { groupsOf } from '../../../../../support/builders/groups.js';
import { LocalBus } from '../../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../../support/virtual-clock.js';

const [here, there] = [nodeId('n1'), nodeId('n2')];

type FakeGroup = {
  readonly shardId: ShardId;
  readonly raft: { readonly isLeader: boolean };
  readonly leaderNode: NodeId | undefined;
  isRemoved: boolean;
  readonly waiting: { index: number; confirmations: readonly ReadIndexCallback[] }[];
  addWaitingReads(waiting: FakeGroup['waiting'][number]): void;
};

function aGroup(shard: number, leaderNode: NodeId | undefined, on: NodeId): FakeGroup {
  const waiting: FakeGroup['waiting'] = [];
  return {
    shardId: shardId(shard),
    raft: { isLeader: leaderNode === on },
    leaderNode,
    isRemoved: false,
    waiting,
    addWaitingReads: (one) => void waiting.push(one),
  };
}

function fixture(
  termChecks: ReadIndexesDeps['termChecks'] = { canCheckTerm: () => false, beginTermCheck: () => false },
) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  /** The confirmation rounds requested of the leader, which the test completes. */
  const rounds: { readonly shard: number; readonly confirm: ReadIndexCallback }[] = [];
  const nodeWith = (node: NodeId, groups: readonly FakeGroup[]): ReadIndexes => {
    const indexes = new ReadIndexes({
      bus,
      clock,
      logger: silentLogger,
      options: { cluster: 'test', nodeId: node } as never,
      groups: groupsOf(groups),
      reads: {
        confirmReadIndex: (group, confirm) => void rounds.push({ shard: group.shardId, confirm }),
        serveAppliedReads: () => {},
        locksHidingWrites: () => [],
      },
      termChecks,
    });
    indexes.start();
    return indexes;
  };
  return { clock, bus, rounds, nodeWith };
}

/** Requests a read index, and collects the results. */
function sendRequest(indexes: ReadIndexes, group: FakeGroup): { readonly responses: boolean[] } {
  const responses: boolean[] = [];
  indexes.confirm(group as unknown as RaftGroup, (confirmed) => responses.push(confirmed));
  return { responses };
}

test('the requests to a node in one turn are one message; each is served once its index is applied', async (t) => {
  const { clock, bus, rounds, nodeWith } = fixture();
  const groups = [1, 2, 3].map((shard) => aGroup(shard, there, here));
  const [one, two] = groups as [FakeGroup, FakeGroup];
  const asking = nodeWith(here, groups);
  nodeWith(
    there,
    [1, 2, 3].map((shard) => aGroup(shard, there, there)),
  );
  const asked = [one, two, one].map((group) => sendRequest(asking, group));
  await clock.advance(5);
  t.is(bus.published.length, 1);
  t.deepEqual(
    rounds.map(({ shard }) => shard),
    [1, 2],
  );
  rounds[1]?.confirm(20);
  rounds[0]?.confirm(10);
  await clock.advance(5);
  t.deepEqual(
    one.waiting.map(({ index }) => index),
    [10, 10],
  );
  t.deepEqual(
    two.waiting.map(({ index }) => index),
    [20],
  );
  t.deepEqual(
    asked.map(({ responses }) => responses),
    [[], [], []],
    'told, and not applied yet',
  );
  for (const { waiting } of [one, two]) for (const { index, confirmations } of waiting) confirmations[0]?.(index);
  t.deepEqual(
    asked.map(({ responses }) => responses),
    [[true], [true], [true]],
  );
  asking.onTick(clock.nowMs() + 10_000);
  t.deepEqual(
    asked.map(({ responses }) => responses),
    [[true], [true], [true]],
  );
});

test('a shard that this node leads contacts no other node', async (t) => {
  const { clock, bus, rounds, nodeWith } = fixture();
  const group = aGroup(1, here, here);
  const { responses } = sendRequest(nodeWith(here, [group]), group);
  await clock.advance(5);
  t.is(bus.published.length, 0);
  rounds[0]?.confirm(7);
  t.deepEqual(responses, [true]);
});

test('the result is false for an unknown, unreachable or former leader, and for a replica that was given up', async (t) => {
  const { clock, rounds, nodeWith } = fixture();
  const [unknown, gone, moved, removed] = [
    aGroup(1, undefined, here),
    aGroup(2, nodeId('n9'), here),
    aGroup(3, there, here),
    aGroup(4, there, here),
  ];
  const asking = nodeWith(here, [unknown, gone, moved, removed]);
  nodeWith(
    there,
    [3, 4].map((shard) => aGroup(shard, there, there)),
  );
  const asked = [unknown, gone, moved, removed].map((group) => sendRequest(asking, group));
  await clock.advance(5);
  t.deepEqual(
    asked.map(({ responses }) => responses),
    [[false], [false], [], []],
  );
  removed.isRemoved = true;
  rounds[0]?.confirm(undefined);
  rounds[1]?.confirm(5);
  await clock.advance(5);
  t.deepEqual(
    asked.map(({ responses }) => responses),
    [[false], [false], [false], [false]],
  );
  t.deepEqual(removed.waiting, []);
});

test('the result is false for a replica that gives up its state while it waits', async (t) => {
  const { clock, rounds, nodeWith } = fixture();
  const group = aGroup(1, there, here);
  const asking = nodeWith(here, [group]);
  nodeWith(there, [aGroup(1, there, there)]);
  const { responses } = sendRequest(asking, group);
  await clock.advance(5);
  rounds[0]?.confirm(5);
  await clock.advance(5);
  group.waiting[0]?.confirmations[0]?.(undefined);
  t.deepEqual(responses, [false]);
});

test('a lost request or response, a round without a majority and a lagging replica each give false once, after a timeout', async (t) => {
  const { clock, bus, rounds, nodeWith } = fixture();
  const groups = [1, 2, 3, 4].map((shard) => aGroup(shard, there, here));
  const asking = nodeWith(here, groups);
  nodeWith(
    there,
    [1, 2, 3, 4].map((shard) => aGroup(shard, there, there)),
  );
  const asked: { readonly responses: boolean[] }[] = [];
  for (const group of groups) {
    // Each request goes in its own message.
    bus.filter = ({ subject }) => group.shardId !== 1 || !subject.includes('readindex');
    asked.push(sendRequest(asking, group));
    await clock.advance(5);
  }
  t.deepEqual(
    rounds.map(({ shard }) => shard),
    [2, 3, 4],
  );
  bus.filter = () => false;
  rounds[0]?.confirm(5);
  bus.filter = () => true;
  rounds[2]?.confirm(5);
  await clock.advance(400);
  asking.onTick(clock.nowMs());
  t.deepEqual(
    asked.map(({ responses }) => responses),
    [[], [], [], []],
  );
  await clock.advance(100);
  asking.onTick(clock.nowMs());
  t.deepEqual(
    asked.map(({ responses }) => responses),
    [[false], [false], [false], [false]],
  );
  // This confirmation comes too late.
  rounds[1]?.confirm(5);
  groups[3]?.waiting[0]?.confirmations[0]?.(5);
  await clock.advance(5);
  t.deepEqual(
    asked.map(({ responses }) => responses),
    [[false], [false], [false], [false]],
  );
  t.deepEqual(groups[2]?.waiting, []);
});

test('malformed requests and responses do no harm', async (t) => {
  const { clock, bus, nodeWith } = fixture();
  const group = aGroup(1, there, here);
  const asking = nodeWith(here, [group]);
  bus.publish('client', '_kv.test.readindex.n1', Buffer.from([0xff, 0xff]), { replyTo: 'nobody' });
  bus.subscribe('client', '_kv.test.readindex.n2', ({ replyTo }) => {
    bus.publish('client', replyTo as string, Buffer.from([0x0a, 0xff]));
  });
  const { responses } = sendRequest(asking, group);
  await clock.advance(5);
  t.deepEqual(responses, [false]);
});

test('after a term check a follower gives up if it applies slowly, but the leader waits, as the last resort', async (t) => {
  const { clock, nodeWith } = fixture({
    canCheckTerm: () => true,
    beginTermCheck: (_, done) => {
      done(10, 0);
      return true;
    },
  });
  const groups = [there, here].map((leader, at) => {
    const group = aGroup(at + 1, leader, here);
    return { ...group, isReadable: true, raft: { ...group.raft, appliedIndex: 9, commitForRead: () => true } };
  });
  const indexes = nodeWith(here, groups);
  const asked = groups.map((group) => sendRequest(indexes, group).responses);
  await clock.runDeferred();
  indexes.onTick(clock.nowMs() + 2000);
  for (const { waiting } of groups) for (const { index, confirmations } of waiting) confirmations[0]?.(index);
  t.deepEqual(asked, [[false], [true]]);
});
