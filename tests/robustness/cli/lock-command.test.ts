/**
 * Goal: no process of a `kvctl lock` command outlives the lock, and a command at a terminal keeps that terminal.
 * Method: real processes, in a session without a terminal and under `script`, which gives them a pseudo-terminal.
 */
import { spawn, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { runningProcesses } from '../../../src/tools/cli/commands/locks/process-table.js';
import { kvctlPath, readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const cluster = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true });
const client = await cluster.client();

const hasScript = /util-linux/.test(spawnSync('script', ['--version'], { encoding: 'utf8' }).stdout ?? '');
const withTerminal = { skip: !hasScript && 'needs the script program of util-linux' };

/** A child, an orphan that ignores TERM and HUP, and a grandchild. Each prints its pid. */
const family = `sleep 600 & echo pid=$!
(trap '' TERM HUP; sleep 600 & echo pid=$!)
sh -c 'echo pid=$$ ready; exec sleep 600'
echo finished`;

function begin(name: string, script: string, isAtTerminal: boolean) {
  const file = join(cluster.directory, `${name}.sh`);
  writeFileSync(file, script);
  const args = [kvctlPath, ...cluster.targetArgs, 'lock', name, '--', 'sh', file];
  const line = `exec ${[process.execPath, ...args].map((word) => `'${word}'`).join(' ')}`;
  const child = isAtTerminal
    ? spawn('script', ['-qec', line, '/dev/null'])
    : spawn(process.execPath, args, { detached: true });
  let output = '';
  child.stdout.on('data', (data) => {
    output += data;
  });
  const pids = (): readonly number[] => [...output.matchAll(/pid=(\d+)/g)].map(([, pid]) => Number(pid));
  return {
    child,
    pids,
    exited: new Promise<number | null>((resolve) => child.on('exit', resolve)),
    prints: (text: string) => until(`the command prints ${text}`, () => output.includes(text)),
    killAll() {
      for (const { pid } of runningProcesses()) if (pids().includes(pid)) process.kill(pid, 'SIGKILL');
    },
    running: () => runningProcesses().filter(({ pid }) => pids().includes(pid)).length,
  };
}

for (const isAtTerminal of [false, true]) {
  const name = isAtTerminal ? 'terminal' : 'batch';
  t.test(`a lost lock ends every process of the command (${name})`, isAtTerminal ? withTerminal : {}, async (t) => {
    const job = begin(name, family, isAtTerminal);
    await job.prints('ready');
    t.equal(job.running(), 3);
    for await (const { key } of client.scan('default', { prefix: Buffer.from(`{${name}}/lock/`) })) {
      await client.delete('default', key);
    }
    t.equal(await job.exited, 4);
    t.equal(job.running(), 0);
  });
}

for (const [signal, code] of [
  ['SIGTERM', 143],
  ['SIGHUP', 129],
] as const) {
  t.test(`a command that dies of ${signal} loses all its processes before the lock is released`, async (t) => {
    const job = begin('terminated', family, false);
    await job.prints('ready');
    job.child.kill(signal);
    await until(
      'the lock is free',
      async () => (await client.count('default', { prefix: Buffer.from('{terminated}/') })) === 0,
    );
    t.equal(job.running(), 0);
    t.equal(await job.exited, code);
  });
}

t.test('a command that survives HUP keeps its processes, also when it exits later', async (t) => {
  const script = `trap 'echo reloaded' HUP; trap 'exit 3' USR1; sleep 600 & echo pid=$! ready; while :; do sleep 0.1; done`;
  const job = begin('reloading', script, false);
  await job.prints('ready');
  job.child.kill('SIGHUP');
  await job.prints('reloaded');
  job.child.kill('SIGUSR1');
  t.equal(await job.exited, 3);
  t.equal(job.running(), 1);
  for (const pid of job.pids()) process.kill(pid);
});

t.test('a command that does not exist is named once', async (t) => {
  const { code, stderr } = await cluster.kvctlProcess(['lock', 'missing', '--', 'nosuchcmd']);
  t.equal(code, 1);
  t.match(stderr, 'cannot spawn nosuchcmd: no such file or directory (ENOENT)');
});

/** Each script kills kvctl itself, which fixes the moment. `timeout` and `setsid` leave the process group. */
const killings = {
  'as the command starts': 'echo pid=$$ ready; kill -KILL $PPID; exec sleep 600',
  'with children in other groups': `(setsid sleep 600 & echo pid=$!)
env -i timeout 600 sh -c "echo pid=\\$\\$ ready; kill -KILL $PPID; exec sleep 600" & wait`,
  'in the grace period': `(trap '' TERM; kill -TERM $PPID; while kill -0 $$; do sleep 0.05; done
sleep 600 & echo pid=$! ready; kill -KILL $PPID) & wait`,
};

for (const isAtTerminal of [false, true]) {
  for (const [at, [when, script]] of Object.entries(killings).entries()) {
    const name = `${isAtTerminal ? 'terminal' : 'batch'}-${at}`;
    t.test(`no process survives a KILL of kvctl ${when} (${name})`, withTerminal, async (t) => {
      const job = begin(name, `trap '' HUP\n${script}`, isAtTerminal);
      t.teardown(job.killAll);
      await job.prints('ready');
      t.ok(await until('its processes have ended', () => job.running() === 0));
    });
  }
}

t.test("no process survives a KILL of kvctl's group", async (t) => {
  const job = begin('killed', family, false);
  await job.prints('ready');
  t.equal(job.running(), 3);
  process.kill(-(job.child.pid as number), 'SIGKILL');
  await until('its processes have ended', () => job.running() === 0);
});

t.test('a command that dies of USR2 loses its children', async (t) => {
  const job = begin('signalled', 'sleep 600 & echo pid=$! ready; wait', false);
  t.teardown(job.killAll);
  await job.prints('ready');
  job.child.kill('SIGUSR2');
  await job.exited;
  t.equal(job.running(), 0);
});

t.test('a command reads from the terminal, and gets Ctrl-C', withTerminal, async (t) => {
  const script = `trap 'exit 9' INT; echo ready; read a; read b < /dev/tty; echo "got $a $b"; while :; do sleep 0.1; done`;
  const job = begin('interactive', script, true);
  await job.prints('ready');
  job.child.stdin.write('one\ntwo\n');
  await job.prints('got one two');
  job.child.stdin.write('\x03');
  t.equal(await job.exited, 9);
});

t.test('Ctrl-C also ends the background processes of the command, which ignore it', withTerminal, async (t) => {
  const job = begin('interrupted', `(trap '' HUP; sleep 600 & echo pid=$!); echo ready; sleep 600`, true);
  await job.prints('ready');
  t.equal(job.running(), 1);
  job.child.stdin.write('\x03');
  t.equal(await job.exited, 130);
  t.equal(job.running(), 0);
});
