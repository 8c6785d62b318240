/**
 * Goal: a local cluster is secured by following the printed advice, and never loses its security unnoticed. Method:
 * real processes on free ports.
 */
import { appendFileSync, chmodSync, existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { systemClock } from '../../../src/base/index.js';
import { loadConfig } from '../../../src/protocol/config/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { readState, startLocalCluster, systemProcesses } from '../../../src/tools/local-cluster/index.js';
import { applicationUser, configFileOf } from '../../../src/tools/security/index.js';
import { inProject, smallClusterArgs } from '../../support/real-cluster/local-project.js';
import { until } from '../../support/until.js';
import { errorTexts } from '../../support/wordings.js';

t.test('the advice and the logins of a secured local cluster lead to that cluster', (t) =>
  inProject(async ({ cwd, kvctl, kvctlIn }) => {
    const [keys, state] = [join(cwd, 'keys'), join(cwd, '.ringraft')];
    await kvctl('up', ...smallClusterArgs);
    t.match((await kvctl('init', '--secure', 'keys')).out, `\`kvctl down && kvctl up --secure ${keys}\``);
    await kvctl('down');
    const { out: url } = await kvctl('up', '--secure', 'keys');

    const broker = readState(state)?.brokers[0];
    const added = await kvctlIn('keys')('init', '--secure', '.', '--add-app', 'web:default');
    t.match(added.out, `\n  nats-server --signal reload=${broker?.pid}\n`);
    t.match((await kvctl('up')).err, `reloaded nats-server, because ${join(keys, 'nats-server.conf')} has changed`);
    await kvctl('-c', join(keys, configFileOf(applicationUser('web'))), '--server', url, 'put', 'a', '1');
    t.notMatch((await kvctl('up')).err, 'reload');

    const serverConfigPath = join(keys, 'nats-server.conf');
    const serverConfig = readFileSync(serverConfigPath, 'utf8');
    appendFileSync(serverConfigPath, 'no_such_setting: 1\n');
    t.match((await kvctl('up')).err, /warning: nats-server has not applied .*no_such_setting/);
    writeFileSync(serverConfigPath, serverConfig);

    const refusal = await until('a handshake ends in time', async () => {
      const outcome = await connectNats({ servers: [url], name: 'test', connectTimeoutMs: 300 }, ['client']).then(
        (bus) => bus.close().then(() => 'connected'),
        String,
      );
      return !outcome.includes(errorTexts.noServer) && outcome;
    });
    t.match(refusal, /cannot trust NATS at .*set tls\.caFile to the certificate of its CA, or use a config file/);

    await kvctl('init', '--secure', 'keys', '--rotate-key', 'node');
    t.match((await kvctl('up')).err, /warning: nats-server has not applied .*`kvctl down && kvctl up`/);

    const withLogin = () => kvctlIn('keys')('-c', 'admin.config.json', 'up');
    t.match(await withLogin(), { out: url, err: 'is already running' });
    await kvctl('down');
    t.equal((await withLogin()).out, url);
    t.notOk(existsSync(join(keys, '.ringraft')));

    await kvctl('down');
    await kvctl('up', '--fresh', '--shards', '1');
    t.equal(readState(state)?.secureDirectory, keys, 'a new cluster stays secured');
    await t.rejects(kvctl('up', '--no-secure'), /exit code 4/);
    await kvctl('down');
    await kvctl('up', '--no-secure');
    t.match(readState(state), { secureDirectory: undefined, brokers: [{ url: /^nats:/ }] });
  }),
);

t.test('a secured cluster stays secured with --config, and other users cannot read its files', (t) =>
  inProject(async ({ cwd, kvctl }) => {
    const state = join(cwd, '.ringraft');
    const config = { cluster: 'shop', shards: 1, replication: 1, nodes: [{ id: 'n1' }] };
    for (const name of ['shop.json', 'other.json']) writeFileSync(join(cwd, name), JSON.stringify(config));
    const privatePaths = ['data', 'data/n1', 'cluster.config.json'].map((name) => join(state, name));
    const modes = () => privatePaths.map((path) => statSync(path).mode & 0o777);
    await kvctl('up', '-c', 'shop.json');
    t.same(modes(), [0o700, 0o700, 0o600]);
    await kvctl('init', '--secure', 'keys');
    await kvctl('down');
    await kvctl('up', '--secure', 'keys');
    await kvctl('down');

    const refusal = /exit code 4\n.*add --no-secure/;
    await t.rejects(kvctl('up', '-c', 'other.json'), refusal);
    await t.rejects(kvctl('up', '--fresh', '-c', 'shop.json'), refusal);
    await t.rejects(kvctl('up', '--fresh', '--cluster', 'other'), refusal);
    for (const path of privatePaths) chmodSync(path, 0o755);
    t.match((await kvctl('up', '-c', 'shop.json')).out, /^tls:/);
    t.same(modes(), [0o700, 0o700, 0o600]);
  }),
);

t.test('init --secure takes over the local cluster only if --nodes names its members', (t) =>
  inProject(async ({ cwd, kvctl }) => {
    await kvctl('up', '--port', '0', ...smallClusterArgs);
    await kvctl('down');
    const three = join(cwd, 'three');
    const { out, err } = await kvctl('init', '--secure', 'three', '--nodes', '3');
    t.notMatch(err, 'securing');
    t.match(out, `\`cd ${three} && kvctl up --secure ${three}\``);
    const { shards, jetstreamDefault, dataDirectory } = JSON.parse(
      readFileSync(join(three, 'cluster.config.json'), 'utf8'),
    );
    t.same([shards, jetstreamDefault, dataDirectory], [undefined, undefined, undefined]);
    await kvctl('init', '--secure', 'one', '--nodes', '1');
    t.equal(loadConfig(join(cwd, 'one', 'cluster.config.json')).shards, 1);
  }),
);

t.test('a start does not wait for a timeout if nats-server logs to a file of its own', (t) =>
  inProject(async ({ cwd, kvctl, defaultPort }) => {
    await kvctl('init', '--secure', 'keys', '--nodes', '1', '--port', String(defaultPort));
    const secureDirectory = join(cwd, 'keys');
    appendFileSync(join(secureDirectory, 'nats-server.conf'), `log_file: "${join(cwd, 'own.log')}"\n`);
    const options = {
      configPath: join(secureDirectory, 'cluster.config.json'),
      stateDirectory: join(cwd, '.ringraft'),
      secureDirectory,
      port: 0,
      shards: 1,
      fresh: true,
      preferredPorts: { client: [defaultPort], leaf: [] },
    };
    // This clock stands still, so no timeout can end the wait.
    const clock = Object.assign(Object.create(systemClock) as typeof systemClock, { nowMs: () => 0 });
    const starting = startLocalCluster(options, process.env, { processes: systemProcesses, clock });
    await until('the node is started', () => readState(options.stateDirectory)?.nodes.length === 1);
    t.equal((await starting).nodes.length, 1);
  }),
);
