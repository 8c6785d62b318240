/**
 * Goal: the processes of a machine are started, restarted and stopped as documented. Method: fake child processes, in
 * virtual time.
 */
import test from '#ava';
import { nodeId } from '../../../../../src/base/index.js';
import type { NodeProcessSpec } from '../../../../../src/kvd/daemon/index.js';
import { multiProcessPages } from '../../../../../src/kvd/daemon/processes/multi-process.js';
import { type ChildEvents, NodeProcessSupervisor } from '../../../../../src/kvd/daemon/processes/supervisor.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

function fixture(...roles: readonly NodeProcessSpec['role'][]) {
  const clock = new VirtualClock();
  const happened: string[] = [];
  const children = new Map<string, ChildEvents>();
  const members = roles.map((role, at) => ({
    nodeId: nodeId(`p${at + 1}`),
    directory: '',
    role,
    memoryBytes: undefined,
  }));
  const startChild = ({ nodeId }: NodeProcessSpec, events: ChildEvents) => {
    children.set(nodeId, events);
    happened.push(`start ${nodeId}`);
    return { pid: 1, signal: (signal: string) => happened.push(`${signal} ${nodeId}`), requestStatus: () => {} };
  };
  const supervisor = new NodeProcessSupervisor({ clock, logger: silentLogger, startChild }, members);
  const child = (name: string) => children.get(name) as ChildEvents;
  return { clock, supervisor, child, ended: supervisor.run(), since: () => happened.splice(0) };
}

test('a new sibling waits until the first node serves, and one that is already a member does not', (t) => {
  const { child, since } = fixture('first', 'joined', 'new');
  t.deepEqual(since(), ['start p1', 'start p2']);
  child('p2').onMessage({ type: 'serving' });
  t.deepEqual(since(), []);
  child('p1').onMessage({ type: 'serving' });
  child('p1').onMessage({ type: 'serving' });
  t.deepEqual(since(), ['start p3']);
});

test('the restart backoff doubles up to 30 s, and resets after a stable run', async (t) => {
  const { clock, child, since } = fixture('first', 'joined');
  since();
  for (const pauseMs of [250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]) {
    child('p2').onExit('SIGKILL');
    await clock.advance(pauseMs - 1);
    t.deepEqual(since(), []);
    await clock.advance(1);
    t.deepEqual(since(), ['start p2']);
  }
  await clock.advance(60_000);
  child('p2').onExit(1);
  await clock.advance(250);
  t.deepEqual(since(), ['start p2']);
});

test('an invalid configuration stops all children at startup, and none later', async (t) => {
  const early = fixture('first', 'joined');
  early.child('p1').onExit(2);
  t.is(early.since().at(-1), 'SIGTERM p2');
  early.child('p2').onExit(0);
  t.is(await early.ended, 2);

  const late = fixture('first', 'joined');
  late.since();
  late.child('p1').onMessage({ type: 'serving' });
  late.child('p1').onExit(2);
  await late.clock.advance(250);
  t.deepEqual(late.since(), ['start p1']);
});

test('the supervisor exits once other processes have the names of all its nodes', async (t) => {
  const { clock, supervisor, child, ended } = fixture('first', 'joined');
  for (const name of ['p1', 'p2']) child(name).onMessage({ type: 'serving' });
  child('p1').onExit(3);
  await clock.advance(250);
  child('p1').onMessage({ type: 'serving' });
  child('p2').onExit(3);
  t.false(supervisor.isStopping);
  child('p1').onExit(3);
  t.is(await clock.until(ended), 3);
});

test('a stop restarts no child, and its exit code reports a failed child', async (t) => {
  for (const [ending, exitCode] of [
    [0, 0],
    ['SIGTERM', 0],
    [1, 1],
    ['SIGKILL', 1],
  ] as const) {
    const { clock, supervisor, child, since, ended } = fixture('first', 'joined');
    child('p2').onExit(1);
    since();
    supervisor.stop();
    await clock.advance(60_000);
    t.deepEqual(since(), ['SIGTERM p1']);
    child('p1').onExit(ending);
    t.is(await ended, exitCode);
  }
});

test('a node that has left is stopped permanently, and a silent one makes the supervisor unready', async (t) => {
  const { clock, supervisor, child, since } = fixture('first', 'joined', 'leaving');
  since();
  child('p3').onMessage({ type: 'left' });
  child('p3').onExit(0);
  await clock.advance(60_000);
  t.deepEqual(since(), ['SIGTERM p3']);
  const page = multiProcessPages(supervisor, 'test')['/readyz']();
  child('p1').onMessage({ type: 'status', status: { shards: [], counters: {}, wal: {}, diskSpeed: {} } as never });
  t.deepEqual(await clock.until(page), { status: 503, text: 'p2: it is not serving' });
});
