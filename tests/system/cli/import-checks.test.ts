/**
 * Goal: a dry run ends as the import does, and imported tables can be queried. Method: each file is tried and then
 * imported on a real cluster, and the outcomes are compared.
 */
import t from '#tap';
import { TestCluster } from '../../support/cluster.js';

const cluster = await TestCluster.start({
  inProcess: true,
  nodes: 1,
  shards: 4,
  settings: { replication: 1, limits: { maxKeyBytes: 100 } },
});
t.teardown(() => cluster.stop());

const ndjson = (...rows: object[]): string => rows.map((row) => `${JSON.stringify(row)}\n`).join('');
const good = { key: 'good', value: '1' };
const sized = (key: string, bytes: number): object => ({ key, value: 'x'.repeat(bytes) });
const user = (key: string, email: unknown): object => ({ key, value: { email } });
const members = (length: number): string[] => Array.from({ length }, (_, at) => `m${at}`);
const errorOf = (stderr: string): string | undefined => /^kvctl: ([A-Z_]+: (line \d+)?)/m.exec(stderr)?.[1];

type Case = {
  readonly create?: string;
  readonly stored?: string;
  readonly isUnique?: true;
  readonly args?: readonly string[];
  readonly input: string;
  readonly error?: string;
};

const [anna, leaderless] = [ndjson(user('anna', 'a')), '--mode leaderless --merge'];
const cases: Readonly<Record<string, Case>> = {
  'a key above the limit of the nodes': {
    input: ndjson(sized('k'.repeat(100), 1), sized('k'.repeat(101), 1)),
    error: 'TOO_LARGE: line 2',
  },
  'a reserved key': { input: ndjson({ keyB64: 'e//+/fwwMDAxfWs=', value: '' }), error: 'BAD_REQUEST: line 1' },
  'a value above the limit of the bucket': {
    create: '--max-value 10',
    input: ndjson(sized('a', 10), sized('b', 11)),
    error: 'TOO_LARGE: line 2',
  },
  'a value above every limit': { input: ndjson(good, sized('b', 1024 * 1024 + 1)), error: 'TOO_LARGE: line 2' },
  'a large value that a later row replaces': { create: '--max-value 10', input: ndjson(sized('a', 11), sized('a', 1)) },
  'a TTL of eleven years': { input: ndjson(good, { key: 'b', value: '', ttl: '4015d' }), error: 'BAD_REQUEST: line 2' },
  'a value above the share of its shard': {
    create: '--max-bytes 400',
    input: ndjson(sized('a', 150)),
    error: 'BUCKET_FULL: line 1',
  },
  'a quota that stored keys have used': {
    create: '--max-bytes 400',
    stored: ndjson(sized('{t}a', 60)),
    input: ndjson(sized('{t}b', 60)),
    error: 'BUCKET_FULL: line 1',
  },
  'a full bucket whose key is overwritten': {
    create: '--max-bytes 400',
    stored: ndjson(sized('a', 90)),
    input: ndjson(sized('a', 90)),
  },
  'a cache that evicts': {
    create: '--max-bytes 400 --evict',
    stored: ndjson(sized('{t}a', 60)),
    input: ndjson(sized('{t}b', 60)),
  },
  'text for a counter': {
    create: `${leaderless} counter`,
    input: ndjson(good, { key: 'b', value: 'x' }),
    error: 'BAD_REQUEST: line 2',
  },
  'a map': { create: `${leaderless} map`, input: ndjson({ key: 'a', value: { n: 1, tags: ['x', 'y'] } }) },
  'a long field of a map': {
    create: `${leaderless} map`,
    input: ndjson({ key: 'a', value: { ['f'.repeat(1025)]: 1 } }),
    error: 'BAD_REQUEST: line 1',
  },
  'a large leaderless value': {
    create: `${leaderless} newest`,
    input: ndjson(sized('a', 524_288)),
    error: 'TOO_LARGE: line 1',
  },
  '--if-absent in a leaderless bucket': {
    create: `${leaderless} newest`,
    args: ['--if-absent'],
    input: ndjson(good),
    error: 'BAD_REQUEST: line 1',
  },
  'siblings in their bucket': { create: `${leaderless} siblings`, input: ndjson({ ...good, siblings: ['1', '2'] }) },
  'siblings in a sharded bucket': { input: ndjson({ ...good, siblings: ['1', '2'] }), error: 'BAD_REQUEST: line 1' },
  '--if-absent with stored keys': {
    stored: ndjson(good),
    args: ['--if-absent'],
    input: ndjson(good, sized('b', 1), sized('b', 2)),
  },
  'a duplicate within the file': {
    isUnique: true,
    input: ndjson(user('a', 'x'), user('b', null), user('c', null), user('d', 'x')),
    error: 'NOT_UNIQUE: line 4',
  },
  'a duplicate of a stored key': {
    isUnique: true,
    stored: anna,
    input: ndjson(user('bob', 'a')),
    error: 'NOT_UNIQUE: line 1',
  },
  'a unique value that its key keeps': { isUnique: true, stored: anna, input: anna },
  'unique values that earlier rows free': {
    isUnique: true,
    stored: ndjson(...Array.from({ length: 20 }, (_, at) => user(`k${at}`, at))),
    input: ndjson(...Array.from({ length: 21 }, (_, at) => user(`k${at}`, at - 1))),
  },
  'a large set': { create: `${leaderless} set`, input: ndjson({ key: 'a', value: members(11_000) }) },
  'a large set whose members expire': {
    create: `${leaderless} set`,
    input: ndjson({ key: 'a', value: members(11_000), ttl: '1h' }),
    error: 'TOO_LARGE: line 1',
  },
  'a large set in a bucket with a TTL': {
    create: `${leaderless} set --ttl 1h`,
    input: ndjson({ key: 'a', value: members(11_000) }),
    error: 'TOO_LARGE: line 1',
  },
  'a set in a long field of a map': {
    create: `${leaderless} map`,
    input: ndjson({ key: 'a', value: { ['f'.repeat(1000)]: members(1000) } }),
    error: 'TOO_LARGE: line 1',
  },
  'too many unique elements': {
    isUnique: true,
    input: ndjson(
      user(
        'a',
        Array.from({ length: 257 }, (_, at) => at),
      ),
    ),
    error: 'TOO_LARGE: line 1',
  },
};

for (const [at, [name, { create, stored, isUnique, args = [], input, error }]] of Object.entries(cases).entries()) {
  t.test(`a dry run ends as the import does: ${name}`, async (t) => {
    const bucket = `b${at}`;
    await cluster.output('bucket', 'create', bucket, ...(create?.split(' ') ?? []));
    if (isUnique) await cluster.output('bucket', 'index', bucket, 'email', '$.email', '--unique');
    if (stored !== undefined) t.match(await cluster.kvctl(['import', '-b', bucket], { input: stored }), { code: 0 });
    const before = await cluster.output('export', '-b', bucket, '--revisions');
    const dry = await cluster.kvctl(['import', '-b', bucket, '--dry-run', ...args], { input });
    t.equal(await cluster.output('export', '-b', bucket, '--revisions'), before);
    const real = await cluster.kvctl(['import', '-b', bucket, ...args], { input });
    t.same([errorOf(dry.stderr), errorOf(real.stderr), dry.code], [error, error, real.code], dry.stderr + real.stderr);
    const summaryOf = (stderr: string) => /^read .*/m.exec(stderr)?.[0].replace('to store', 'stored');
    if (error === undefined) t.equal(summaryOf(dry.stderr), summaryOf(real.stderr));
  });
}

t.test('a dry run warns of a missing bucket, and reports all rejected records at once', async (t) => {
  const early = ['import', '-b', 'nowhere', '--dry-run', '-o', 'json'];
  const checked = await cluster.kvctl(early, { input: ndjson(good) });
  t.match(checked, { code: 0, stderr: /^warning: .*nowhere/m });
  t.has(JSON.parse(checked.stdout.toString()), { records: 1 });
  t.equal((await cluster.kvctl(early, { input: `${ndjson(good)}nonsense\n` })).code, 2, 'the file is still checked');
  const input = `${ndjson(sized('k'.repeat(101), 1), good)}nonsense\n`;
  const { stderr } = await cluster.kvctl(['import', '--dry-run'], { input });
  t.match(stderr, /2 records would be rejected.*\n {2}line 1: .*\n {2}line 3: invalid JSON/);
  t.equal(errorOf(stderr), 'TOO_LARGE: line 1');
});

t.test('index and find say that numbers are stored as text, until the table is imported with types', async (t) => {
  const input = 'name,age,member\nanna,31,TRUE\nbob,9,FALSE\ncarla,102,TRUE\n';
  const run = (...args: string[]) => cluster.kvctl(['-b', 'people', ...args], { input });
  await cluster.output('bucket', 'create', 'people');
  await run('import', '--key', 'name');
  t.match(
    (await run('bucket', 'index', 'people', 'age', '$.age')).stderr,
    /\$\.age holds numbers as text, such as "31".*--types auto/,
  );
  t.match((await run('bucket', 'index', 'people', 'member', '$.member')).stderr, /holds booleans as text/);
  t.notMatch((await run('bucket', 'index', 'people', 'name', '$.name')).stderr, /as text/);
  t.match(
    (await run('find', 'age>=18', '--count')).stderr,
    /index age holds numbers as text, such as "102", so this query does not match them/,
  );
  t.match((await run('find', 'age', '--reverse')).stderr, /sorted as text/);
  t.match((await run('find', 'member=true')).stderr, /index member holds booleans as text/);
  t.equal((await run('find', 'age="31"')).stderr, '');
  await run('import', '--key', 'name', '--types', 'auto');
  for (const condition of ['age>=18', 'member=true']) {
    const { stdout, stderr } = await run('find', condition, '--keys-only', '-o', 'raw');
    t.same([stdout.toString(), stderr], ['anna\ncarla\n', '']);
  }
});

t.test('a bucket in the place of the file gets a hint', async (t) => {
  const before = process.cwd();
  process.chdir(cluster.directory);
  t.teardown(() => process.chdir(before));
  await cluster.output('bucket', 'create', 'users');
  t.match(
    (await cluster.kvctl(['export', 'users'])).stderr,
    'this exports bucket default. To export bucket users, use -b users',
  );
  t.match(
    (await cluster.kvctl(['import', 'users'])).stderr,
    'this imports into bucket default. To import into bucket users, use -b users',
  );
  t.match(await cluster.kvctl(['import', 'users', 'my rows.csv']), {
    code: 2,
    stderr: 'import takes one file. Name a bucket with -b BUCKET',
  });
  for (const args of [['users', '-b', 'default'], ['others'], ['users.ndjson']]) {
    t.notMatch((await cluster.kvctl(['export', ...args])).stderr, /use -b/);
  }
});
