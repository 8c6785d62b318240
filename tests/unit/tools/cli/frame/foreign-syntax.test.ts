/** Goal: what users of etcdctl, redis-cli and `nats kv` type works or names the right command, and help is easy to scan. */
import test from '#ava';
import { FakeClient, kvctl } from '../../../../support/fakes/fake-client.js';

async function shop(): Promise<FakeClient> {
  const client = new FakeClient();
  for (const key of ['user/1', 'user/2', 'star*', 'GET', '--prefix']) await client.put('default', key, `of ${key}`);
  return client;
}

const printed = async (line: string, client: FakeClient): Promise<string> =>
  String((await kvctl(line.split(' '), { client })).out);

test('lines whose meaning is certain work', async (t) => {
  const users = 'user/1\tof user/1\nuser/2\tof user/2\n';
  for (const [line, expected] of [
    ['get --prefix user/ -o raw', users],
    ['-o raw get user/ --prefix', users],
    ['get --prefix=user/ -o raw', users],
    ['get -b default user/ --prefix -o raw', users],
    ['get user/ --prefix --keys-only -o raw', 'user/1\nuser/2\n'],
    ['count user/ --prefix', '2\n'],
    ['GET user/1', 'of user/1'],
    ['Get GET', 'of GET'],
    ['get -- --prefix', 'of --prefix'],
    ['get star*', 'of star*'],
    ['keys star*', 'star*\n'],
    ['version', '9.9.9\n'],
  ] as const) {
    t.is(await printed(line, await shop()), expected, line);
  }
  const client = await shop();
  await printed('SET session abc EX 60', client);
  t.like(client.calls.at(-1), { method: 'put', options: { ttlMs: 60_000 } });
  t.false(client.entries.has('EX'));
});

test('other lines change nothing, and say what to type', async (t) => {
  for (const [line, hint] of [
    ['del user/ --prefix', /kvctl del --prefix PREFIX/],
    ['del user/*', /not as a pattern\. .*del --prefix/],
    ['keys user/*', /not as a pattern/],
    ['keys orders.*.open', /--filter 'orders\.\*\.open'/],
    ['get --prefix user/ --count-only', /kvctl count PREFIX/],
    ['get a --rev=7', /--revision N/],
    ['get --from-key a', /scan --start KEY/],
    ['get a -w json', /-o json/],
    ['--endpoints=localhost:2379 get a', /--server/],
    ['--scan --pattern user/*', /kvctl keys PREFIX/],
    ['get cities paris', /-b BUCKET, .* mget, .* scan --start A --end B/],
    ['put cities paris capital', /-b /],
    ['kv get cities paris', /leave out "kv"/],
    ['add cities', /bucket create NAME/],
    ['HSET a b c', /did you mean put KEY VALUE --field FIELD/],
    ['CLUSTER INFO', /did you mean cluster status/],
    ['SELECT 1', /-b BUCKET/],
    ['version -o json', /kvctl --version/],
  ] as const) {
    const client = await shop();
    const { out, err } = await kvctl(line.split(' '), { client });
    t.regex(err, hint, line);
    t.deepEqual([out.length, client.entries.size], [0, 5], line);
  }
});

test('help lists the commands in groups, and the global options once after those of a command', async (t) => {
  const all = await printed('help all', new FakeClient());
  t.regex(all, /\nKeys:\n {2}kvctl get .*\n\nMonitoring:\n {2}kvctl status .*\n\nGlobal Options:\n/s);
  const globals = [...all.matchAll(/^ {2}(?:-\w, | {4})(--[\w-]+)/gm)].map(([, name]) => name);
  for (const line of ['get --help', 'help get', 'help bucket create', 'txn --help', 'ring plan --help']) {
    const [own = '', brief = '', ...more] = (await printed(line, new FakeClient())).split(/\nGlobal Options:.*\n/);
    t.regex(own, /\nOptions:\n/, line);
    t.notRegex(own, /--state-dir/, line);
    t.deepEqual([brief.match(/--[\w-]+/g)?.sort(), more], [globals.toSorted(), []], line);
  }
  t.regex(await printed('--get-yargs-completions kvctl get k --', new FakeClient()), /--bucket/);
});
