/**
 * Goal: a node with old data starts only when no other kvd is left in its cluster, and marks nothing before all nodes run
 * this version. Method: starting nodes and scripted running ones share a bus on a virtual clock.
 */
import test from '#ava';
import { lowestServedLevel, type NodeId, newestFeatureLevel, seededRandom } from '../../../../../src/base/index.js';
import { decideBootstrap } from '../../../../../src/node/cluster/bootstrap/bootstrap.js';
import { respondWhileStarting, stateWithoutMap } from '../../../../../src/node/cluster/bootstrap/startup-responder.js';
import { passUpgradeBarrier } from '../../../../../src/node/cluster/bootstrap/upgrade-barrier.js';
import { adminSubject, type ClusterMap, joiningSubject, mapSubject } from '../../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { aDirectory, aMap, n1, n2, n3, n4 } from '../fake-system.js';

const oldLevel = 14;
const oldMap = (nodes: readonly NodeId[], epoch = 5): ClusterMap => aMap(1, nodes, { epoch, level: oldLevel });

class Site {
  readonly clock = new VirtualClock();
  readonly bus = new LocalBus(this.clock);
  readonly stopping = new AbortController();

  /** Starts a node of this version. Once it has passed, it responds as a running node. */
  start(nodeId: NodeId, map = oldMap([n1, n2, n3]), directory = aDirectory(oldLevel)) {
    const node = { directory, hasPassed: false, reason: '', done: Promise.resolve() };
    const onNotServing = (reason = ''): void => {
      node.reason = reason;
    };
    const { bus, clock } = this;
    const deps = {
      bus,
      clock,
      logger: silentLogger,
      nodeId,
      directory,
      onNotServing,
      stopSignal: this.stopping.signal,
    };
    node.done = passUpgradeBarrier(deps, map).then(() => {
      node.hasPassed = true;
      this.respond(adminSubject('test', nodeId), { founding: 'established', dataFormat: directory.current });
    });
    return node;
  }

  respond(subject: string, response: object) {
    return this.bus.subscribe('client', subject, ({ replyTo = '' }) =>
      this.bus.publish('client', replyTo, Buffer.from(JSON.stringify(response))),
    );
  }

  runPreviousKvd(nodeId: NodeId) {
    return this.respond(adminSubject('test', nodeId), { founding: 'established' });
  }
}

const statesOf = (...nodes: ReturnType<Site['start']>[]) =>
  nodes.map(({ hasPassed, directory }) => [hasPassed, directory.current]);
const waiting = [false, oldLevel];
const passed = [true, lowestServedLevel];

test('nodes wait unmarked for a member that is down or runs the previous kvd, and name both ways on', async (t) => {
  const site = new Site();
  const nodes = [site.start(n1), site.start(n2)];
  await site.clock.advance(30_000);
  const previous = site.runPreviousKvd(n3);
  await site.clock.advance(30_000);
  t.deepEqual(statesOf(...nodes), [waiting, waiting]);
  t.regex(nodes[0]?.reason ?? '', /^waiting for n3 .* Start this release on n3 .*, or start the previous kvd here/);
  previous.unsubscribe();
  nodes.push(site.start(n3));
  await site.clock.advance(2000);
  t.deepEqual(statesOf(...nodes), [passed, passed, passed]);
  t.is(nodes[0]?.reason, '');
});

test('a second process under the name of a node that still runs the previous kvd opens nothing', async (t) => {
  const site = new Site();
  site.runPreviousKvd(n3);
  const nodes = [n1, n2, n3].map((id) => site.start(id));
  await site.clock.advance(30_000);
  t.deepEqual(statesOf(...nodes), [waiting, waiting, waiting]);
});

test('a marked node waits for a member that has returned to the previous kvd, and offers no way back', async (t) => {
  const site = new Site();
  const nodes = [n1, n2].map((id) => site.start(id, undefined, aDirectory(lowestServedLevel)));
  site.runPreviousKvd(n3);
  await site.clock.advance(30_000);
  t.false(nodes.some(({ hasPassed }) => hasPassed));
  t.notRegex(nodes[0]?.reason ?? '', /previous kvd/);
});

test('no node passes while a member cannot mark its directory', async (t) => {
  const site = new Site();
  const nodes = [site.start(n1), site.start(n2)];
  site.respond(adminSubject('test', n3), { founding: 'established', dataFormat: oldLevel });
  await site.clock.advance(30_000);
  t.false(nodes.some(({ hasPassed }) => hasPassed));
  t.regex(nodes[0]?.reason ?? '', /^waiting for n3 to mark/);
});

test('a member without a map is marked at the request of the others, once all run this version', async (t) => {
  const site = new Site();
  const directory = aDirectory(1);
  respondWhileStarting({ bus: site.bus, directory }, joiningSubject('test', n3), {
    founding: () => stateWithoutMap(directory),
    waitReason: () => 'it has no map',
  });
  const map = { ...oldMap([n1, n2, n3]), foundingId: 'a'.repeat(16) };
  const first = site.start(n1, map);
  await site.clock.advance(5000);
  t.is(directory.current, 1);
  const second = site.start(n2, map);
  await site.clock.advance(1000);
  t.deepEqual([...statesOf(first, second), directory.current], [passed, passed, lowestServedLevel]);
});

test('an empty node beside waiting ones advises neither a forced recovery nor a new cluster', async (t) => {
  const site = new Site();
  const { bus, clock } = site;
  site.start(n2);
  const warnings: string[] = [];
  void decideBootstrap({
    bus,
    clock,
    logger: { ...silentLogger, warn: (_, message) => void warnings.push(message) },
    random: seededRandom(1),
    nodeId: n1,
    directory: aDirectory(1),
    firstStartPhase: 'none',
    foundingMap: aMap(1, [n1, n2, n3], { epoch: 0 }),
  });
  await clock.advance(5000);
  t.regex(warnings.join('\n'), /^cluster test waits for all its nodes to run this release[^\n]*$/);
});

test('an empty node under the name of the only founding node opens the barrier, and founds no cluster', async (t) => {
  const site = new Site();
  const { bus, clock } = site;
  const joinedNodes = [site.start(n2), site.start(n3)];
  await clock.advance(1010);
  const bootstrap = decideBootstrap({
    bus,
    clock,
    logger: silentLogger,
    random: seededRandom(1),
    nodeId: n1,
    directory: aDirectory(1),
    firstStartPhase: 'none',
    foundingMap: aMap(1, [n1], { epoch: 0 }),
  });
  await clock.advance(10_000);
  t.deepEqual(statesOf(...joinedNodes), [passed, passed]);
  site.respond(mapSubject('test'), { map: oldMap([n1, n2, n3]) });
  t.like(await clock.until(bootstrap), { mayBootstrap: false, map: { epoch: 5 } });
});

test('the members are those of the newest saved map', async (t) => {
  const grown = new Site();
  const stale = [grown.start(n1), grown.start(n2), grown.start(n3, oldMap([n1, n2, n3, n4], 6))];
  await grown.clock.advance(30_000);
  t.deepEqual(statesOf(...stale), [waiting, waiting, waiting], 'n4 has joined');

  const shrunk = new Site();
  const nodes = [shrunk.start(n1), shrunk.start(n2, oldMap([n1, n2], 6))];
  await shrunk.clock.advance(1000);
  t.deepEqual(statesOf(...nodes), [passed, passed], 'n3 was removed');
});

test('a running node of the previous kvd that no saved map lists keeps the barrier closed', async (t) => {
  const site = new Site();
  site.respond(mapSubject('test'), { map: oldMap([n1, n2, n4], 6) });
  const nodes = [n1, n2].map((id) => site.start(id, oldMap([n1, n2])));
  await site.clock.advance(30_000);
  t.deepEqual(statesOf(...nodes), [waiting, waiting]);
});

test('a map at a served level opens the barrier, unless it belongs to another cluster', async (t) => {
  const site = new Site();
  const lineage = (digit: string) => ({ cluster: digit.repeat(16), buckets: {}, removed: [] });
  const served = (digit: string) => ({ map: { ...oldMap([n1, n2, n3], 9), level: 18, lineage: lineage(digit) } });
  const node = site.start(n1, { ...oldMap([n1, n2, n3]), level: 17, lineage: lineage('a') });
  site.respond(mapSubject('test'), served('b'));
  for (const id of [n2, n3])
    site.respond(adminSubject('test', id), { founding: 'established', clusterId: 'b'.repeat(16), dataFormat: 19 });
  await site.clock.advance(30_000);
  t.false(node.hasPassed);
  site.respond(mapSubject('test'), served('a'));
  await site.clock.advance(1000);
  t.true(node.hasPassed);
});

test('a node of a served level, or with a directory above it, asks no other node', async (t) => {
  const site = new Site();
  await site.start(n1, { ...oldMap([n1, n2, n3]), level: lowestServedLevel }).done;
  await site.start(n2, undefined, aDirectory(newestFeatureLevel)).done;
  t.deepEqual(site.bus.published, []);
});

test('a waiting node refuses other requests with its reason, and leaves nothing behind when it is stopped', async (t) => {
  const site = new Site();
  const { clock, bus, stopping } = site;
  const { done } = site.start(n1);
  await clock.advance(1000);
  const { payload } = await clock.until(bus.request(adminSubject('test', n1), Buffer.from('{"op":"status"}')));
  t.regex(JSON.parse(payload.toString()).error.message, /^waiting for n2, n3 /);
  stopping.abort();
  await t.throwsAsync(clock.until(done), { code: 'CLOSED' });
  await clock.advance(10);
  t.is(clock.pendingTimers, 0);
});
