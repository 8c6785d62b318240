/**
 * Goal: with nats-server's default pings, clients and kvctl on the minority side of a partition are served, and no
 * increment counts twice.
 * Method: three nodes with a server each, started through a script that removes the ping settings, so that the
 * partitioned route stays open. Timeouts only guard against a hang: an increment that goes into the silent route never
 * gets a response.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { connectRequests } from '../../../src/client/api/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { reachableForMs } from '../../../src/protocol/calls/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { findNatsServer } from '../../../src/tools/local-cluster/nats-server.js';
import { readState } from '../../../src/tools/local-cluster/state.js';
import { kvctlPath, runProgram } from '../../support/cluster.js';
import { kvctl as inProcess } from '../../support/kvctl.js';
import { until } from '../../support/until.js';

const timeoutMs = 60_000;
const directory = mkdtempSync(join(tmpdir(), 'ringraft small side '));
const stateDirectory = join(directory, '.ringraft');
const clients: KeyClient[] = [];

async function kvctl(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await inProcess(['--state-dir', stateDirectory, '--timeout', '60s', ...args]);
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: ${stderr}`);
  return stdout.toString();
}

async function connectBoth(url: string): Promise<void> {
  const bus = () => connectNats({ servers: [url], name: 'test' }, ['client']);
  clients.push(await connectClient(await bus(), { cluster: 'demo', ownsBus: true, timeoutMs }));
  clients.push(connectRequests(await bus(), { prefix: 'kv', ownsBus: true, timeoutMs }));
}

t.teardown(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await kvctl('down');
  rmSync(directory, { recursive: true, force: true });
});

t.test('the minority side is served while its server keeps the silent routes', async (t) => {
  const server = join(directory, 'nats-server');
  const strip = `[ "$1" = -c ] && grep -v '^ping_' "$2" > "$2.default" && mv "$2.default" "$2"`;
  writeFileSync(server, `#!/bin/sh\n${strip}\nexec '${findNatsServer(process.env)}' "$@"\n`, { mode: 0o755 });
  const nodes = ['n1', 'n2', 'n3'].map((id) => ({ id, zone: id }));
  writeFileSync(
    join(directory, 'cluster.config.json'),
    JSON.stringify({ cluster: 'demo', shards: 4, replication: 3, nodes }),
  );
  const env = { ...process.env, NATS_SERVER: server };
  const started = await runProgram(kvctlPath, ['up', '--topology', 'clustered'], { cwd: directory, env });
  t.equal(started.code, 0, started.stderr);
  t.notMatch(readFileSync(join(stateDirectory, 'brokers', 'nats-n1.conf'), 'utf8'), /ping_/);
  await kvctl('bucket', 'create', 'likes', '--mode', 'leaderless', '--merge', 'counter');
  const url = readState(stateDirectory)?.brokers[0]?.url ?? '';

  await connectBoth(url);
  const keys = Array.from({ length: 12 }, (_, at) => `k${String(at).padStart(2, '0')}`);
  const incrementAll = () => Promise.all(clients.flatMap((client) => keys.map((key) => client.incr('likes', key, 1))));
  await incrementAll();

  await kvctl('fault', 'split', 'n1 | n2,n3', '--detach');
  // Until then a response from before the partition counts as proof of a path.
  await sleep(reachableForMs);
  await connectBoth(url);
  await incrementAll();
  for (const key of keys) await kvctl('-s', url, 'incr', '-b', 'likes', key);
  for (const client of clients) t.equal(await client.count('likes'), keys.length);

  await kvctl('fault', 'heal');
  const total = 2 + clients.length + 1;
  const values = async () =>
    (await Promise.all(keys.map((key) => clients[0]?.get('likes', key, { readQuorum: 3 })))).map((found) =>
      Number(found?.value),
    );
  const totals = await until('all increments show', async () => {
    const found = await values();
    return found.every((value) => value >= total) && found;
  });
  t.same(
    totals,
    keys.map(() => total),
  );
});
