/**
 * Goal: a link between nodes carries only messages between their current incarnations. Method: two links on one bus.
 */
import test from '#ava';
import { type Clock, type NodeId, replicaId, type ShardId } from '../../../../../src/base/index.js';
import { RaftPeers } from '../../../../../src/node/multiraft/event-loop/peers.js';
import type { RaftMessage } from '../../../../../src/raft/index.js';
import { aClusterMap, aMapShard } from '../../../../support/builders/maps.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const shard = 1 as ShardId;
const beat = (round: number): RaftMessage => ({
  type: 'HeartbeatRequest',
  from: replicaId(1),
  to: replicaId(2),
  term: 1,
  commitIndex: 0,
  round,
});

const raft = { heartbeatIntervalMs: 1000, electionTimeoutMs: 5000 };

function setUp() {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const start = (nodeId: string, incarnation: number, peer: string) => {
    const received: number[] = [];
    const lost: NodeId[] = [];
    const peers = new RaftPeers(
      bus,
      clock,
      { cluster: 'test', nodeId: nodeId as NodeId, incarnation, raft },
      silentLogger,
    );
    peers.add(peer as NodeId);
    peers.start({
      onMessage: (_from, _shard, message) => {
        if (message.type === 'HeartbeatRequest') received.push(message.round);
      },
      onUnreachable: (node) => lost.push(node),
      onPeerLivenessChange: () => {},
    });
    const say = (round: number): void => {
      peers.send(peer as NodeId, shard, beat(round));
      peers.flush(clock.nowMs());
    };
    return { peers, received, lost, say };
  };
  return { clock, bus, start };
}

test('pitfall 23: a message to or from an earlier incarnation of a node is dropped', async (t) => {
  const { clock, bus, start } = setUp();
  const first = start('n1', 11, 'n2');
  const second = start('n2', 21, 'n1');
  first.say(1);
  second.say(1);
  await clock.advance(10);
  t.deepEqual([first.received, second.received], [[1], [1]], 'now each knows the life of the other');
  bus.delayMs = () => 500;
  first.say(2);
  second.peers.stop();
  const reborn = start('n2', 22, 'n1');
  await clock.advance(600);
  t.deepEqual(reborn.received, [], 'round 2 was for the life that has ended');
  t.is(reborn.peers.messagesDropped, 1);
  second.say(3);
  bus.delayMs = () => 1;
  reborn.say(4);
  await clock.advance(600);
  t.deepEqual(first.received, [1, 4], 'what the dead node said last came after its successor spoke');
  first.say(5);
  await clock.advance(10);
  t.deepEqual(reborn.received, [5]);
});

test('a late message of a dead incarnation, first seen after the live one, does not silence the live one (simulation, seed 577)', async (t) => {
  const { clock, bus, start } = setUp();
  const dead = start('n2', 21, 'n1');
  bus.delayMs = () => 500;
  dead.say(1);
  dead.peers.stop();
  bus.delayMs = () => 1;
  const living = start('n2', 22, 'n1');
  const hearer = start('n1', 31, 'n2');
  living.say(2);
  await clock.advance(600);
  living.say(3);
  await clock.advance(10);
  t.deepEqual(hearer.received, [2, 3]);
});

test('a peer without a subscriber is reported at once, and messages sent while the bus is down are not queued', async (t) => {
  const { clock, bus, start } = setUp();
  const first = start('n1', 11, 'n2');
  first.say(1);
  await clock.advance(10);
  t.deepEqual(first.lost, ['n2']);
  const second = start('n2', 21, 'n1');
  bus.setConnected(false);
  first.say(2);
  bus.setConnected(true);
  first.say(3);
  await clock.advance(10);
  t.deepEqual(second.received, [3]);
  t.is(first.peers.messagesDropped, 1);
});

test('a malformed envelope is dropped and the link lives on', async (t) => {
  const { clock, bus, start } = setUp();
  const first = start('n1', 11, 'n2');
  const second = start('n2', 21, 'n1');
  first.say(1);
  const { subject } = bus.published.at(-1) as { subject: string };
  bus.publish('raft', subject, Buffer.from('not an envelope'));
  bus.publish('raft', subject, Buffer.alloc(0));
  first.say(2);
  await clock.advance(10);
  t.deepEqual(second.received, [1, 2]);
});

test('a node reports when it last heard from each peer, and which peers it considers silent', async (t) => {
  const { clock, start } = setUp();
  const first = start('n1', 11, 'n2');
  const second = start('n2', 21, 'n1');
  t.deepEqual(first.peers.status(clock.nowMs()), [{ nodeId: 'n2' as NodeId, heardAgoMs: null, isSilent: false }]);
  second.say(1);
  await clock.advance(250);
  const [received] = first.peers.status(clock.nowMs());
  t.true(received?.isSilent === false && (received.heardAgoMs ?? 0) >= 200 && (received.heardAgoMs ?? 0) <= 250);
  await clock.advance(6000);
  first.peers.onTick(clock.nowMs(), 50);
  const [silent] = first.peers.status(clock.nowMs());
  t.true(silent?.isSilent === true && (silent.heardAgoMs ?? 0) > 6000);
});

test('the time given to a group never goes back when a silent peer is heard again', async (t) => {
  const { clock, bus, start } = setUp();
  // Like a real clock, this one never returns the same time twice.
  let polls = 0;
  const moving: Clock = Object.assign(Object.create(clock) as Clock, { nowMs: () => clock.nowMs() + ++polls / 1000 });
  const times: number[] = [];
  const first = start('n1', 11, 'n2');
  const peers = new RaftPeers(
    bus,
    moving,
    { cluster: 'test', nodeId: 'n2' as NodeId, incarnation: 21, raft },
    silentLogger,
  );
  peers.add('n1' as NodeId);
  peers.start({
    onMessage: (_from, _shard, _message, nowMs) => times.push(nowMs),
    onUnreachable: () => {},
    onPeerLivenessChange: () => times.push(moving.nowMs()),
  });
  first.say(1);
  await clock.advance(6000);
  peers.onTick(moving.nowMs(), 50);
  first.say(2);
  await clock.advance(10);
  t.is(times.length, 4, 'a message, silence, its end, a message');
  t.deepEqual(
    times,
    [...times].sort((a, b) => a - b),
  );
});

test('nodes without a common shard exchange few keepalives, and still never seem silent', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const ids = ['n1', 'n2', 'n3'] as NodeId[];
  const near = aMapShard({ id: shard, arcStart: 0, arcEnd: 2 ** 32 }, ids.slice(0, 2));
  const map = { ...aClusterMap(ids, [near]), system: { ...near, id: 0 as ShardId } };
  const suspected: NodeId[] = [];
  const nodes = ids.map((nodeId) => {
    const options = {
      cluster: 'test',
      nodeId,
      incarnation: 1,
      raft: { heartbeatIntervalMs: 50, electionTimeoutMs: 1000 },
    };
    const peers = new RaftPeers(bus, clock, options, silentLogger);
    peers.start({ onMessage: () => {}, onUnreachable: () => {}, onPeerLivenessChange: (peer) => suspected.push(peer) });
    peers.onMap(map);
    return peers;
  });
  for (let tick = 0; tick < 60; tick++) {
    for (const peers of nodes) peers.flush(clock.nowMs());
    await clock.advance(50);
    for (const peers of nodes) peers.onTick(clock.nowMs(), 50);
  }
  // The first envelope of a link does not wait for the first of the 12 turns in which sparse links send.
  t.deepEqual(
    nodes.map(({ counters }) => counters.envelopesSent),
    [30 + 13, 30 + 13, 13 + 13],
  );
  t.deepEqual(suspected, []);
});

test('the first response to a restarted node tells it what the peer remembers of its disk', async (t) => {
  const firstReportAfterRestartAs = async (incarnation: number): Promise<string | undefined> => {
    const clock = new VirtualClock();
    const bus = new LocalBus(clock);
    const [n1, n2] = ['n1', 'n2'] as [NodeId, NodeId];
    let lastStartId = 0;
    const start = (nodeId: NodeId, peer: NodeId, incarnation: number, logMark: number) => {
      const startIds = { own: ++lastStartId, confirm: () => {} };
      const peers = new RaftPeers(bus, clock, { cluster: 'test', nodeId, incarnation, raft }, silentLogger, startIds);
      const reports: string[] = [];
      peers.onMap(aClusterMap([n1, n2], []));
      peers.add(peer);
      peers.start(
        { onMessage: () => {}, onUnreachable: () => {}, onPeerLivenessChange: () => {} },
        {
          logMark,
          onLogMarks: (_, marks) => reports.push(`heard ${marks.heardLogMark}, earlier ${marks.earlierLogMark}`),
          onHigherIncarnation: (_, known) => reports.push(`incarnation ${known}`),
          onSuperseded: () => reports.push('superseded'),
        },
      );
      const speak = (): Promise<void> => {
        peers.send(peer, shard, beat(1));
        peers.flush(clock.nowMs());
        return clock.advance(10);
      };
      return { peers, reports, speak };
    };
    start(n2, n1, 21, 5);
    const original = start(n1, n2, 11, 40);
    await original.speak();
    original.peers.stop();
    const restored = start(n1, n2, incarnation, 30);
    await restored.speak();
    return restored.reports[0];
  };
  t.is(await firstReportAfterRestartAs(12), 'heard 0, earlier 40');
  t.is(await firstReportAfterRestartAs(11), 'heard 40, earlier 0');
  t.is(await firstReportAfterRestartAs(10), 'incarnation 11');
});
