/**
 * Goal: leaderless buckets of every kind behave the same through all APIs: the direct client, the public subjects with
 * and without the permission to name keys in bodies, the typed store, and `kvctl`.
 * Method: one secured cluster with a bucket named after each kind, and one set of checks for all clients.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { isRingraftError } from '../../../src/base/index.js';
import { connectRequests } from '../../../src/client/api/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { connect, json, text } from '../../../src/client/sdk/index.js';
import { loadClientConfig } from '../../../src/protocol/config/index.js';
import { type Bus, connectNats } from '../../../src/protocol/transport/index.js';
import { mergeKinds } from '../../../src/protocol/wire/index.js';
import { editChecks } from '../../support/checks/edit-checks.js';
import { type LeaderlessCheck, leaderlessChecks } from '../../support/checks/leaderless-checks.js';
import { kvctlPath, type RunResult, runProgram } from '../../support/cluster.js';
import { freePort } from '../../support/free-port.js';
import { kvctl as runKvctl } from '../../support/kvctl.js';
import { until } from '../../support/until.js';

const root = mkdtempSync(join(tmpdir(), 'ringraft doors '));
const configOf = (user: string): string => join(root, 'keys', `${user}.config.json`);

const run = (...args: string[]): Promise<RunResult> =>
  runKvctl(args, {
    env: { KVCTL_CONFIG: configOf('admin'), KVCTL_STATE_DIR: join(root, '.ringraft'), KVCTL_TIMEOUT: '60s' },
  });

async function kvctl(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(...args);
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: exit code ${code}\n${stderr}`);
  return stdout.toString();
}

/** Long enough to distinguish a response from a timeout. */
const timeoutMs = 120_000;
const busOf = (user: string): Promise<Bus> =>
  connectNats({ ...loadClientConfig(configOf(user)).nats, name: user }, ['client']);

t.before(async () => {
  const buckets = ['default', ...mergeKinds];
  const held = buckets.map((bucket) => `${bucket}.own.>`);
  const apps = ['--app', `all:${buckets.join(',')}`, '--app', `held:${held.join(',')}`];
  const port = String(await freePort());
  const { code, stderr } = await runProgram(kvctlPath, ['init', '--secure', 'keys', '--port', port, ...apps], {
    cwd: root,
  });
  if (code !== 0) throw new Error(stderr);
  const config = JSON.parse(readFileSync(configOf('cluster'), 'utf8')) as { buckets: { name: string }[] };
  config.buckets = config.buckets.map((bucket) =>
    bucket.name === 'default' ? bucket : { ...bucket, mode: 'leaderless', merge: bucket.name },
  );
  writeFileSync(configOf('cluster'), JSON.stringify(config));
  const up = await runProgram(kvctlPath, ['up', '--secure', 'keys', '--shards', '4'], { cwd: root });
  if (up.code !== 0) throw new Error(up.stderr);
});

t.teardown(async () => {
  await runProgram(kvctlPath, ['down'], { cwd: root });
  rmSync(root, { recursive: true, force: true });
});

const clients: Readonly<Record<string, () => Promise<KeyClient>>> = {
  'the client of administrators': async () =>
    connectClient(await busOf('admin'), { cluster: 'main', ownsBus: true, timeoutMs }),
  'an application of whole buckets': async () =>
    connectRequests(await busOf('app-all'), { prefix: 'kv', ownsBus: true, timeoutMs }),
  'an application held to keys': async () =>
    connectRequests(await busOf('app-held'), { prefix: 'kv', ownsBus: true, timeoutMs }),
};

/**
 * On a busy machine a client resends a put to another node, and the context of the response may not cover the other copy.
 * So a check that finds a sibling too many is repeated with new keys. The tests with a virtual clock repeat nothing.
 */
async function checkAllowingForResends(check: LeaderlessCheck, client: KeyClient, prefix: string): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await check(client, `${prefix}${attempt}/`);
    } catch (error) {
      const { actual, expected } = error as { actual?: unknown; expected?: readonly unknown[] };
      const hasExtraSibling = Array.isArray(actual) && actual.length > (expected?.length ?? 1);
      if (!hasExtraSibling || attempt === 3) throw error;
    }
  }
}

for (const [at, [name, open]] of Object.entries(clients).entries()) {
  t.test(name, async (t) => {
    const client = await open();
    const prefix = `own.${at}.`;
    for (const [title, check] of Object.entries({ ...leaderlessChecks, ...editChecks })) {
      const countsSiblings = title.includes('side by side');
      await t.resolves(countsSiblings ? checkAllowingForResends(check, client, prefix) : check(client, prefix), title);
    }
    await client.close();
  });
}

t.test('a program resolves siblings', async (t) => {
  const store = await connect({ config: configOf('admin'), timeout: timeoutMs });
  const carts = store.bucket('siblings', { codec: json<readonly string[]>() });
  const { context = '' } = await carts.put('anna', ['apples']);
  await carts.put('anna', ['apples', 'pears'], { context });
  await carts.put('anna', ['apples', 'plums'], { context });
  const cart = await carts.get('anna');
  t.same([...(cart?.siblings ?? [])].sort(), [
    ['apples', 'pears'],
    ['apples', 'plums'],
  ]);
  const settled = await carts.update('anna', (_, all) => [...new Set(all.flat())].sort());
  t.same(settled.value, ['apples', 'pears', 'plums']);
  const after = await carts.get('anna');
  t.same([after?.value, after?.siblings], [['apples', 'pears', 'plums'], undefined]);
  await carts.update('bert', (all) => [...all, 'figs'], { initial: [] });
  t.same((await carts.get('bert'))?.value, ['figs']);

  const tags = store.bucket('set', { codec: text });
  await tags.add('post', 'travel');
  await tags.add('post', 'food');
  const { members, context: seen } = await tags.members('post');
  t.same([members, await tags.contains('post', 'food')], [['food', 'travel'], true]);
  await tags.remove('post', 'food', { context: seen });
  t.equal(await tags.contains('post', 'food'), false);
  const flags = store.bucket('flag', { codec: json<boolean>() });
  await flags.enable('dark');
  t.equal((await flags.get('dark'))?.value, true);
  const people = store.bucket('map', { codec: text });
  await people.put('anna', 'Anna', { field: 'name' });
  await people.incr('anna', 2, { field: 'visits' });
  t.same(JSON.parse((await people.get('anna'))?.value ?? ''), { name: 'Anna', visits: 2 });
  const refusal = await people.put('anna', 'x', { ifAbsent: true, field: 'name' }).catch((error: unknown) => error);
  t.ok(isRingraftError(refusal, 'BAD_REQUEST'));
  await store.close();
});

t.test('kvctl exports siblings and imports them, also repeatedly', async (t) => {
  const values = async (): Promise<readonly string[]> =>
    (await kvctl('-b', 'siblings', 'get', 'basket')).trimEnd().split('\n').sort();
  // On a busy machine kvctl resends a put, and the context of its response may not cover the other copy.
  await until('the key has exactly two siblings', async () => {
    const { context } = JSON.parse(await kvctl('-b', 'siblings', 'put', 'basket', 'apples', '-o', 'json'));
    await kvctl('-b', 'siblings', 'put', 'basket', 'pears', `--context=${context}`);
    await kvctl('-b', 'siblings', 'put', 'basket', 'plums', `--context=${context}`);
    return (await values()).join() === 'pears,plums';
  });
  for (const file of ['basket.csv', 'basket.ndjson'].map((name) => join(root, name))) {
    // An export shows what the queried nodes have at that time.
    await until('an export has both values', async () => {
      await kvctl('-b', 'siblings', 'export', file, 'basket');
      return /pears.*plums|plums.*pears/.test(readFileSync(file, 'utf8'));
    });
    await kvctl('-b', 'siblings', 'put', 'basket', 'figs');
    for (let times = 0; times < 2; times++) {
      await kvctl('-b', 'siblings', 'import', file);
      t.same(await values(), ['pears', 'plums'], file);
    }
  }
});

t.test('kvctl does it all from the command line', async (t) => {
  const { context } = JSON.parse(await kvctl('-b', 'siblings', 'put', 'cart', 'apples', '-o', 'json'));
  await kvctl('-b', 'siblings', 'put', 'cart', 'pears', `--context=${context}`);
  await kvctl('-b', 'siblings', 'put', 'cart', 'plums', `--context=${context}`);
  const both = await run('-b', 'siblings', 'get', 'cart');
  t.same([both.code, both.stdout.toString().split('\n').sort()], [0, ['', 'pears', 'plums']]);
  const how = /kvctl (-b siblings put cart) VALUE (--context=\S+)/.exec(both.stderr);
  await kvctl(...(how?.[1] ?? '').split(' '), 'both', how?.[2] ?? '');
  t.equal(await kvctl('-b', 'siblings', 'get', 'cart'), 'both');
  t.equal(await kvctl('-b', 'counter', 'incr', 'visits', '41'), '41\n');
  t.equal(await kvctl('-b', 'counter', 'incr', 'visits'), '42\n');
  await kvctl('-b', 'set', 'add', 'tags', 'red');
  await kvctl('-b', 'set', 'add', 'tags', 'blue');
  await kvctl('-b', 'set', 'remove', 'tags', 'red');
  t.equal(await kvctl('-b', 'set', 'members', 'tags'), 'blue\n');
  t.equal((await run('-b', 'set', 'contains', 'tags', 'red')).code, 3);
  await kvctl('-b', 'set', 'add', 'several', '007', 'a,b', 'help', '--', '-x');
  t.equal(await kvctl('-b', 'set', 'members', 'several'), '-x\n007\na,b\nhelp\n');
  await kvctl('-b', 'set', 'remove', 'several', 'a,b', 'help');
  t.equal(await kvctl('-b', 'set', 'members', 'several'), '-x\n007\n');
  await kvctl('-b', 'map', 'edit', 'edited', '[{"op":"put","fieldB64":"YQ==","value":"1"},{"op":"del","field":"b"}]');
  t.equal(await kvctl('-b', 'map', 'get', 'edited'), '{"a":"1"}');
  await kvctl('-b', 'flag', 'enable', 'dark-mode');
  t.equal(await kvctl('-b', 'flag', 'get', 'dark-mode'), 'true');
  // A node that is slow for a moment counts as down.
  const ofAll = (...args: string[]) =>
    until('all nodes answer', async () => {
      const result = await run('-b', 'newest', ...args, '--strict');
      return !result.stderr.includes('NO_QUORUM') && result;
    });
  t.match(await ofAll('put', 'name', 'Anna', '-W', '3'), { code: 0 });
  t.equal((await ofAll('get', 'name', '-R', '3')).stdout.toString(), 'Anna');
  await kvctl('-b', 'map', 'add', 'anna', 'red', '--field', 'colours');
  t.same(JSON.parse(await kvctl('-b', 'map', 'get', 'anna')), { name: 'Anna', visits: 2, colours: ['red'] });
  // One replica may lag behind a quorum.
  const keys = await kvctl('-b', 'newest', 'keys');
  await t.resolves(
    until(
      'one replica has all keys',
      async () => (await kvctl('-b', 'newest', 'keys', '--consistency', 'one')) === keys,
    ),
  );
  const refused = await run('-b', 'counter', 'put', 'visits', '5');
  t.match(refused, { code: 2, stderr: /leaderless.*use incr/ });
  const bench = ['bench', '--op', 'get', '-N', '100', '-C', '4', '-S', '0.5s', '--warmup', '0', '-o', 'json'];
  t.match(JSON.parse(await kvctl('-b', 'siblings', ...bench)), { errors: {}, setting: { consistency: 'quorum' } });
});
