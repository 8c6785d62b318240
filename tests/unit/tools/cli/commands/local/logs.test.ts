/** Goal: `kvctl logs` prints whole lines, once each and in the order of time. Method: log files that a test writes. */
import { appendFileSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { type FakeRunOptions, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';
import { inDirectory } from '../../../../../support/temporary-directory.js';

const nodeLine = (second: number, msg: string, fields = {}): string =>
  `${JSON.stringify({ level: 40, time: new Date(2030, 0, 2, 3, 4, second).toISOString(), node: 'n1', ...fields, msg })}\n`;

function append(directory: string, source: string, text: string): void {
  mkdirSync(join(directory, 'logs'), { recursive: true });
  appendFileSync(join(directory, 'logs', `${source}.log`), text);
}

async function logs(directory: string, args: readonly string[], options: FakeRunOptions = {}) {
  const { code, out, err } = await kvctl(['logs', '--state-dir', directory, ...args], { env: {}, ...options });
  return { code, out: out.toString(), err };
}

test('the logs of a stopped cluster are merged by time, and a stack trace stays in its place', (t) =>
  inDirectory('logs', async (directory) => {
    append(directory, 'n1', `${nodeLine(5, 'lost NATS', { lane: 'raft', why: 'no pong' })}Error: \u001b[2J\n`);
    append(directory, 'n1', nodeLine(7, 'stopping'));
    append(directory, 'nats', '[12] 2030/01/02 03:04:06.000123 [INF] Server is ready\n');
    t.deepEqual((await logs(directory, [])).out.split('\n'), [
      '2030-01-02 03:04:05  n1    warn   lost NATS lane=raft why="no pong"',
      '2030-01-02 03:04:05  n1           Error: \\x1b[2J',
      '2030-01-02 03:04:06  nats  info   Server is ready',
      '2030-01-02 03:04:07  n1    warn   stopping',
      '',
    ]);
    t.is((await logs(directory, ['n1', '-n', '1', '-o', 'raw'])).out, nodeLine(7, 'stopping'));
    t.like(JSON.parse((await logs(directory, ['nats', '-o', 'json'])).out), { source: 'nats', level: 'info' });
    t.like(await logs(directory, ['n9']), {
      code: 3,
      err: 'kvctl: NOT_FOUND: the local cluster has no log of "n9", only of n1, nats\n',
    });
  }));

test('the last lines of a long log are whole', (t) =>
  inDirectory('logs', async (directory) => {
    const lines = Array.from({ length: 3000 }, (_, at) => `${at} ${'é'.repeat(100)}\n`);
    append(directory, 'n1', lines.join(''));
    for (const count of [0, 1, 318, 319, 2999, 5000]) {
      const { out } = await logs(directory, ['--lines', String(count), '-o', 'raw']);
      t.is(out, lines.slice(Math.max(0, lines.length - count)).join(''), `${count} lines`);
    }
  }));

test('--follow prints a line once it is complete, and finds the log of a new node', (t) =>
  inDirectory('logs', async (directory) => {
    append(directory, 'n1', 'one\ntw');
    const interrupt = new AbortController();
    const steps = [
      () => append(directory, 'n1', 'o\n'),
      () => append(directory, 'n4', 'three\n'),
      () => interrupt.abort(),
    ];
    const options = { signal: interrupt.signal, clock: fastForwardClock(), onOutput: () => steps.shift()?.() };
    t.like(await logs(directory, ['--follow', '-o', 'raw'], options), { code: 130, out: 'one\ntwo\nthree\n' });
  }));

test('for another cluster, it says where the logs are', (t) =>
  inDirectory('logs', async (directory) => {
    for (const { code, err } of [await logs(directory, []), await kvctl(['logs', '--server', 'nats://a:1'])]) {
      t.is(code, 2);
      t.regex(err, /each kvd logs to its standard output/);
    }
  }));
