/**
 * Goal: single nodes of a local cluster stop, join, start with their earlier flags, and go through a rolling restart
 * without making a shard unavailable. Method: fake processes and a real state file.
 */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from '#ava';
import { nodeId, RingraftError } from '../../../../../../src/base/index.js';
import type { ManagerRequest } from '../../../../../../src/protocol/wire/index.js';
import { readMembership } from '../../../../../../src/tools/local-cluster/membership.js';
import { writeState } from '../../../../../../src/tools/local-cluster/state.js';
import { aMove, aNodeView, aView } from '../../../../../support/builders/views.js';
import { FakeClient, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';
import { FakeLocal } from '../../../../../support/fakes/fake-local.js';

function aLocal(t: ExecutionContext): FakeLocal {
  const local = new FakeLocal();
  t.teardown(() => local.remove());
  return local;
}

const flagsOf = (id: string): string[] => [
  '--config',
  'DIR/cluster.config.json',
  '--node',
  id,
  '--data',
  `DIR/data/${id}`,
  '--log-format',
  'json',
  '--processes',
  '1',
];

const joinFlags = (id: string, zone: string, weight: string): string[] =>
  `--join --cluster test --nats nats://127.0.0.1:4999 --node ${id} --zone ${zone} --weight ${weight} --data DIR/data/${id} --log-format json --processes 1`.split(
    ' ',
  );

test('node stop waits for the exit, and node start restarts the node with the same flags', async (t) => {
  const local = aLocal(t);
  local.pollsToStop = 3;
  const stopped = await local.run(['node', 'stop', 'n2']);
  t.is(stopped.code, 0, stopped.err);
  t.is(stopped.out.toString(), 'n2 has stopped\n');
  t.deepEqual(local.signals, ['SIGTERM n2']);
  t.false(local.isNodeRunning('n2'));
  t.is((await local.run(['node', 'stop', 'n2'])).out.toString(), 'n2 was not running\n');
  const started = await local.run(['node', 'start', 'n2', '-o', 'json']);
  t.is(started.code, 0, started.err);
  const { pid } = local.recordedState.nodes.find(({ id }) => id === 'n2') ?? {};
  t.deepEqual(JSON.parse(started.out.toString()), { node: 'n2', pid, wasRunning: false });
  t.deepEqual(local.startedCommands, [flagsOf('n2')]);
  t.regex((await local.run(['node', 'start', 'n2'])).out.toString(), /n2 is already running/);
  t.is(local.startedCommands.length, 1);
});

test('node stop --kill sends SIGKILL', async (t) => {
  const local = aLocal(t);
  const { code, out } = await local.run(['node', 'stop', 'n3', '--kill', '-o', 'json']);
  t.is(code, 0);
  t.deepEqual(JSON.parse(out.toString()), { node: 'n3', wasRunning: true });
  t.deepEqual(local.signals, ['SIGKILL n3']);
});

test('a node that does not exit in time gives a timeout that suggests --kill', async (t) => {
  const local = aLocal(t);
  local.pollsToStop = Number.POSITIVE_INFINITY;
  const { code, err } = await local.run(['node', 'stop', 'n2', '--wait-timeout', '2s']);
  t.is(code, 6);
  t.regex(err, /n2 \(process \d+\) has not stopped yet\. To kill it, run `kvctl node stop n2 --kill`/);
});

test('a node that dies at startup is reported with the tail of its log', async (t) => {
  const local = aLocal(t);
  local.kill('n2');
  local.staysUp = () => false;
  const { code, err } = await local.run(['node', 'start', 'n2']);
  t.is(code, 1);
  t.regex(err, /UNREACHABLE: node n2 stopped\. The end of its log/);
});

test('an unknown node is reported with the existing ones, and nothing is touched', async (t) => {
  const local = aLocal(t);
  for (const command of ['start', 'stop', 'restart']) {
    const { code, err } = await local.run(['node', command, 'n9']);
    t.is(code, 2);
    t.regex(err, /the local cluster has no node n9 \(its nodes are n1, n2, n3\)/);
  }
  const rolling = await local.run(['cluster', 'rolling-restart', '--node', 'n1', '--node', 'n9']);
  t.is(rolling.code, 2);
  t.deepEqual(local.signals, []);
  t.deepEqual(local.startedCommands, []);
});

test('a cluster that is not local is refused, with what to do instead', async (t) => {
  const elsewhere = ['--cluster', 'test', '--server', 'nats://a:1', '--state-dir', '/nonexistent'];
  const local = aLocal(t);
  for (const [argv, said] of [
    [['cluster', 'rolling-restart'], /SIGTERM, start it again, and run `kvctl node ready NODE --wait`/],
    [['node', 'restart', 'n2'], /SIGTERM and start it again/],
    [['node', 'stop', 'n2'], /SIGTERM/],
    [['node', 'start', 'n2'], /start kvd on the node's machine/],
    [['node', 'add', 'n4'], /start kvd on the node's machine with --join/],
  ] as const) {
    const client = new FakeClient();
    const { code, err } = await kvctl([...argv, ...elsewhere], { client });
    t.is(code, 2, argv.join(' '));
    t.regex(err, said);
    t.deepEqual(client.calls, []);
    const other = await local.run([...argv, '--server', 'nats://elsewhere:1']);
    t.is(other.code, 2, 'a local cluster that is not the one that is meant');
  }
  t.deepEqual(local.signals, []);
  local.kill('nats-server');
  const gone = await local.run(['node', 'stop', 'n2']);
  t.is(gone.code, 1);
  t.regex(gone.err, /no longer running.* `kvctl up`/);
});

test('node add starts a node that joins, and records it', async (t) => {
  const local = aLocal(t);
  const { code, out, err } = await local.run(['node', 'add', 'n4', '--zone', 'z4', '--weight', '2']);
  t.is(code, 0, err);
  t.regex(out.toString(), /^n4 is in the cluster \(zone z4, weight 1\); replicas move to it automatically\n$/);
  t.deepEqual(local.startedCommands, [joinFlags('n4', 'z4', '2')]);
  t.deepEqual(readMembership(local.directory), { added: [{ id: 'n4', zone: 'z4', weight: 2 }], removed: [] });
  t.deepEqual(
    local.recordedState.nodes.map(({ id }) => id),
    ['n1', 'n2', 'n3', 'n4'],
  );
  const again = await local.run(['node', 'add', 'n4']);
  t.is(again.code, 4);
  t.regex(again.err, /n4 is already in the cluster\. If it is stopped, run `kvctl node start n4`/);
  await local.run(['node', 'stop', 'n4']);
  t.is((await local.run(['node', 'start', 'n4'])).code, 0);
  t.deepEqual(local.startedCommands[1], local.startedCommands[0], 'with the flags it had');
});

test('node add --wait waits until all moves are done, even if the manager is slow to start them', async (t) => {
  const local = aLocal(t);
  const still = (): ReturnType<typeof aView> => aView(['n1', 'n2', 'n3', 'n4'].map((id) => aNodeView(id)));
  const respond = local.client.onManage;
  const views = [
    ...[0, 0, 0].map(() => still()),
    { ...still(), moves: [aMove()], waitingMoves: 3 },
    { ...still(), waitingMoves: 1 },
  ];
  local.client.onManage = (request: ManagerRequest) => {
    if (request.op !== 'view' || !local.isNodeRunning('n4')) return respond(request);
    return { view: views.shift() ?? still() };
  };
  const { code, out, err } = await local.run(['node', 'add', 'n4', '--wait', '-o', 'json']);
  t.is(code, 0, err);
  t.like(JSON.parse(out.toString()), { node: 'n4', zone: 'z4', replicas: 1, settled: true });
  t.deepEqual(err.trimEnd().split('\n'), [
    'node n4  is alive',
    'moving replicas to n4    0 %  0 of 4 replicas',
    'moving replicas to n4   70 %  3 of 4 replicas',
    'moving replicas to n4  100 %  4 of 4 replicas',
  ]);
  t.is(views.length, 0);
});

test('node add says that a node is joining until the manager has heard from it', async (t) => {
  const local = aLocal(t);
  const respond = local.client.onManage;
  const views = [aView([aNodeView('n4', { liveness: 'unknown' })])];
  local.client.onManage = (request: ManagerRequest) => {
    const view = request.op === 'view' && local.isNodeRunning('n4') ? views.shift() : undefined;
    return view === undefined ? respond(request) : { view };
  };
  t.like(await local.run(['node', 'add', 'n4']), { code: 0, err: 'node n4  is joining\nnode n4  is alive\n' });
});

test('node add starts nothing while there is no manager, and forgets a node that dies', async (t) => {
  const local = aLocal(t);
  const respond = local.client.onManage;
  local.client.onManage = () => {
    throw new RingraftError('NO_LEADER', 'no manager');
  };
  t.is((await local.run(['node', 'add', 'n4'])).code, 5);
  t.deepEqual(local.startedCommands, []);
  local.client.onManage = respond;
  local.staysUp = (id) => id !== 'n4';
  const { code, err } = await local.run(['node', 'add', 'n4']);
  t.is(code, 1);
  t.regex(err, /node n4 stopped/);
  t.deepEqual(readMembership(local.directory).added, []);
  t.false(local.recordedState.nodes.some(({ id }) => id === 'n4'));
});

test('node add exits with code 2 for an invalid name, zone or weight', async (t) => {
  const local = aLocal(t);
  for (const argv of [['N4'], ['n4', '--zone', 'Zone 4'], ['n4', '--weight', '-1'], ['n4', '--weight', '0'], []]) {
    t.is((await local.run(['node', 'add', ...argv])).code, 2, argv.join(' '));
  }
  t.deepEqual(local.startedCommands, []);
});

test('a decommissioned node is not started again, and forgotten when it is stopped', async (t) => {
  const local = aLocal(t);
  await local.run(['node', 'add', 'n4']);
  const gone = await local.run(['node', 'decommission', 'n4']);
  t.regex(gone.out.toString(), /n4 was removed .*\. Stop its process with `kvctl node stop n4`/);
  await local.run(['node', 'stop', 'n4']);
  t.false(local.recordedState.nodes.some(({ id }) => id === 'n4'));
  await local.run(['node', 'decommission', 'n3']);
  local.kill('n3');
  local.startedCommands.length = 0;
  t.is((await local.run(['up'])).code, 0);
  t.deepEqual(local.startedCommands, [], 'neither the one that was added nor the one of the configuration');
});

test('up restarts the dead nodes of a running cluster, including added nodes whose data exists', async (t) => {
  const local = aLocal(t);
  await local.run(['node', 'add', 'n4', '--zone', 'z4']);
  await local.run(['node', 'add', 'n5']);
  rmSync(join(local.directory, 'data', 'n5'), { recursive: true });
  for (const id of ['n2', 'n4', 'n5']) local.kill(id);
  local.members = local.members.filter((id) => id !== 'n5');
  local.startedCommands.length = 0;
  const { code, out, err } = await local.run(['up']);
  t.is(code, 0, err);
  t.is(out.toString(), 'nats://127.0.0.1:4999\n');
  t.regex(err, /"test" is already running at nats:\/\/127\.0\.0\.1:4999\nstarting n2, n4 again/);
  t.deepEqual(local.startedCommands, [flagsOf('n2'), joinFlags('n4', 'z4', '1')]);
  t.deepEqual(
    local.recordedState.nodes.map(({ id }) => id),
    ['n1', 'n2', 'n3', 'n4'],
  );
  const again = await local.run(['up']);
  t.is(again.code, 0);
  t.is(local.startedCommands.length, 2, 'all run: nothing to start');
});

test('up reports a node that dies again, and leaves the other nodes alone', async (t) => {
  const local = aLocal(t);
  local.kill('n2');
  local.staysUp = () => false;
  const { code, err } = await local.run(['up']);
  t.is(code, 1);
  t.regex(err, /node n2 stopped/);
  t.deepEqual(local.signals, []);
  t.true(local.isNodeRunning('n1') && local.isNodeRunning('nats-server'));
});

test('down stops added nodes as well, and keeps the record of them', async (t) => {
  const local = aLocal(t);
  await local.run(['node', 'add', 'n4']);
  const { code, err } = await local.run(['down']);
  t.is(code, 0);
  t.is(err, 'stopped 5 processes\n');
  t.deepEqual(local.signals, ['SIGTERM n1', 'SIGTERM n2', 'SIGTERM n3', 'SIGTERM n4', 'SIGTERM nats-server']);
  t.deepEqual(
    readMembership(local.directory).added.map(({ id }) => id),
    ['n4'],
  );
});

test('node restart stops, starts and waits until the new process follows', async (t) => {
  const local = aLocal(t);
  local.pollsToStop = 2;
  const before = local.recordedState.nodes.find(({ id }) => id === 'n2')?.pid;
  const { code, out, err } = await local.run(['node', 'restart', 'n2']);
  t.is(code, 0, err);
  t.regex(out.toString(), /^n2 is back after \d+\.\d s\n$/);
  t.deepEqual(err.trimEnd().split('\n'), ['restarting n2  stopping', 'restarting n2  starting']);
  t.deepEqual(local.signals, ['SIGTERM n2']);
  t.not(local.recordedState.nodes.find(({ id }) => id === 'n2')?.pid, before);
});

test('a response from the previous process does not count', async (t) => {
  for (const argv of [
    ['node', 'restart', 'n2'],
    ['node', 'start', 'n2'],
  ]) {
    const local = aLocal(t);
    if (argv[1] === 'start') local.kill('n2');
    const before = local.recordedState.nodes.find(({ id }) => id === 'n2')?.pid as number;
    local.reportedPidOf = (id, pid) => (id === 'n2' ? before : pid);
    const { code, err } = await local.run([...argv, '--wait-timeout', '2s']);
    t.is(code, 6);
    t.regex(err, /does not respond/);
  }
});

test('node restart starts a node that is not running', async (t) => {
  const local = aLocal(t);
  local.kill('n2');
  t.is((await local.run(['node', 'restart', 'n2', '-o', 'json'])).code, 0);
  t.deepEqual(local.signals, []);
  t.deepEqual(local.startedCommands, [flagsOf('n2')]);
});

test('rolling-restart restarts one node at a time, each after the previous one is back', async (t) => {
  const local = aLocal(t);
  const running: string[] = [];
  const start = local.processes.start;
  const processes = {
    ...local.processes,
    start: (...args: Parameters<typeof start>) => {
      running.push(['n1', 'n2', 'n3'].filter((id) => local.isNodeRunning(id)).join(' '));
      return start(...args);
    },
  };
  const { code, out, err } = await local.run(['cluster', 'rolling-restart'], { processes });
  t.is(code, 0, err);
  t.regex(out.toString(), /^restarted 3 nodes: n1, n2, n3, in \d+\.\d s\n$/);
  t.deepEqual(local.signals, ['SIGTERM n1', 'SIGTERM n2', 'SIGTERM n3']);
  t.deepEqual(running, ['n2 n3', 'n1 n3', 'n1 n2'], 'two run while one is away');
  t.regex(
    err,
    /^restarting {4}0 % {2}0 of 3 nodes {2}n1: stopping\n.*restarting {2}100 % {2}3 of 3 nodes {2}n3: is back\n$/s,
  );
});

test('rolling-restart ends once the leaders have returned, and also if they never do', async (t) => {
  const local = aLocal(t);
  let looksLeft = 0;
  // n1 is the preferred leader of the only shard.
  local.shardOverridesOf = (id) => {
    if (id === 'n1' && local.startedCommands.length > 0) looksLeft--;
    if (looksLeft < 0) return {};
    return { role: id === 'n2' ? 'leader' : 'follower', leaderNode: nodeId('n2') };
  };
  looksLeft = 6;
  t.is((await local.run(['cluster', 'rolling-restart', '--node', 'n1'])).code, 0);
  t.is(looksLeft, -1);
  looksLeft = Number.POSITIVE_INFINITY;
  t.is((await local.run(['cluster', 'rolling-restart', '--node', 'n1'])).code, 0);
});

test('rolling-restart refuses a cluster below level 18 with the way on, and stops no node', async (t) => {
  const local = aLocal(t);
  const { map, leaders } = await local.client.map();
  const restartAt = (level: number) => {
    local.client.map = async () => ({ map: { ...map, level }, leaders });
    return local.run(['cluster', 'rolling-restart', '--node', 'n1']);
  };
  const { code, err } = await restartAt(17);
  t.is(code, 2);
  t.regex(err, /^kvctl: CONFIG: cluster test is at feature level 17, .*`kvctl down`, then `kvctl up`/);
  t.true(local.recordedState.nodes.every((node) => local.processes.isRunning(node)));
  t.deepEqual(local.startedCommands, []);
  t.is((await restartAt(18)).code, 0);
});

test('status does not report a shard whose leader is just being transferred', async (t) => {
  for (const argv of [['status'], ['cluster', 'status']]) {
    const local = aLocal(t);
    const map = local.client.map.bind(local.client);
    let polls = 0;
    local.client.map = async (...args) => {
      const response = await map(...args);
      return ++polls === 1 ? { ...response, leaders: [null] } : response;
    };
    local.shardOverridesOf = () => (polls <= 1 ? { role: 'follower', leaderNode: null } : {});
    const { code, out } = await local.run(argv);
    t.is(code, 0, out.toString());
  }
});

test('rolling-restart takes a subset of nodes and a pause, and prints JSON', async (t) => {
  const local = aLocal(t);
  const clock = fastForwardClock();
  const argv = ['cluster', 'rolling-restart', '--node', 'n3', '--node', 'n1', '--pause', '10s', '-o', 'json'];
  const { code, out } = await local.run(argv, { clock });
  t.is(code, 0);
  const json = JSON.parse(out.toString());
  t.deepEqual(json.planned, ['n3', 'n1']);
  t.deepEqual(
    json.restarted.map(({ node }: { node: string }) => node),
    ['n3', 'n1'],
  );
  t.true(json.tookMs >= 10_000);
});

test('rolling-restart waits while a replica lags, and stops no node if it does not catch up', async (t) => {
  const local = aLocal(t);
  const behind = { commitIndex: 5000, appliedIndex: 5000 };
  let polls = 0;
  local.shardOverridesOf = (id) => {
    if (id !== 'n3') return behind;
    return ++polls < 5 ? { commitIndex: 10, appliedIndex: 10 } : behind;
  };
  const waited = await local.run(['cluster', 'rolling-restart', '--node', 'n2']);
  t.is(waited.code, 0, waited.err);
  t.regex(waited.err, /n2: .* shard 7 .* no majority \(n3: .* 4,990 entries .* shard 7\)\n.*n2: stopping/s);
  local.signals.length = 0;
  local.shardOverridesOf = (id) => (id === 'n3' ? {} : behind);
  const stuck = await local.run(['cluster', 'rolling-restart', '--wait-timeout', '5s']);
  t.is(stuck.code, 6);
  t.regex(stuck.err, /stopped at n1: timed out after 5s: n1 was not stopped: .* shard 7 .* no majority/);
  t.notRegex(stuck.err, /may have happened/, 'it certainly was not stopped');
  t.deepEqual(local.signals, []);
});

test('rolling-restart aborts when a node does not come back, and names it', async (t) => {
  const local = aLocal(t);
  local.staysUp = (id) => id !== 'n2';
  const { code, err } = await local.run(['cluster', 'rolling-restart']);
  t.is(code, 1);
  t.regex(err, /stopped at n2: node n2 stopped\. [^\n]* log:\n.*before it: n1; not restarted: n3/s);
  t.deepEqual(local.signals, ['SIGTERM n1', 'SIGTERM n2']);
  const other = aLocal(t);
  other.shardOverridesOf = (id) => (id === 'n2' && other.signals.length > 0 ? { role: 'learner' } : {});
  const late = await other.run(['cluster', 'rolling-restart', '--node', 'n2', '--wait-timeout', '3s']);
  t.is(late.code, 6);
  t.regex(late.err, /stopped at n2: timed out after 3s: n2 was started, but is not ready: .* shard 7 .* vote/);
});

test('Ctrl-C in a rolling restart starts what was stopped, and stops no further node', async (t) => {
  const local = aLocal(t);
  const interrupt = new AbortController();
  const signal = local.processes.signal;
  local.pollsToStop = 5;
  const processes = {
    ...local.processes,
    signal: (...args: Parameters<typeof signal>) => {
      interrupt.abort();
      return signal(...args);
    },
  };
  const { code, err } = await local.run(['cluster', 'rolling-restart'], { processes, signal: interrupt.signal });
  t.is(code, 130);
  t.deepEqual(local.signals, ['SIGTERM n1']);
  t.true(local.isNodeRunning('n1'), 'it was started again');
  t.regex(err, /interrupted: no further node is restarted\. Restarted so far: none\./);
});

test('after Ctrl-C, a restart waits for a node that takes ten seconds to stop', async (t) => {
  for (const argv of [
    ['cluster', 'rolling-restart'],
    ['node', 'restart', 'n1'],
  ]) {
    const local = aLocal(t);
    const interrupt = new AbortController();
    local.pollsToStop = 200;
    const signal: typeof local.processes.signal = (...args) => {
      interrupt.abort();
      return local.processes.signal(...args);
    };
    let hasTimeLimit = true;
    const onInterruptTimeoutDisabled = (): void => {
      hasTimeLimit = false;
    };
    const processes = { ...local.processes, signal };
    const { code } = await local.run(argv, { processes, signal: interrupt.signal, onInterruptTimeoutDisabled });
    t.deepEqual([code, local.startedCommands, hasTimeLimit], [130, [flagsOf('n1')], false]);
  }
});

test('a rolling restart skips nodes that were stopped on purpose', async (t) => {
  const local = aLocal(t);
  await local.run(['node', 'add', 'n4']);
  await local.run(['node', 'stop', 'n4']);
  local.signals.length = 0;
  const { code, out } = await local.run(['cluster', 'rolling-restart', '-o', 'json']);
  t.is(code, 0);
  t.deepEqual(JSON.parse(out.toString()).planned, ['n1', 'n2', 'n3']);
  t.false(local.isNodeRunning('n4'));
});

test('an invalid --pause or --wait-timeout stops no node', async (t) => {
  const local = aLocal(t);
  for (const argv of [
    ['--pause', 'long'],
    ['--wait-timeout', '0'],
  ]) {
    t.is((await local.run(['cluster', 'rolling-restart', ...argv])).code, 2);
  }
  t.deepEqual(local.signals, []);
});

test('up --secure is refused while an unsecured cluster runs, and so is a second configuration', async (t) => {
  const local = aLocal(t);
  const { client, processes, directory } = local;
  const secure = join(directory, 'keys');
  const refused = await kvctl(['up', '--secure', secure, '--state-dir', directory], { client, processes });
  t.is(refused.code, 4);
  t.regex(refused.err, /is already running without security/);
  t.deepEqual(local.startedCommands, []);
  t.is((await local.run(['up', '--secure', secure])).code, 2);
});

test('a node that is added to a secured cluster is given its configuration, for the key in it', async (t) => {
  const local = aLocal(t);
  writeState(local.directory, { ...local.recordedState, secureDirectory: join(local.directory, 'keys') });
  const { code, err } = await local.run(['node', 'add', 'n4', '--zone', 'z4']);
  t.is(code, 0, err);
  const [flags = []] = local.startedCommands;
  t.is(flags[flags.indexOf('--config') + 1], 'DIR/cluster.config.json');
});

test('logs says that a node is not running, because a killed node cannot log that', async (t) => {
  const local = aLocal(t);
  mkdirSync(join(local.directory, 'logs'), { recursive: true });
  for (const id of ['n1', 'n2']) writeFileSync(join(local.directory, 'logs', `${id}.log`), 'ready\n');
  local.kill('n2');
  t.is((await local.run(['logs'])).err, 'n2 is not running\n');
  t.is((await local.run(['logs', 'n1'])).err, '');
});
