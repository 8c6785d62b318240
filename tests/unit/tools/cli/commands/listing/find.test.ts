/** Goal: `kvctl find` and `kvctl bucket index` turn their arguments into an index query or an admin command. */
import test from '#ava';
import { FakeClient, kvctl } from '../../../../../support/fakes/fake-client.js';

async function started() {
  const client = new FakeClient();
  for (const key of ['a', 'b', 'c']) await client.put('users', key, `{"n":"${key}"}`);
  client.calls.length = 0;
  return client;
}

test('conditions become a query on one index', async (t) => {
  const client = await started();
  const asked = async (...args: string[]) => {
    const { code, err } = await kvctl(['find', '-b', 'users', ...args], { client });
    t.is(code, 0, err);
    return client.calls.findLast(({ method }) => method === 'find')?.options;
  };
  t.like(await asked('age>=18', 'age<30', '--reverse', '-p', 'x'), {
    where: { age: { gte: 18, lt: 30 } },
    reverse: true,
    prefix: Buffer.from('x'),
  });
  for (const wrong of [['age=1', 'name=b'], ['age>1', 'age>2'], ['=5'], []]) {
    const { code } = await kvctl(['find', '-b', 'users', ...wrong], { client });
    t.is(code, 2, wrong.join(' '));
  }
});

test('results are shown like a scan, counted, or ranked', async (t) => {
  const client = await started();
  const run = (...args: string[]) => kvctl(['find', '-b', 'users', 'n', ...args], { client });
  t.is((await run('-o', 'raw')).out.toString(), 'a\t{"n":"a"}\nb\t{"n":"b"}\nc\t{"n":"c"}\n');
  const page = await run('--limit', '2', '-k', '-o', 'raw');
  t.is(page.out.toString(), 'a\nb\n');
  t.is(page.err, 'there are more: --after next\n');
  t.is((await run('--count')).out.toString(), '3\n');
  t.is((await run('--rank', 'b')).out.toString(), '1\n');
  t.like(await run('--rank', 'z'), { code: 3, err: 'kvctl: z is not among the matches\n' });
  t.deepEqual(JSON.parse((await run('--rank', 'c', '-o', 'json')).out.toString()), { found: true, rank: 2 });
});

test('an index needs a path, and a dropped one has none', async (t) => {
  const client = await started();
  for (const wrong of [['email'], ['email', '$.email', '--drop']]) {
    const { code, err } = await kvctl(['bucket', 'index', 'users', ...wrong], { client });
    t.is(code, 2);
    t.regex(err, /a path is required|--drop cannot be combined with a path/);
  }
});

test('a table that truncates values says once how to get them in full', async (t) => {
  const client = await started();
  await client.put('users', 'short', 'and so on…');
  const commands = [['find', 'n'], ['scan']];
  const run = (...args: string[]) => kvctl([...args, '-b', 'users'], { client, isTTY: true });
  for (const command of commands) t.is((await run(...command)).err, '');
  for (const key of ['d', 'e']) await client.put('users', key, 'x'.repeat(61));
  for (const command of commands) {
    const { out, err } = await run(...command);
    t.regex(out.toString(), / x{59}…\n/);
    t.is(err, 'long values are truncated; -o raw or -o json prints them in full\n');
    for (const options of [['-o', 'raw'], ['-o', 'json'], ['-k']]) t.is((await run(...command, ...options)).err, '');
  }
});
