/**
 * Goal: commands that change one local cluster at the same time keep each other's changes, so `kvctl down` finds every process.
 * Method: real processes that write the same files at once, and commands that are interleaved on a fake local cluster.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from '#ava';
import { systemClock } from '../../../../src/base/index.js';
import { readMembership, recordAdded, startLocalNode } from '../../../../src/tools/local-cluster/index.js';
import { FakeLocal } from '../../../support/fakes/fake-local.js';

const moduleUrl = (name: string): string =>
  new URL(`../../../../src/tools/local-cluster/${name}.js`, import.meta.url).href;

function localOf(t: ExecutionContext): FakeLocal {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  return local;
}

function runScript(t: ExecutionContext, script: string, ...args: string[]): ChildProcess {
  const child = spawn(process.execPath, ['--input-type=module', '-e', script, ...args], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.teardown(() => void child.kill('SIGKILL'));
  return child;
}

const untilOutput = (child: ChildProcess) => once(child.stdout as NodeJS.ReadableStream, 'data');

test('two processes that add and start nodes at once record all of them', async (t) => {
  const local = localOf(t);
  const count = 15;
  const script = `
    import { recordAdded, startLocalNode, readState } from '${moduleUrl('index')}';
    const [stateDirectory, name] = process.argv.slice(1);
    const start = () => {
      // Starting a process takes a moment.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
      return { pid: 1, startTime: undefined };
    };
    const control = { stateDirectory, processes: { start, isRunning: () => true }, currentState: () => readState(stateDirectory) };
    console.log('ready');
    for await (const _ of process.stdin);
    for (let at = 0; at < ${count}; at++) {
      recordAdded(stateDirectory, { id: name + at, zone: 'z', weight: 1 });
      startLocalNode(control, name + at);
    }`;
  const children = ['a', 'b'].map((name) => runScript(t, script, local.directory, name));
  const exits = children.map(async (child) => (await once(child, 'exit'))[0]);
  await Promise.all(children.map(untilOutput));
  for (const child of children) child.stdin?.end();
  t.deepEqual(await Promise.all(exits), [0, 0]);
  t.is(readMembership(local.directory).added.length, 2 * count);
  t.is(local.recordedState.nodes.length, 3 + 2 * count);
});

test('a command that is killed while it holds the lock blocks no later one', async (t) => {
  const local = localOf(t);
  const script = `
    import { writeSync } from 'node:fs';
    import { withStateLock } from '${moduleUrl('state-lock')}';
    withStateLock(process.argv[1], () => {
      writeSync(1, 'locked');
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600_000);
    });`;
  const child = runScript(t, script, local.directory);
  await Promise.race([untilOutput(child), once(child, 'exit')]);
  const lockFiles = () => readdirSync(local.directory).filter((name) => name.startsWith('lock-'));
  t.is(lockFiles().length, 1);
  child.kill('SIGKILL');
  await once(child, 'exit');
  recordAdded(local.directory, { id: 'n4', zone: 'z', weight: 1 });
  t.is(readMembership(local.directory).added.length, 1);
  t.deepEqual(lockFiles(), []);
});

test('up leaves alone a cluster that another up is starting', async (t) => {
  const local = localOf(t);
  for (const id of ['n1', 'n2', 'n3']) local.kill(id);
  const script = `
    import { withStartLock } from '${moduleUrl('state-lock')}';
    await withStartLock(process.argv[1], () => {}, () => new Promise((done) => {
      console.log('starting');
      process.stdin.once('data', done);
    }));`;
  await untilOutput(runScript(t, script, local.directory));
  const before = local.recordedState;
  const { code, err } = await local.run(['up'], { clock: systemClock, signal: AbortSignal.timeout(300) });
  t.not(code, 0);
  t.regex(err, /^waiting for another `kvctl up`/);
  t.deepEqual([local.signals, local.recordedState], [[], before]);
});

test('down ends a node that was started while it waited for the others', async (t) => {
  const local = localOf(t);
  local.kill('n3');
  const { isRunning } = local.processes;
  let hasStarted = false;
  // n1 does not end until n3 has been started.
  const n1 = local.recordedState.nodes[0];
  local.processes.isRunning = (target) => (target.pid === n1?.pid && !hasStarted) || isRunning(target);
  const down = local.run(['down'], { clock: systemClock });
  while (local.signals.length === 0) await sleep(1);
  startLocalNode(
    { stateDirectory: local.directory, processes: local.processes, currentState: () => local.recordedState } as never,
    'n3',
  );
  hasStarted = true;
  t.is((await down).code, 0);
  t.false(local.isNodeRunning('n3'));
});
