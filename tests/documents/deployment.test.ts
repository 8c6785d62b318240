/**
 * Goal: the three-machine cluster of docs/deployment.md starts from the files on that page, and is upgraded as the page
 * says.
 * Method: a directory for each machine. The page's own command line and server configuration are used, with local host
 * names and ports substituted. Each node knows only the nats-server of its machine, so that the routes are needed.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { freePorts } from '../../src/tools/local-cluster/index.js';
import { kvctlPath, kvdPath, type RunResult, runProgram } from '../support/cluster.js';
import { kvctl as inProcess } from '../support/kvctl.js';
import { findNatsBinary } from '../support/nats/nats-server.js';
import { until } from '../support/until.js';

const page = readFileSync('docs/deployment.md', 'utf8');
const root = mkdtempSync(join(tmpdir(), 'ringraft-deployment-'));
const keys = join(root, 'keys');
const running: ChildProcess[] = [];

type Machine = {
  readonly name: string;
  readonly node: string;
  readonly port: number;
  readonly routePort: number;
  readonly leafPort: number;
};
const ports = await freePorts(9);
const machines = [1, 2, 3].map(
  (at): Machine => ({
    name: `ring-${at}`,
    node: `n${at}`,
    port: ports[at - 1] ?? 0,
    routePort: ports[at + 2] ?? 0,
    leafPort: ports[at + 5] ?? 0,
  }),
);

const kvctl = (...args: string[]): Promise<RunResult> =>
  inProcess(['--state-dir', join(root, '.ringraft'), ...args], {
    env: { KVCTL_CONFIG: join(keys, 'admin.config.json') },
  });

async function mustRun(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await kvctl(...args);
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: ${stdout}${stderr}`);
  return stdout.toString();
}

function start(program: string, args: readonly string[], place: string, env: NodeJS.ProcessEnv = {}): ChildProcess {
  const log = openSync(join(root, place, 'log'), 'a');
  const child = spawn(program, args, { stdio: ['ignore', log, log], env: { ...process.env, ...env } });
  running.push(child);
  return child;
}

/** Sets up the files that the page copies to a machine, and the file that it writes there. */
function layOut({ name, port, routePort, leafPort }: Machine): void {
  const etc = join(root, name);
  const nats = join(etc, 'nats');
  mkdirSync(nats, { recursive: true });
  mkdirSync(join(etc, 'ringraft'));
  for (const file of ['server.pem', 'server-key.pem', 'ca.pem']) cpSync(join(keys, file), join(nats, file));
  for (const file of ['node.nk', 'ca.pem']) cpSync(join(keys, file), join(etc, 'ringraft', file));
  const users = readFileSync(join(keys, 'nats-server.conf'), 'utf8').replaceAll(keys, nats);
  writeFileSync(join(nats, 'nats-server.conf'), users.replace('0.0.0.0:7422', `127.0.0.1:${leafPort}`));
  let own = /```nginx\n([^`]*)```/.exec(page)?.[1] ?? '';
  own = own.replace('server_name: "ring-1"', `server_name: "${name}"`).replaceAll('/etc/nats', nats);
  own = own.replace('0.0.0.0:6222', `127.0.0.1:${routePort}`);
  for (const each of machines) own = own.replace(`${each.name}:6222`, `127.0.0.1:${each.routePort}`);
  writeFileSync(join(etc, 'nats-server.conf'), `${own}listen: "127.0.0.1:${port}"\n`);
  const config = JSON.parse(readFileSync(join(keys, 'cluster.config.json'), 'utf8'));
  config.nats.servers = [`tls://127.0.0.1:${port}`];
  config.jetstreamLeafServers = machines.map((each) => `tls://127.0.0.1:${each.leafPort}`);
  writeFileSync(join(etc, 'ringraft', 'cluster.config.json'), JSON.stringify(config));
}

const startNode = ({ name, node }: Machine): ChildProcess =>
  start(
    process.execPath,
    [kvdPath, '--config', join(root, name, 'ringraft', 'cluster.config.json'), '--node', node],
    name,
    {
      KVD_DATA_DIRECTORY: join(root, name, 'data'),
    },
  );

t.teardown(async () => {
  for (const child of running) {
    if (child.exitCode !== null || child.signalCode !== null) continue;
    child.kill('SIGKILL');
    await once(child, 'exit');
  }
  rmSync(root, { recursive: true, force: true, maxRetries: 5 });
});

t.test('three machines with a nats-server and a node each go through a rolling upgrade', async (t) => {
  const command = /^kvctl (init --secure .*)$/m.exec(page)?.[1]?.split(' ') ?? [];
  const made = await runProgram(kvctlPath, command, { cwd: root });
  t.equal(made.code, 0, `the command of the page: ${made.stderr}`);
  for (const machine of machines) layOut(machine);
  const admin = JSON.parse(readFileSync(join(keys, 'admin.config.json'), 'utf8'));
  t.same(
    admin.nats.servers,
    machines.map(({ name }) => `tls://${name}:4222`),
  );
  admin.nats.servers = machines.map(({ port }) => `tls://127.0.0.1:${port}`);
  writeFileSync(join(keys, 'admin.config.json'), JSON.stringify(admin));

  for (const { name } of machines) start(findNatsBinary(), ['-c', join(root, name, 'nats-server.conf')], name);
  const nodes = machines.map((machine) => startNode(machine));
  await mustRun('--timeout', '60s', 'node', 'ready', '--wait');
  await mustRun('--timeout', '60s', '-b', 'orders', 'put', '1001', 'two chairs');
  const ownConfig = join(root, 'ring-1', 'ringraft', 'cluster.config.json');
  // A node is not ready while one of its shards changes its leader, as shards do after the start.
  const readiness = await mustRun('--config', ownConfig, 'node', 'ready', 'n1', '--wait');
  t.equal(readiness, 'n1 is ready\n', 'with the rights of a node');

  for (const [at, machine] of machines.entries()) {
    const node = nodes[at] as ChildProcess;
    node.kill('SIGTERM');
    const [code] = await once(node, 'exit');
    t.equal(code, 0, `${machine.node} stops in good order`);
    t.equal((await kvctl('--timeout', '60s', 'node', 'ready', machine.node)).code, 1, 'it is away');
    t.equal(await mustRun('--timeout', '60s', '-b', 'orders', 'get', '1001'), 'two chairs', 'the others serve');
    startNode(machine);
    t.equal(await mustRun('--timeout', '60s', 'node', 'ready', machine.node, '--wait'), `${machine.node} is ready\n`);
  }
  // Leaderships are still returning to the last node, and a shard has no leader during its transfer.
  await t.resolves(until('the cluster is healthy', async () => (await kvctl('cluster', 'status')).code === 0));
});
