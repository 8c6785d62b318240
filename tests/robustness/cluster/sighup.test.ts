/** Goal: SIGHUP reloads a node's login, and ends neither kvd nor a kvctl service. Method: real processes. */
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { kvctlPath, kvdPath, TestCluster } from '../../support/cluster.js';
import { TestProcess } from '../../support/test-process.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const natsConfigWith = (...users: string[]): string => {
  const logins = ['test', ...users].map((user) => `{ user: ${user}, password: secret }`);
  return `authorization { timeout: 60, users: [${logins.join(', ')}] }\nno_auth_user: test`;
};

const cluster = await TestCluster.create({
  nodes: 1,
  shards: 1,
  natsConfig: natsConfigWith('first', 'second'),
  settings: ({ url }) => ({ nats: { servers: [url], user: 'mistyped', password: 'secret' } }),
});
t.teardown(() => cluster.stop());

const timesLogged = (words: string): number => cluster.logOf('n1').split(words).length - 1;

/** Waits until `count` more lines have these words. */
async function reloadAs(user: string, words: string, count: number): Promise<void> {
  const config = JSON.parse(readFileSync(cluster.configPath, 'utf8'));
  writeFileSync(cluster.configPath, JSON.stringify({ ...config, nats: { ...config.nats, user } }));
  const before = timesLogged(words);
  process.kill(cluster.pidOf('n1') as number, 'SIGHUP');
  await until(words, () => !cluster.nodeOf('n1').isRunning || timesLogged(words) >= before + count);
  if (!cluster.nodeOf('n1').isRunning) throw new Error('kvd has ended');
}

t.test('every process of a kvd reloads its login, also while it waits for NATS', async (t) => {
  cluster.startNode('n1', ['--processes', '2', '--log-level', 'info']);
  await cluster.untilLogged('n1', 'refused the log-in');
  await reloadAs('first', '"serving"', 2);
  await reloadAs('second', 'reloaded the credentials', 2);
  await reloadAs('unknown', logLines.credentialsUnusable, 2);
  await cluster.nats.stop();
  cluster.nats.reload(natsConfigWith('second'));
  await cluster.nats.start();
  await cluster.untilSettled();
  t.equal(timesLogged('started a process'), 2);
});

t.test('an archive without a terminal survives SIGHUP', async (t) => {
  const target = ['--server', cluster.nats.url, '--cluster', 'test'];
  const args = [kvctlPath, ...target, 'backup', 'archive', join(cluster.directory, 'backups')];
  const archive = new TestProcess(process.execPath, args, process.env);
  await until('the first backup', () => !archive.isRunning || archive.log.join('').includes('a new backup'));
  archive.child.kill('SIGHUP');
  t.equal(await archive.signal('SIGINT'), 130);
});

const hasScript = /util-linux/.test(spawnSync('script', ['--version'], { encoding: 'utf8' }).stdout ?? '');
const withTerminal = { skip: !hasScript && 'needs the script program of util-linux' };

t.test('kvd outlives its terminal, and then stops cleanly', withTerminal, async (t) => {
  await cluster.signal('n1', 'SIGTERM');
  const codeFile = join(cluster.directory, 'exit-code');
  const words = [process.execPath, kvdPath, '--config', cluster.configPath, '--node', 'n1', '--log-level', 'info'];
  const line = `trap '' HUP; '${words.join("' '")}' & echo pid=$!; wait $!; echo $? > '${codeFile}'`;
  const terminal = new TestProcess('script', ['-qec', line, '/dev/null'], { ...process.env, SHELL: '/bin/sh' });
  await until('kvd waits for NATS', () => terminal.log.join('').includes('waiting for NATS'));
  await terminal.stop();
  const pid = Number(/pid=(\d+)/.exec(terminal.log.join(''))?.[1]);
  for (const signal of ['SIGHUP', 'SIGTERM']) process.kill(pid, signal);
  t.equal(await until('kvd has exited', () => readFileSync(codeFile, 'utf8')), '0\n');
});
