/**
 * Goal: the nodes of every local cluster get a leaf link, which admits nobody else and is subject to faults.
 * Method: real nats-servers. The nodes are not started: the test connects with the configuration and flags of each.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from '#tap';
import { loadClientConfig, loadConfig } from '../../../src/protocol/config/index.js';
import { connectNats, LeafLink, type NatsOptions } from '../../../src/protocol/transport/index.js';
import { connectFaultControl } from '../../../src/tools/faults/index.js';
import {
  killLocalCluster,
  kvdPath,
  planProxyNetwork,
  realSystem,
  recordAdded,
  type StartOptions,
  startLocalCluster,
  startNode,
} from '../../../src/tools/local-cluster/index.js';
import { freePort } from '../../support/free-port.js';
import { kvctl } from '../../support/kvctl.js';

const root = mkdtempSync(join(tmpdir(), 'ringraft leaf '));
t.teardown(() => rmSync(root, { recursive: true, force: true }));
const configPath = join(root, 'cluster.config.json');
writeFileSync(configPath, JSON.stringify({ cluster: 'test', replication: 1, nodes: [{ id: 'n1' }, { id: 'n2' }] }));

async function startBrokers(t: Test, options: Partial<StartOptions>) {
  const stateDirectory = mkdtempSync(join(root, 'state'));
  const settings = new Map<string | undefined, readonly string[]>();
  const start = (command: string, args: readonly string[], logPath: string) => {
    if (!args.includes(kvdPath())) return realSystem.processes.start(command, args, logPath);
    settings.set(
      args[args.indexOf('--node') + 1],
      args.filter((_, at) => args[at - 1] === '--set'),
    );
    return realSystem.processes.start('true', [], logPath);
  };
  const processes = { ...realSystem.processes, start };
  t.teardown(() => killLocalCluster(stateDirectory));
  const wanted = { configPath, stateDirectory, port: 0, fresh: true, ...options };
  const state = await startLocalCluster(wanted, process.env, { ...realSystem, processes });
  recordAdded(stateDirectory, { id: 'added', zone: 'z', weight: 1 });
  startNode(stateDirectory, 'added', processes);
  const config = loadConfig(state.configPath);
  const leafUrlsOf = (id: string) =>
    loadConfig(state.configPath, { overrides: settings.get(id) ?? [] }).jetstreamLeafServers ?? [];

  /** Resolves with the outcome of the link's self-test. The link stays open until the test ends. */
  const problemOf = async (servers: readonly string[], login: Partial<NatsOptions> = config.nats) => {
    if (servers.length === 0) return 'the node has no leafnode port';
    const bus = await connectNats({ ...config.nats, name: 'test' }, ['client']);
    t.teardown(() => bus.close());
    return new Promise<string | undefined>((resolve) => {
      const link = new LeafLink({ ...login, servers, name: bus.newInbox() }, bus, resolve);
      t.teardown(() => link.close());
    });
  };
  return { state, config, leafUrlsOf, problemOf };
}

for (const brokers of [1, 3]) {
  t.test(`founding and added nodes get the leafnode ports of ${brokers} shared nats-servers`, async (t) => {
    const { leafUrlsOf, problemOf } = await startBrokers(t, { brokers });
    t.equal(leafUrlsOf('n1').length, brokers);
    t.same(leafUrlsOf('added'), leafUrlsOf('n1'));
    for (const url of leafUrlsOf('n1')) t.equal(await problemOf([url]), undefined);
  });
}

t.test('a fault between a node and its own nats-server hits its leaf link', async (t) => {
  const { state, leafUrlsOf, problemOf } = await startBrokers(t, { planNetwork: planProxyNetwork });
  t.equal(leafUrlsOf('n2').length, 1);
  t.equal(await problemOf(leafUrlsOf('n2')), undefined);
  const control = connectFaultControl(state.topology?.socketPath ?? '');
  t.equal(await control.reset([{ from: 'n1', to: 'nats-n1' }]), 0);
  t.equal(await control.reset([{ from: 'n2', to: 'nats-n2' }]), 1);
});

t.test('secured clusters on different ports each get a leafnode port for their nodes alone', async (t) => {
  const secureDirectory = join(root, 'keys');
  const init = ['init', '-c', configPath, '--secure', secureDirectory, '--app', 'shop:orders'];
  t.equal((await kvctl([...init, '--port', String(await freePort())])).code, 0);
  const secured = { secureDirectory, configPath: join(secureDirectory, 'cluster.config.json') };
  const first = await startBrokers(t, secured);
  const second = await startBrokers(t, { ...secured, port: await freePort() });
  for (const { leafUrlsOf, problemOf, config } of [first, second]) {
    const servers = leafUrlsOf('added');
    const application = loadClientConfig(join(secureDirectory, 'app-shop.config.json')).nats;
    t.match(await problemOf(servers, application), /Authorization Violation/, 'an application');
    t.match(await problemOf(servers, { tls: config.nats.tls }), /Authorization Violation/, 'no login');
    t.equal(await problemOf(servers), undefined, 'a node');
  }
});
