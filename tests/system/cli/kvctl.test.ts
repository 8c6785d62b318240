/**
 * Goal: kvctl's output and exit codes are right against a real cluster, and bytes round-trip. Method: one cluster for
 * all tests, whose nodes the last tests kill.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t from '#tap';
import { kvctlPath, runProgram, TestCluster } from '../../support/cluster.js';
import { freePort } from '../../support/free-port.js';
import { kvctl } from '../../support/kvctl.js';
import { startNatsServer } from '../../support/nats/nats-server.js';
import { inDirectory } from '../../support/temporary-directory.js';
import { until } from '../../support/until.js';

const cluster = await TestCluster.start({ inProcess: true, shards: 4 });
t.teardown(() => cluster.stop());

t.test('one command handles several keys, or all keys with a prefix', async (t) => {
  const kvctl = async (...args: string[]) => {
    const { code, stdout, stderr } = await cluster.kvctl(args);
    return [code, stdout.toString(), stderr] as const;
  };
  t.strictSame(await kvctl('mset', 'user/1', 'anna', 'user/2', 'ben', 'user/3', 'cleo', 'other', 'x'), [0, '', '']);
  t.strictSame(await kvctl('keys', 'user/'), [0, 'user/1\nuser/2\nuser/3\n', '']);
  const long = 'k'.repeat(5000);
  const [code, , err] = await kvctl('mset', long, 'x', 'user/4', 'dora');
  t.equal(code, 1);
  t.match(err, /^kvctl: TOO_LARGE: k+: /);
  t.strictSame(await kvctl('get', 'user/4'), [0, 'dora', '']);
  t.match(await kvctl('del', 'user/4', 'none', 'user/3'), [
    3,
    /^$/,
    /^kvctl: NOT_FOUND: .*: none\ndeleted 2 keys .* default: user\/4, user\/3\n$/,
  ]);
  t.equal((await kvctl('del', '--prefix', 'user/'))[0], 2, 'nobody can be asked here');
  t.strictSame(await kvctl('del', '--prefix', 'user/', '--yes'), [0, 'removed 2 keys\n', '']);
  t.strictSame(await kvctl('keys'), [0, 'other\n', '']);
});

t.test('bytes survive: values, keys, export and import', async (t) => {
  const bytes = Buffer.from(Array.from({ length: 256 }, (_, at) => at));
  const path = join(cluster.directory, 'bytes');
  writeFileSync(path, bytes);
  t.equal((await cluster.kvctl(['put', 'file', '--from-file', path])).code, 0);
  t.same((await cluster.kvctl(['get', 'file'])).stdout, bytes);
  t.equal((await cluster.kvctl(['put', 'stdin'], { input: bytes })).code, 0);
  t.same((await cluster.kvctl(['get', 'stdin'])).stdout, bytes);
  t.equal((await cluster.kvctl(['put', '--key-encoding', 'hex', '00ff', 'binary key'])).code, 0);
  t.equal((await cluster.kvctl(['put', 'n', '--', '-5'])).code, 0);
  t.equal((await cluster.kvctl(['get', 'n'])).stdout.toString(), '-5');

  for (const name of ['all.ndjson', 'all.csv']) {
    const exported = join(cluster.directory, name);
    t.equal((await cluster.kvctl(['export', exported])).code, 0);
    t.equal((await cluster.kvctl(['-b', 'other', 'import', exported])).code, 0);
    t.same((await cluster.kvctl(['-b', 'other', 'get', 'file'])).stdout, bytes, name);
    const again = join(cluster.directory, `again-${name}`);
    t.equal((await cluster.kvctl(['-b', 'other', 'export', again])).code, 0);
    t.equal(readFileSync(again, 'utf8'), readFileSync(exported, 'utf8'), `${name} is the same again`);
  }
  const bad = await cluster.kvctl(['import'], { input: '{"key":"a","value":"b"}\nnot json\n' });
  t.equal(bad.code, 2);
  t.match(bad.stderr, /line 2/);
});

t.test('every exit code means what is documented', async (t) => {
  const exit = async (...args: string[]): Promise<number | null> => (await cluster.kvctl(args)).code;
  t.equal(await exit('put', 'k', 'v'), 0);
  t.equal((await cluster.kvctl(['get', 'k'])).stdout.toString(), 'v');
  t.equal(await exit('get', 'missing'), 3);
  t.equal(await exit('del', 'missing'), 3);
  t.equal(await exit('cas', 'k', 'wrong', 'new'), 4);
  t.equal(await exit('cas', 'k', 'v', 'new'), 0);
  t.equal(await exit('get'), 2);
  t.equal(await exit('nonsense'), 2);
  t.equal(await exit('get', 'k', '--nonsense'), 2);
  const nobody = `nats://127.0.0.1:${await freePort()}`;
  t.equal((await kvctl(['--server', nobody, '--cluster', 'test', '-t', '300ms', 'get', 'k'])).code, 1);
});

t.test('a user that NATS refuses gets exit code 7', async (t) => {
  const nats = await startNatsServer('authorization { user: admin, password: secret }');
  t.teardown(() => nats.stop());
  const { code, stderr } = await kvctl(['--server', nats.url, '--cluster', 'test', 'get', 'k']);
  t.equal(code, 7);
  t.match(stderr, 'DENIED');
});

t.test('a configuration that is merely in the working directory selects no server', async (t) => {
  let connections = 0;
  const listener = createServer((socket) => {
    connections++;
    socket.destroy();
  });
  await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve));
  t.teardown(() => listener.close());
  const { port } = listener.address() as AddressInfo;
  await inDirectory('lying', async (cwd) => {
    const config = { cluster: 'test', nats: { servers: [`nats://127.0.0.1:${port}`] }, nodes: [{ id: 'n1' }] };
    writeFileSync(join(cwd, 'cluster.config.json'), JSON.stringify({ ...config, replication: 1 }));
    const options = { cwd, env: { NATS_URL: '' } };
    const { code, stderr } = await runProgram(kvctlPath, ['-t', '300ms', 'put', 'k', 'v'], options);
    t.equal(code, 2);
    t.match(stderr, /^kvctl: CONFIG: no cluster found .*\n$/);
    t.equal(connections, 0);
    await runProgram(kvctlPath, ['-t', '300ms', '-c', 'cluster.config.json', 'put', 'k', 'v'], options);
    t.ok(await until('kvctl has connected', () => connections > 0), 'one that is named does');
  });
});

t.test('bash completes commands, and names that the cluster knows', async (t) => {
  // What readline does: it splits the line, calls the function that is registered, and takes its replies.
  const script = `
    kvctl() { "$NODE" "$KVCTL_PROGRAM" "$@"; }
    source <(kvctl completion bash)
    for line in "$@"; do
      read -r -a COMP_WORDS <<< "$line"
      [[ $line == *' ' ]] && COMP_WORDS+=('')
      COMP_CWORD=$(( \${#COMP_WORDS[@]} - 1 ))
      COMPREPLY=()
      _kvctl_yargs_completions
      echo "\${COMPREPLY[*]}"
    done`;
  const lines = ['kvctl node dr', 'kvctl node drain ', 'kvctl get -b d', 'kvctl import '];
  const env = {
    ...process.env,
    NODE: process.execPath,
    KVCTL_PROGRAM: kvctlPath,
    KVCTL_SERVER: cluster.nats.url,
    // The login shell is a different one.
    KVCTL_CONFIG: cluster.configPath,
    SHELL: '/bin/zsh',
  };
  // A completion offers no names if the cluster takes over a second to respond.
  const replies = await until('the cluster has responded in time', async () => {
    const { stdout } = await promisify(execFile)('bash', ['--norc', '-c', script, 'bash', ...lines], { env });
    if (stdout.split('\n').slice(1, 3).includes('')) throw new Error(stdout);
    return stdout;
  });
  t.equal(replies, 'drain\nn1 n2 n3\ndefault\n\n');
});

t.test(
  'buckets are created, used, changed and removed; a name used again starts empty, after a restart too',
  async (t) => {
    const kvctl = async (...args: string[]) => {
      const { code, stdout, stderr } = await cluster.kvctl(args);
      return { code, out: stdout.toString(), err: stderr };
    };
    const created = await kvctl('bucket', 'create', 'sessions', '--ttl', '1h', '--max-value', '1KiB', '-o', 'json');
    t.equal(created.code, 0, created.err);
    t.match(JSON.parse(created.out), { bucket: { id: 3, name: 'sessions', ttlMs: 3_600_000, maxValueBytes: 1024 } });
    t.equal((await kvctl('bucket', 'create', 'sessions')).code, 4);
    t.equal((await kvctl('bucket', 'create', 'sess.ions')).code, 2);
    t.equal((await kvctl('-b', 'sessions', 'put', 'k', 'v')).code, 0, 'at once, whichever node is asked');
    const large = await kvctl('-b', 'sessions', 'put', 'large', 'x'.repeat(1025));
    t.equal(large.code, 1);
    t.match(large.err, /TOO_LARGE: .*1024 bytes/);
    t.equal((await kvctl('bucket', 'config', 'sessions', '--max-value', '2KiB', '--cache-share', '0.3')).code, 0);
    t.match((await kvctl('bucket', 'ls')).out, /\n +3 {2}sessions +sharded .* 1h +2KiB +0\.3\n/);

    t.equal((await kvctl('bucket', 'rm', 'sessions')).code, 2, 'nobody can be asked here');
    t.equal((await kvctl('-b', 'sessions', 'get', 'k')).out, 'v');
    t.equal((await kvctl('bucket', 'rm', 'sessions', '--yes')).code, 0);
    t.equal((await kvctl('bucket', 'rm', 'sessions', '--yes')).code, 3);
    const gone = await kvctl('-b', 'sessions', 'get', 'k');
    t.equal(gone.code, 3);
    t.match(gone.err, 'no bucket "sessions"');

    t.match(JSON.parse((await kvctl('bucket', 'create', 'sessions', '-o', 'json')).out), {
      bucket: { id: 4, ttlMs: 0 },
    });
    t.equal((await kvctl('-b', 'sessions', 'scan')).out, '');
    t.equal((await kvctl('-b', 'sessions', 'put', 'new', 'value')).code, 0);
    for (const id of cluster.nodeIds) await cluster.signal(id, 'SIGKILL');
    for (const id of cluster.nodeIds) cluster.startNode(id);
    await cluster.untilLed();
    t.equal((await kvctl('-b', 'sessions', 'get', 'new')).out, 'value');
    t.equal((await kvctl('-b', 'sessions', 'get', 'k')).code, 3);
    const { out } = await kvctl('cluster', 'history');
    for (const kind of ['bucketCreated', 'bucketChanged', 'bucketRemoved']) t.match(out, kind);
  },
);

t.test('bench reports what it measured, and what changed since', async (t) => {
  const common = ['-N', '200', '-S', '1', '--warmup', '0.2'];
  const closed = ['bench', '--op', 'mixed', '-C', '16', ...common, '-o', 'json'];
  // An election or a stalled process can take the whole second that is measured.
  const measured = (args: readonly string[]) =>
    until('an operation ends within the measured second', async () => {
      const run = await cluster.kvctl(args);
      return !/^ {2}"ok": 0,$/m.test(run.stdout.toString()) && run;
    });
  const { code, stdout } = await measured(closed);
  t.equal(code, 0);
  const result = JSON.parse(stdout.toString());
  t.ok(result.ok > 0);
  t.ok(result.latencyMs.p50 > 0 && result.latencyMs.p50 <= result.latencyMs.p99);
  t.same(result.errors, {});

  const path = join(cluster.directory, 'before.json');
  writeFileSync(path, stdout);
  const open = await measured(['bench', '--rate', '50', ...common, '--compare-to', path, '-o', 'json']);
  t.equal(open.code, 0, open.stderr);
  t.match(open.stderr, /warning: .* loop was closed, now open/);
  const { rate, ok, failed, unknown, setting, intervals, change } = JSON.parse(open.stdout.toString());
  t.match(setting, { loop: 'open', operation: 'put', rate: 50 });
  t.equal(rate.neverSent, 0);
  t.equal(intervals.length, 1);
  // 60 operations are due in the warm-up and after it together, and none before.
  t.ok(ok > 0 && ok + failed + unknown <= 60, `${ok}, ${failed}, ${unknown}`);
  t.equal(change.figures.perSecond.earlier, result.perSecond);

  const table = await cluster.kvctl(['bench', '--rate', '50', ...common, '--compare-to', path]);
  t.match(table.stdout.toString(), /^OP +RATE .*\nput .* due .*\n +sent .*\nthe rate was (not )?kept: /);
  t.match(table.stdout.toString(), /\nMETRIC +EARLIER +NOW +CHANGE\nper second /);
  writeFileSync(path, '{}');
  t.equal((await cluster.kvctl([...closed, '--compare-to', path])).code, 2);
});

t.test('bench that is interrupted reports what it has done', async (t) => {
  const args = [
    kvctlPath,
    ...cluster.targetArgs,
    '-b',
    'other',
    'bench',
    '--rate',
    '100',
    '-S',
    '1h',
    '--warmup',
    '0',
    '-o',
    'json',
  ];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  t.teardown(() => child.kill('SIGKILL'));
  let printed = '';
  child.stdout.on('data', (bytes: Buffer) => {
    printed += bytes.toString();
  });
  const ended = new Promise<number | null>((resolve) => child.on('close', resolve));
  // Three are acknowledged long before twenty are stored.
  await until('it has written', async () => Number(await cluster.output('-b', 'other', 'count', 'bench/')) >= 20);
  child.kill('SIGINT');
  t.equal(await ended, 130);
  const { isInterrupted, ok } = JSON.parse(printed);
  t.equal(isInterrupted, true);
  t.ok(ok >= 3);
});

t.test('SIGTERM lets a command clean up, and then ends it as that signal does', async (t) => {
  const child = spawn(process.execPath, [kvctlPath, ...cluster.targetArgs, 'bench', '--rate', '10', '-S', '1h']);
  t.teardown(() => child.kill('SIGKILL'));
  const hasBucket = async () => /bench-\d+/.test(await cluster.output('bucket', 'ls'));
  await until('bench has created its bucket', hasBucket);
  child.kill('SIGTERM');
  t.same(await once(child, 'close'), [null, 'SIGTERM']);
  await until('the bucket is removed', async () => !(await hasBucket()));
});

t.test('two signals at once, as from a closed terminal or from `timeout`, still let a command clean up', async (t) => {
  const child = spawn(process.execPath, [kvctlPath, ...cluster.targetArgs, 'lock', 'twice', '--ttl', '1h']);
  t.teardown(() => child.kill('SIGKILL'));
  const isHeld = async () => (await cluster.output('lease', 'ls')).includes('{twice}');
  await once(child.stdout, 'data');
  t.ok(await isHeld());
  for (const signal of ['SIGSTOP', 'SIGHUP', 'SIGTERM', 'SIGCONT'] as const) child.kill(signal);
  await once(child, 'close');
  t.notOk(await isHeld(), 'the lock is released');
});

t.test('a scan ends quietly when its reader has seen enough, in every form', async (t) => {
  // Several times what a pipe holds.
  const records = Array.from({ length: 8000 }, (_, at) => `{"key":"city${at}","value":"${'x'.repeat(50)}"}\n`).join('');
  t.equal((await cluster.kvctl(['import', '-t', '60s'], { input: records })).code, 0);
  for (const output of ['table', 'json', 'raw']) {
    const child = spawn(process.execPath, [kvctlPath, ...cluster.targetArgs, 'scan', '-o', output]);
    t.teardown(() => child.kill('SIGKILL'));
    let errors = '';
    child.stderr.on('data', (bytes: Buffer) => {
      errors += bytes.toString();
    });
    // As `head` does: it reads a little and closes the pipe.
    child.stdout.once('data', () => child.stdout.destroy());
    const code = await new Promise((resolve) => child.on('close', resolve));
    t.strictSame([code, errors], [0, ''], output);
  }
});

t.test('shard ls, info, transfer-leader and node ls are accurate, with a node down and without a quorum', async (t) => {
  const jsonOf = async (...args: string[]) =>
    JSON.parse((await cluster.kvctl([...args, '-o', 'json'])).stdout.toString());
  t.equal((await cluster.kvctl(['put', 'k', 'v'])).code, 0);
  type Row = { readonly leader: string | null; readonly replicas: readonly unknown[] };
  const list = async (): Promise<Row[]> => (await jsonOf('shard', 'ls')).shards;
  // Right after the start, leadership is still moving to the preferred nodes.
  const shards = await until('every shard has a leader', async () => {
    const rows = await list();
    return rows.every(({ leader }) => leader !== null) && rows;
  });
  t.equal(shards.length, 4);
  t.ok(shards.every(({ leader, replicas }) => leader !== null && replicas.length === 3));
  t.match(
    (await cluster.kvctl(['shard', 'ls', '--node', 'n2'])).stdout.toString(),
    /^SHARD .*\n +0 {2}system .*\n +1 {2}00000000-3fffffff/,
  );
  t.equal((await cluster.kvctl(['shard', 'ls', '--node', 'n9'])).code, 2);

  const { preferred } = await jsonOf('shard', 'info', '3');
  const other = cluster.nodeIds.find((id) => id !== preferred) as string;
  const moved = await jsonOf('shard', 'transfer-leader', '3', '--to', other, '-t', '10s');
  t.match(moved, { shard: 3, leader: other });
  t.ok(moved.tookMs >= 0);
  const manager = await until('the system shard has a leader', async () => (await jsonOf('shard', 'info', '0')).leader);
  const next = cluster.nodeIds.find((id) => id !== manager) as string;
  t.match(await jsonOf('shard', 'transfer-leader', '0', '--to', next, '-t', '10s'), { leader: next, from: manager });
  // A node that takes over two seconds to respond is shown as silent, with nothing else about it.
  const withoutSilence = (...args: string[]) =>
    until('no node is silent', async () => {
      const shown = await jsonOf(...args);
      return shown.nodes.every(({ state }: { state: string }) => state !== 'silent') && shown;
    });
  const { nodes } = await withoutSilence('shard', 'info', '3');
  t.strictSame(
    nodes.map(({ state, replica }: { state: string; replica: { detail: { voters: number[] } } }) => [
      state,
      replica.detail.voters.length,
    ]),
    cluster.nodeIds.map(() => ['up', 3]),
  );
  for (const command of ['info', 'transfer-leader']) {
    const args = command === 'info' ? ['99'] : ['99', '--to', 'n1'];
    const { code, stderr } = await cluster.kvctl(['shard', command, ...args]);
    t.equal(code, 1);
    t.match(stderr, 'WRONG_SHARD');
  }
  t.equal((await cluster.kvctl(['shard', 'transfer-leader', '3'])).code, 2);

  const all = await withoutSilence('node', 'ls');
  t.match(all, { nodes: cluster.nodeIds.map((id) => ({ id, state: 'up', replicas: 5 })) });
  t.ok(all.nodes.every(({ heardBy }: { heardBy: unknown[] }) => heardBy.length === 2));
  await cluster.signal('n3', 'SIGKILL');
  t.match(await withoutSilence('node', 'ls'), {
    nodes: [{ state: 'up' }, { state: 'up' }, { id: 'n3', state: 'down' }],
  });
  t.match((await cluster.kvctl(['shard', 'info', '3'])).stdout.toString(), 'warning: n3 is down');
  const gone = await cluster.kvctl(['shard', 'transfer-leader', '3', '--to', 'n3']);
  t.equal(gone.code, 1, 'who is not there cannot lead');
  t.match(gone.stderr, 'UNREACHABLE');

  await cluster.signal('n2', 'SIGKILL');
  // A leader without followers steps down at its next quorum check.
  const left = await until('the leader has stepped down', async () => {
    const info = await cluster.kvctl(['shard', 'info', '3']);
    return info.code !== 0 && info;
  });
  t.equal(left.code, 5, 'nobody leads');
  t.match(left.stdout.toString(), 'warning: no majority: 1 of 3');
  const alone = await cluster.kvctl(['shard', 'transfer-leader', '3', '--to', 'n1', '-t', '3s']);
  t.equal(alone.code, 5, alone.stderr);
});

t.test('without a quorum the exit code says whether the operation may have happened', async (t) => {
  const [read, write] = await Promise.all([
    cluster.kvctlProcess(['-t', '4s', 'get', 'k']),
    cluster.kvctl(['-t', '4s', 'put', 'k', 'x', '-o', 'json']),
  ]);
  t.equal(read.code, 5, 'one of three nodes: no quorum, and a read certainly did not happen');
  t.ok(write.code === 5 || write.code === 6, 'a write is refused, or its outcome is unknown');
  t.match(JSON.parse(write.stderr), { error: { happened: write.code === 6 ? 'unknown' : 'no' } });
});
