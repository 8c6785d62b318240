/**
 * Goal: commands and printed advice reach the intended local cluster, also from another project.
 * Method: real processes. A free port stands in for 4222.
 */
import { once } from 'node:events';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import t from '#tap';
import { findNatsServer, startDetached, systemProcesses } from '../../../src/tools/local-cluster/index.js';
import { kvdPath } from '../../support/cluster.js';
import { inProject, smallClusterArgs } from '../../support/real-cluster/local-project.js';
import { until } from '../../support/until.js';

const failureOf = (command: Promise<unknown>): Promise<string> => command.then(() => 'it succeeded', String);

t.test("the file of a stopped cluster selects programs that were started by hand, but not another project's", (t) =>
  inProject(async ({ cwd, kvctlIn, defaultPort }) => {
    for (const name of ['a', 'b']) mkdirSync(join(cwd, name));
    const [a, b] = [kvctlIn('a'), kvctlIn('b')];
    await a('init', '--nodes', '1', '--port', String(defaultPort));
    const { out: url } = await a('up', '--shards', '1');
    await a('put', 'k', 'of a');
    await a('down');
    await b('up', ...smallClusterArgs);
    await b('put', 'k', 'of b');
    for (const file of ['cluster.config.json', '.ringraft/cluster.config.json']) {
      t.match(
        await failureOf(a('-c', file, 'del', 'k')),
        `UNREACHABLE: the local cluster of ${join(cwd, 'a', file)} is stopped, and ${url} now belongs to the one in ${cwd}/b/.ringraft.`,
      );
    }
    t.equal((await a('-c', 'cluster.config.json', '-s', url, 'get', 'k')).out, 'of b');
    await b('down');

    const config = join(cwd, 'a', '.ringraft', 'cluster.config.json');
    const start = (command: string, ...args: string[]) => startDetached(command, args, join(cwd, 'log'), process.env);
    const started = [
      start(findNatsServer(process.env), '-a', '127.0.0.1', '-c', join(cwd, 'a', 'nats-server.conf')),
      start(process.execPath, kvdPath, '--config', config, '--node', 'n1', '--processes', '1'),
    ];
    try {
      const read = () => a('-c', 'cluster.config.json', 'get', 'k').catch(() => undefined);
      t.equal((await until('the node serves', read)).out, 'of a');
    } finally {
      for (const target of started) systemProcesses.signal(target, 'SIGKILL');
    }
  }),
);

t.test('a moved address, and a configuration that differs, come with advice', (t) =>
  inProject(async ({ cwd, kvctl, defaultPort }) => {
    await kvctl('init', '--nodes', '1');
    await kvctl('up', '--shards', '1');
    await kvctl('down');
    const other = createServer().listen(defaultPort, '127.0.0.1');
    await once(other, 'listening');
    const moved = await kvctl('up').finally(() => other.close());
    t.match(moved.err, `\`kvctl down && kvctl up --port ${defaultPort}\``);
    await kvctl('down');

    const file = join(cwd, 'cluster.config.json');
    writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), shards: 2 }));
    t.match(await failureOf(kvctl('up')), 'use `kvctl up --fresh`');
  }),
);

t.test('a cluster without a saved address keeps its address and can be secured', (t) =>
  inProject(async ({ cwd, kvctl, ports }) => {
    const forgetAddress = (): void => rmSync(join(cwd, '.ringraft', 'address.json'));
    const { out: url } = await kvctl('up', '--port', '0', ...smallClusterArgs);
    await kvctl('put', 'k', 'v');
    const before = ports();
    forgetAddress();
    await kvctl('down');
    t.equal((await kvctl('up')).out, url);
    forgetAddress();
    await kvctl('down');
    await kvctl('init', '--secure', 'keys');
    await kvctl('up', '--secure', 'keys');
    t.same(ports(), before);
    t.equal((await kvctl('get', 'k')).out, 'v');
  }),
);
