/**
 * Goal: a secured cluster that a released `kvctl up --secure` runs is upgraded by this build's kvctl, with the released
 * keys, configurations and state directory. The last release is upgraded by `kvctl cluster rolling-restart` while an
 * application works on it, and the others by `kvctl down` and `kvctl up`.
 * Method: the application sends plain requests with request ids, and retries those without a response. Its acknowledged
 * writes are read back. In the rolling upgrade, the released library and today's use the released login before and after
 * it, and count without request ids during it. In the others, today's library uses that login afterwards.
 */
import { spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, nkeyAuthenticator } from 'nats';
import t, { type Test } from '#tap';
import { loadClientConfig } from '../../src/protocol/config/index.js';
import { readState } from '../../src/tools/local-cluster/state.js';
import { runProgram } from '../support/cluster.js';
import { collect } from '../support/collect.js';
import { freePortWithLeaf } from '../support/real-cluster/secure-cluster.js';
import { until } from '../support/until.js';
import { operationTimeoutMs, Requester } from './doors.js';
import { eventsUntilCaughtUp } from './features/feature.js';
import { lockOptions } from './features/locks.js';
import { libraryOf } from './programs.js';
import { type Build, lastRelease, presentBuild, type Release, releasedBuild, releases } from './releases.js';

const pauseMs = 100;
/** Bounds the load however long the upgrade takes. */
const maxOrders = 10_000;

/** Connects the build's library with the application's login. `check` makes the calls that need rights of their own. */
async function connectApplication(t: Test, build: Build, config: string) {
  const library = await libraryOf(build);
  const store = await library.connect({ config, timeout: operationTimeoutMs });
  t.teardown(() => store.close());
  const bucket = store.bucket('orders', { codec: library.text });
  const counts: number[] = [];
  const count = async (): Promise<void> => {
    const results = await Promise.all([1, 2, 3].map(() => bucket.incr(`count/${build.name}`)));
    counts.push(...results.map(({ value }) => value).sort((a, b) => a - b));
  };
  const check = async (stage: string): Promise<void> => {
    await count();
    t.strictSame(
      counts,
      counts.map((_, at) => at + 1),
      `the ${build.name} library has counted each increment once`,
    );
    const prefix = `${stage}/${build.name}/`;
    const [a, b, c] = [`${prefix}a`, `${prefix}b`, `${prefix}c`];
    const held = await bucket.lock('report', lockOptions);
    await Promise.all([bucket.put(a, '1'), bucket.put(b, '2')]);
    await bucket.transaction().delete(a).put(c, '3').run();
    await held.release();
    const title = `the ${build.name} library works with the released login ${stage} the upgrade`;
    t.strictSame(await collect(bucket.keys({ prefix })), [b, c], title);
    t.match((await eventsUntilCaughtUp(bucket.watch({ key: c }))).events, [`put ${c} 3`], 'and watches');
  };
  return { check, count };
}

async function upgradeSecured(t: Test, release: Release): Promise<void> {
  const isRolling = release === lastRelease;
  const [released, present] = [await releasedBuild(release), await presentBuild()];
  const root = mkdtempSync(join(tmpdir(), 'ringraft upgrade '));
  t.teardown(() => rmSync(root, { recursive: true, force: true }));
  const [keys, stateDirectory] = [join(root, 'keys'), join(root, 'state')];
  const attempt = (kvctl: string, ...args: string[]) =>
    runProgram(kvctl, ['--state-dir', stateDirectory, '-t', '60s', ...args], { cwd: root, env: { NO_COLOR: '1' } });
  const run = async (kvctl: string, ...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await attempt(kvctl, ...args);
    t.equal(
      code,
      0,
      `kvctl ${args.join(' ')} ${code === 0 ? '' : stdout.toString().slice(-500)} ${stderr.slice(-500)}`,
    );
    return stdout.toString();
  };
  const port = await freePortWithLeaf();
  await run(released.kvctl, 'init', '--secure', keys, '--app', 'shop:orders', '--port', String(port));
  t.teardown(() => runProgram(present.kvctl, ['--state-dir', stateDirectory, 'down'], { cwd: root }));
  // The first release shows that `up` starts nodes which wait for each other. One node is cheaper for the rest.
  const nodeCount = isRolling || release === releases[0] ? 3 : 1;
  await run(released.kvctl, 'up', '--secure', keys, '--shards', '3', '--nodes', String(nodeCount));
  await run(released.kvctl, 'put', 'greeting', 'hello');
  const pids = readState(stateDirectory)?.nodes.map(({ pid }) => pid);

  const config = join(keys, 'app-shop.config.json');
  const { nats } = loadClientConfig(config);
  const connection = await connect({
    servers: [...nats.servers],
    tls: { caFile: nats.tls?.caFile ?? '' },
    authenticator: nkeyAuthenticator(Buffer.from(readFileSync(nats.nkeySeedFile ?? '', 'utf8').trim())),
    inboxPrefix: nats.inboxPrefix ?? '',
    // `kvctl down` also stops the nats-server.
    maxReconnectAttempts: -1,
    reconnectTimeWait: pauseMs,
  });
  t.teardown(() => connection.close());
  const libraries = await Promise.all(
    (isRolling ? [released, present] : []).map((build) => connectApplication(t, build, config)),
  );
  for (const { check } of libraries) await check('before');
  const shop = new Requester(connection, 'orders');
  const orders: string[] = [];
  const counts: number[] = [];
  let isUpgrading = true;
  const application = (async () => {
    while (isUpgrading && orders.length < maxOrders) {
      const id = `order-${orders.length}`;
      await shop.request('put', id, `of ${id}`, randomUUID());
      orders.push(id);
      counts.push(Number(await shop.request('incr', 'count', '', id)));
      await Promise.all(libraries.map(({ count }) => count()));
      await sleep(pauseMs);
    }
  })();
  if (isRolling) await run(present.kvctl, 'cluster', 'rolling-restart');
  isUpgrading = false;
  await application;
  if (!isRolling) {
    for (const command of ['status', 'cluster status', 'cluster rolling-restart']) {
      const stderr = new RegExp(`is at feature level ${release.level}, .*kvctl down.*kvctl up`);
      t.match(await attempt(present.kvctl, ...command.split(' ')), { code: 2, stderr }, `${command} names the way on`);
    }
    for (const command of ['down', 'up']) await run(present.kvctl, command);
    // The logins of release 0.1 lack the rights for the library's calls.
    if (release.version !== '0.1') libraries.push(await connectApplication(t, present, config));
  }
  for (const { check } of libraries) await check('after');

  const nodes = readState(stateDirectory)?.nodes ?? [];
  t.equal(nodes.length, pids?.length);
  for (const { id, pid } of nodes) {
    t.notOk(pids?.includes(pid), `${id} was restarted`);
    t.match(
      spawnSync('ps', ['-o', 'args=', '-p', String(pid)], { encoding: 'utf8' }).stdout,
      present.kvd,
      'by this build',
    );
  }
  t.comment(`${orders.length} orders meanwhile; requests sent again: ${JSON.stringify(shop.retryCounts)}`);
  t.strictSame(
    counts,
    orders.map((_, at) => at + 1),
    'each was counted once',
  );
  const read = await Promise.all(orders.map((id) => shop.request('get', id)));
  t.strictSame(
    read,
    orders.map((id) => `of ${id}`),
    'and each is there',
  );
  const { kvctl } = isRolling ? released : present;
  t.equal(await run(kvctl, 'get', 'greeting'), 'hello');
  // The restart waits only a limited time for the leaders to return, and kvctl may report a transfer as a problem.
  await t.resolves(
    until('kvctl finds the cluster healthy', async () => {
      const { code, stdout, stderr } = await attempt(kvctl, 'cluster', 'status');
      if (code !== 0) throw new Error(`exit code ${code}\n${stdout}${stderr}`);
      return true;
    }),
  );
  await t.rejects(connection.request('kv.get.default.greeting', '', { timeout: 20_000 }), {
    code: 'PERMISSIONS_VIOLATION',
  });
}

for (const release of releases) {
  t.test(`a secured local cluster of release ${release.version} is upgraded, and keeps its logins`, (t) =>
    upgradeSecured(t, release),
  );
}
