/**
 * Goal: whichever way the receiver of JetStream writes changes, a connection's writes reach the log in order, and a planned
 * change fails none.
 * Method: the real election on the simulated network, over one shard that is a list with an epoch. A client streams
 * numbered writes. The whole-store simulation covers the real write path.
 */
import assert from 'node:assert/strict';
import test from '#ava';
import { newestFeatureLevel, pause } from '../../../../src/base/index.js';
import { DefaultSubjects } from '../../../../src/gateway/jetstream-api/default-subjects.js';
import { ReceiverElection } from '../../../../src/gateway/jetstream-api/receiver/election.js';
import type { WriteSink } from '../../../../src/gateway/jetstream-api/receiver/intake.js';
import { ReorderBuffer } from '../../../../src/gateway/jetstream-api/receiver/reorder-buffer.js';
import type { Arrival, Fence, Tenure } from '../../../../src/gateway/jetstream-api/receiver/tenure.js';
import { WriteSubjects } from '../../../../src/gateway/jetstream-api/receiver/write-subjects.js';
import { alwaysSubscribedReception } from '../../../../src/gateway/reception/index.js';
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import { silentLogger } from '../../../support/silent-logger.js';
import { Network } from '../../world/network.js';
import { SimLeaf } from '../../world/sim-leaf.js';
import { SimProcess } from '../../world/sim-process.js';
import { SimWorld } from '../../world/world.js';

const ids = ['n1', 'n2', 'n3'];
const commitMs = 3;

async function start(seed: number, hasLeaf: boolean, knowsRemoteStandbys = true) {
  const world = new SimWorld(seed);
  const network = new Network(world);
  network.faults.jitterMs = 4;
  network.knowsRemoteStandbys = knowsRemoteStandbys;
  const leadership = { mode: 'packed', node: 'n1', successor: 'n2' };
  const settings = { receivers: 'auto', leaderZones: [] as string[] };
  const map = { level: newestFeatureLevel, nodes: ids.map((id) => ({ id, zone: id })), leadership, settings };
  const shard = { epoch: 0, writer: 0, wroteMs: -Infinity, log: [] as number[] };
  const counts = { sent: 0, noResponders: 0 };
  const refused = new Set<number>();
  const lifeOf = (name: string) => new SimProcess(name, world, { rate: 1, wallOffsetMs: 0 });

  function sinkOf(process: SimProcess): WriteSink {
    const fences = new Map<Tenure, Fence>();
    const mayWrite = (tenure: Tenure, arrivedMs: number) => {
      if (tenure.epoch > shard.epoch) {
        shard.epoch = tenure.epoch;
        const idleMs = world.nowMs - shard.wroteMs;
        fences.set(tenure, { formerEpoch: shard.writer, idleMs, confirmedMs: process.clock.nowMs() });
      }
      const fence = fences.get(tenure);
      if (fence !== undefined && tenure.epoch === shard.epoch) return tenure.admits(arrivedMs, fence);
      tenure.onFenced(shard.epoch);
      return false;
    };
    const writes = { pending: 0, succeeded: 0 };
    return {
      execute({ payload }, arrival) {
        writes.pending++;
        process.schedule(commitMs, () => {
          writes.pending--;
          if (arrival !== undefined && !mayWrite(arrival.tenure, arrival.arrivedMs)) return;
          if (arrival !== undefined) Object.assign(shard, { writer: shard.epoch, wroteMs: world.nowMs });
          writes.succeeded++;
          shard.log.push(Number(payload.toString()));
        });
      },
      refuse: ({ payload }) => void refused.add(Number(payload.toString())),
      progress: () => writes,
      isBusy: () => false,
    };
  }

  /** With `probesFirst`, the node serves `$KV.>` only after its probe for JetStream, as a real one does. */
  function boot(nodeId: string, probesFirst = false) {
    const process = lifeOf(nodeId);
    const bus = network.connect(nodeId, process);
    const subjects = new WriteSubjects();
    const reception = { ...alwaysSubscribedReception(bus) };
    const leaf = hasLeaf ? new SimLeaf(network, bus) : undefined;
    leaf?.followServer('n1');
    const ports = { bus, clock: process.clock, logger: silentLogger, leaf, reception, subjects, sink: sinkOf(process) };
    if (probesFirst)
      new DefaultSubjects({ ...ports, cluster: 'c', writeSubjects: subjects, handle() {}, canReplyTo: () => true });
    else subjects.add('$KV.>', 'ringraft-c');
    // The tests change the map in place, which a node never does.
    const deps = { ...ports, cluster: 'c', nodeId, map: () => ({ ...map }), maxBytes: 1e7 };
    const election = new ReceiverElection(deps as never);
    const crash = () => {
      process.end();
      network.disconnect(bus);
    };
    return { ...ports, nodeId, process, election, crash, stop: () => void election.stop().then(crash) };
  }

  const nodes = [boot('n1'), boot('n2'), boot('n3')] as const;
  const client = network.connect('client', lifeOf('client'));
  client.subscribe('client', '_INBOX.client', () => counts.noResponders++);
  const run = (ms: number) => world.runUntil(world.nowMs + ms);
  /** Sends one write every millisecond. */
  const stream = (ms: number) => {
    const write = () =>
      client.publish('client', '$KV.b.k', Buffer.from(String(counts.sent++)), { replyTo: '_INBOX.client' });
    for (let at = 0; at < ms; at++) world.schedule(at, write);
    return run(ms);
  };
  const outcome = async () => {
    await run(300);
    const { log } = shard;
    assert.deepEqual(
      log.filter((number) => refused.has(number)),
      [],
      `seed ${seed}: refused writes were stored`,
    );
    return {
      misordered: log.filter((number, at) => number <= (log[at - 1] ?? -1)).length,
      failed: counts.sent - log.length,
      noResponders: counts.noResponders,
      receivers: nodes
        .filter(({ process, election }) => !process.isDead && election.isReceiver)
        .map(({ nodeId }) => nodeId),
    };
  };
  await run(3000 + world.between(0, 250));
  await stream(50);
  return { network, shard, nodes, client, leadership, settings, boot, run, stream, outcome };
}

async function* clusters() {
  for (const seed of [1, 2, 3, 14]) {
    const hasLeaf = seed % 2 === 0;
    yield { ...(await start(seed, hasLeaf)), hasLeaf, seed: `seed ${seed}` };
  }
}

const messageOf = (subject: string) => ({ subject, replyTo: 'inbox', payload: Buffer.alloc(0) }) as never;
const flawless = { misordered: 0, failed: 0, noResponders: 0 };

test('the receiver follows the leading node, and hands over when it stops, without failing a write', async (t) => {
  for await (const { nodes, leadership, stream, outcome, seed } of clusters()) {
    leadership.node = 'n3';
    await stream(700);
    t.deepEqual(await outcome(), { ...flawless, receivers: ['n3'] }, seed);
    nodes[2].stop();
    await stream(400);
    t.deepEqual(await outcome(), { ...flawless, receivers: ['n2'] }, seed);
  }
});

test('a successor that stops during the hand-over passes the writes on', async (t) => {
  for await (const { nodes, stream, outcome, seed } of clusters()) {
    nodes[0].stop();
    await stream(20);
    nodes[1].stop();
    await stream(800);
    t.deepEqual(await outcome(), { ...flawless, receivers: ['n3'] }, seed);
  }
});

test('a change of the setting receivers fails no write', async (t) => {
  for await (const { settings, stream, outcome, seed } of clusters()) {
    settings.receivers = 'all';
    await stream(500);
    t.like(await outcome(), { failed: 0, receivers: [] }, seed);
    settings.receivers = 'auto';
    await stream(1500);
    t.like(await outcome(), { failed: 0, receivers: ['n1'] }, seed);
  }
});

test('a crash fails the writes in flight, and without a standby those of 100 ms', async (t) => {
  for await (const { nodes, stream, outcome, hasLeaf, seed } of clusters()) {
    nodes[0].crash();
    await stream(400);
    const result = await outcome();
    t.like(result, { misordered: 0, receivers: ['n2'], ...(hasLeaf && { noResponders: 0 }) }, seed);
    t.true(result.failed < (hasLeaf ? 20 : 100), `${seed}: ${result.failed} failed`);
  }
});

test('a crash of either node during a hand-over reorders nothing', async (t) => {
  for (const victim of [0, 1] as const) {
    for await (const { nodes, stream, run, outcome, seed } of clusters()) {
      nodes[0].stop();
      await stream(30);
      nodes[victim].crash();
      await stream(300);
      await run(4000);
      await stream(50);
      t.like(await outcome(), { misordered: 0, receivers: [victim === 0 ? 'n2' : 'n3'] }, seed);
    }
  }
});

test('a frozen receiver is outvoted, and after it thaws writes nothing that it still holds', async (t) => {
  for await (const { nodes, stream, run, outcome, seed } of clusters()) {
    nodes[0].process.pause();
    await stream(20);
    nodes[1].reception.outvotingWeight = 64;
    await run(2500);
    const before = (await outcome()).failed;
    await stream(500);
    t.true((await outcome()).failed - before < 25, seed);
    nodes[0].process.resume();
    nodes[1].reception.outvotingWeight = 1;
    await stream(1000);
    t.like(await outcome(), { misordered: 0, receivers: ['n1'] }, seed);
  }
});

test('a node that reaches two rival receivers replaces both', async (t) => {
  for await (const { network, nodes, stream, outcome, seed } of clusters()) {
    network.cutLink('n1', 'n2', 0);
    network.cutLink('n2', 'n1', 0);
    await stream(3000);
    for (const { reception } of nodes.slice(0, 2)) Object.assign(reception, { isCutOff: true, hasBetterCover: true });
    await stream(1000);
    const { failed } = await outcome();
    await stream(200);
    t.like(await outcome(), { misordered: 0, failed, receivers: ['n3'] }, seed);
  }
});

test('a node that two rival receivers invite in turn refuses no write that it stores', async (t) => {
  for await (const { network, nodes, run, stream, outcome, hasLeaf, seed } of clusters()) {
    await run(50);
    for (const other of ['n1', 'client']) {
      network.cutLink('n2', other, 0);
      network.cutLink(other, 'n2', 0);
    }
    await run(2000);
    t.deepEqual((await outcome()).receivers, ['n1', 'n2'], seed);
    // n3 accepts this invitation, and then yields to n1, which has been writing.
    nodes[1].stop();
    // Where no standby would hide a gap, n2 also takes 2.5 s to finish its writes, which is longer than n1 waits for a silent node.
    const { clock } = nodes[1];
    const doneMs = clock.nowMs() + (hasLeaf ? 0 : 2500);
    nodes[1].sink.progress = () => ({ pending: Number(clock.nowMs() < doneMs), succeeded: clock.nowMs() });
    await stream(40);
    nodes[0].stop();
    await stream(3500);
    t.like(await outcome(), { misordered: 0, noResponders: 0, receivers: ['n3'] }, seed);
  }
});

test('a write that arrives late on the former connection of the receiver keeps its place', async (t) => {
  for await (const { network, nodes, run, stream, outcome, seed } of clusters()) {
    await run(100);
    const [member] = network.subscribersOf('$KV.b.k').filter(({ isStandby }) => !isStandby);
    const late: BusMessage[] = [];
    network.intercept = ({ message }) => message.subject !== '$KV.b.k' || late.push(message) < 0;
    await stream(1);
    network.intercept = () => true;
    nodes[0].bus.setConnected(false);
    nodes[0].bus.setConnected(true);
    await run(2);
    await stream(20);
    for (const message of late) member?.handler(message);
    t.deepEqual([late.length, await outcome()], [1, { ...flawless, receivers: ['n1'] }], seed);
  }
});

test('a node that reconnects while it holds writes does not sort them by copies from two connections', async (t) => {
  for (const isSuccessor of [true, false]) {
    const { network, nodes, run, stream, outcome } = await start(1, false);
    const { bus } = nodes[isSuccessor ? 1 : 0];
    const reconnect = () => [false, true].map((isConnected) => bus.setConnected(isConnected));
    await run(100);
    if (isSuccessor) nodes[0].stop();
    else reconnect();
    await run(25);
    const members = ['tap-', 'ringraft-'].map((prefix) =>
      network.subscribersOf('$KV.b.k').findLast(({ queue }) => queue?.startsWith(prefix)),
    );
    let late: BusMessage | undefined;
    network.intercept = ({ message }) => {
      if (message.subject === '$KV.b.k') late = message;
      return message.subject !== '$KV.b.k';
    };
    await stream(1);
    network.intercept = () => true;
    reconnect();
    await stream(15);
    assert(late !== undefined, 'a write was held back');
    for (const member of members) {
      assert(member !== undefined, 'the subject has a member in both groups');
      member.handler(late);
    }
    await run(1000);
    const { misordered, receivers } = await outcome();
    t.deepEqual([misordered, receivers.length], [0, 1], `successor: ${isSuccessor}`);
  }
});

test('a successor that reconnects at any step of a hand-over fails writes only briefly', async (t) => {
  for (const afterMs of [2, 4, 6, 8, 30, 90]) {
    const { nodes, stream, outcome } = await start(1, false);
    nodes[0].stop();
    await stream(afterMs);
    for (const isConnected of [false, true]) nodes[1].bus.setConnected(isConnected);
    await stream(2500);
    const { misordered, failed, receivers } = await outcome();
    t.deepEqual([misordered, receivers.length], [0, 1]);
    t.true(failed < 500, `after ${afterMs} ms: ${failed} failed`);
  }
});

test('both nodes of a hand-over report that they get writes, which keeps their lanes in place', async (t) => {
  const { nodes, stream } = await start(1, false);
  nodes[0].stop();
  await stream(30);
  t.deepEqual(
    nodes.map(({ election }) => election.getsWrites),
    [true, true, false],
  );
});

test('rivals that claim the role at the same time have different epochs', async (t) => {
  const { network, nodes, shard, stream, run } = await start(1, false);
  shard.epoch += 1e6;
  await stream(1000);
  network.cutLink('n2', 'n3', 0);
  network.cutLink('n3', 'n2', 0);
  nodes[0].crash();
  const epochs = new Set<number>();
  for (const { sink } of nodes)
    sink.execute = (_message, arrival) => void epochs.add((arrival as Arrival).tenure.epoch);
  await run(3000);
  await stream(50);
  t.is(epochs.size, 2);
});

test('a node that was cut off yields to the receiver that has been writing', async (t) => {
  for await (const { network, leadership, run, stream, outcome, seed } of clusters()) {
    leadership.mode = 'spread';
    for (const other of ['n1', 'n2', 'client']) {
      network.cutLink('n3', other, 0);
      network.cutLink(other, 'n3', 0);
    }
    await run(2000);
    t.deepEqual((await outcome()).receivers, ['n1', 'n3'], seed);
    network.healAllLinks();
    await run(400);
    await stream(100);
    t.deepEqual(await outcome(), { ...flawless, receivers: ['n1'] }, seed);
  }
});

test('a receiver whose writes are stuck hands over all the same', async (t) => {
  const { nodes, run, outcome } = await start(1, false);
  nodes[0].sink.progress = () => ({ pending: 1, succeeded: 0 });
  nodes[0].stop();
  await run(2000);
  t.deepEqual(await outcome(), { ...flawless, receivers: ['n2'] });
});

test('a receiver that a resigned rival has fenced claims again at once', async (t) => {
  const { shard, stream, outcome } = await start(1, false);
  shard.epoch += 1e6;
  await stream(500);
  const result = await outcome();
  t.like(result, { misordered: 0, noResponders: 0, receivers: ['n1'] });
  t.true(result.failed < 60, `${result.failed} failed`);
});

test('a node serves the subjects that the receiver lacks', async (t) => {
  const { nodes, run, stream, outcome } = await start(1, false);
  await run(50);
  nodes[0].subjects.remove('$KV.>');
  await run(300);
  await stream(50);
  t.like(await outcome(), { failed: 0, receivers: ['n1'] });
});

test('a receiver that restarts keeps the order while its probe for JetStream is unanswered', async (t) => {
  for await (const { nodes, boot, stream, outcome, seed } of clusters()) {
    nodes[2].bus.subscribe('client', '$JS.API.INFO', () => {});
    await stream(50);
    nodes[0].crash();
    const restarted = boot('n1', true);
    await stream(2000);
    const { misordered, failed } = await outcome();
    t.is(misordered, 0, seed);
    t.true(failed < 100, `${seed}: ${failed} failed`);
    t.true(restarted.election.isReceiver, seed);
  }
});

test('nodes that all restart choose a receiver once their probes for JetStream have timed out', async (t) => {
  const { nodes, client, boot, run, stream, outcome } = await start(1, false);
  client.subscribe('client', '$JS.API.INFO', () => {});
  await run(50);
  for (const { crash } of nodes) crash();
  const restarted = ids.map((id) => boot(id, true));
  await run(2500);
  await stream(100);
  t.like(await outcome(), flawless);
  t.is(restarted.filter(({ election }) => election.isReceiver).length, 1);
});

test('with spread leaders the receiver moves to the zone of the leaders', async (t) => {
  const { leadership, settings, stream, outcome } = await start(1, false);
  leadership.mode = 'spread';
  settings.leaderZones = ['n3'];
  await stream(600);
  t.deepEqual(await outcome(), { ...flawless, receivers: ['n3'] });
});

test('a write may follow its copy slowly, but is refused once a later write has passed it', async (t) => {
  const world = new SimWorld(1);
  const delivered: string[] = [];
  const { clock } = new SimProcess('n1', world, { rate: 1, wallOffsetMs: 0 });
  const buffer = new ReorderBuffer(clock, ({ message }) => delivered.push(message.subject));
  const add = (subject: string) => buffer.add({ message: messageOf(subject), arrivedMs: 0 });
  buffer.start([]);
  for (const subject of ['slow', 'passed', 'third', 'fourth']) buffer.reserveSlot(messageOf(subject));
  await world.runUntil(500);
  t.true(add('slow') && add('fourth') && add('third'));
  await world.runUntil(600);
  t.false(add('passed'));
  t.deepEqual(delivered, ['slow', 'third', 'fourth']);
});

test('a write that overtakes its copy takes the turn of the copy, and one without a copy keeps its own', async (t) => {
  const world = new SimWorld(1);
  const delivered: string[] = [];
  const { clock } = new SimProcess('n1', world, { rate: 1, wallOffsetMs: 0 });
  const buffer = new ReorderBuffer(clock, ({ message }) => delivered.push(message.subject));
  const writeOf = (subject: string) => ({ message: messageOf(subject), arrivedMs: 0 });
  buffer.reserveSlot(messageOf('b'));
  buffer.start([...'bad'].map(writeOf), 2);
  for (const subject of 'ce') buffer.add(writeOf(subject));
  for (const subject of 'cde') buffer.reserveSlot(messageOf(subject));
  t.is(delivered.join(''), 'abcde');
  for (const subject of 'fg') buffer.add(writeOf(subject));
  buffer.reserveSlot(messageOf('g'));
  await world.runUntil(100);
  t.is(delivered.join(''), 'abcdefg');
});

test('a receiver whose polls wait behind a burst is not replaced', async (t) => {
  const { network, nodes, stream, outcome } = await start(1, false);
  nodes[0].sink.isBusy = () => true;
  network.intercept = ({ from, to }) => to !== 'n1' || from === 'client';
  await stream(3000);
  t.deepEqual(await outcome(), { ...flawless, receivers: ['n1'] });
});

test('a standby whose leaf link follows a new leading node takes no writes from the receiver', async (t) => {
  for (const seed of [1, 2, 3]) {
    const { nodes, leadership, stream, outcome } = await start(seed, true, false);
    leadership.node = 'n3';
    for (const { election } of nodes) election.onMap();
    nodes[1].leaf?.followServer('n3');
    await stream(700);
    t.deepEqual(await outcome(), { ...flawless, receivers: ['n3'] }, `seed ${seed}`);
  }
});

test('a pause of the receiver for under two seconds fails no write', async (t) => {
  for await (const { nodes, stream, run, outcome, seed } of clusters()) {
    nodes[0].process.pause();
    await run(1700);
    await stream(290);
    nodes[0].process.resume();
    await stream(300);
    t.deepEqual(await outcome(), { ...flawless, receivers: ['n1'] }, seed);
  }
});

test('a node does not take the silence of its own nats-server for that of the receiver', async (t) => {
  const { network, nodes, run, stream, outcome } = await start(1, false);
  const { bus, process } = nodes[1];
  const thawed = pause(process.clock, 3000);
  bus.flush = () => thawed;
  network.intercept = ({ from, to }) => from !== 'n2' && to !== 'n2';
  await run(3000);
  network.intercept = () => true;
  await stream(500);
  t.deepEqual(await outcome(), { ...flawless, receivers: ['n1'] });
});

test('a standby that takes over never leaves the writes to its tap alone', async (t) => {
  for (const event of ['the leaf link fails', 'a third node leads']) {
    const { nodes, leadership, stream, outcome } = await start(2, true);
    nodes[0].crash();
    if (event === 'the leaf link fails') await nodes[1].leaf?.close();
    await stream(20);
    if (event === 'a third node leads') leadership.node = 'n3';
    nodes[1].election.onMap();
    await stream(700);
    const { failed, noResponders } = await outcome();
    t.true(failed - noResponders < 25, `${event}: ${failed - noResponders} writes lost`);
  }
});

test('each connection of a receiver has its own tap, because NATS may keep the former one', async (t) => {
  const { network, nodes, run } = await start(1, false);
  const queues = new Set<string | undefined>();
  for (let reconnects = 0; reconnects < 2; reconnects++) {
    for (const isConnected of [false, true]) nodes[0].bus.setConnected(isConnected);
    await run(100);
    for (const { queue } of network.subscribersOf('$KV.b.k')) if (queue?.startsWith('tap')) queues.add(queue);
  }
  t.is(queues.size, 2);
});

test('a large write whose copy follows slowly does not count as overtaken', async (t) => {
  const world = new SimWorld(1);
  const verdicts: unknown[] = [];
  const { clock } = new SimProcess('n1', world, { rate: 1, wallOffsetMs: 0 });
  const buffer = new ReorderBuffer(clock, (_, mayBeOvertaken) => verdicts.push(mayBeOvertaken));
  buffer.start([]);
  for (const [bytes, copyAfterMs] of [
    [1, 0],
    [1e6, 200],
    [2, 200],
  ] as const) {
    const message = { subject: 'k', replyTo: 'inbox', payload: Buffer.alloc(bytes) } as BusMessage;
    buffer.add({ message, arrivedMs: 0 });
    await world.runUntil(world.nowMs + copyAfterMs);
    buffer.reserveSlot(message);
  }
  t.deepEqual(verdicts, [false, false, true]);
});
