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
  t.match(stderr, /2 records would be rejected.*\n {2}line 1, key "k+"\.+: .*\n {2}line 3: invalid JSON/);
  t.equal(errorOf(stderr), 'TOO_LARGE: line 1');
});

t.test('find refuses to compare numbers that are stored as text, until the table is imported with types', async (t) => {
  const input = `name,age,member,zip,fee,id
anna,31,TRUE,01234,$2.50,9007199254740993123
bob,9,FALSE,90210,$7.00,9007199254740993124
carla,102,TRUE,02110,$9.00,9007199254740993125
`;
  const run = (...args: string[]) => cluster.kvctl(['-b', 'people', ...args], { input });
  await cluster.output('bucket', 'create', 'people');
  await run('import', '--key', 'name');
  t.match(
    (await run('bucket', 'index', 'people', 'age', '$.age')).stderr,
    /\$\.age holds numbers as text, such as "31".*--types auto/,
  );
  t.match((await run('bucket', 'index', 'people', 'member', '$.member')).stderr, /holds booleans as text/);
  t.notMatch((await run('bucket', 'index', 'people', 'name', '$.name')).stderr, /as text/);
  for (const name of ['zip', 'fee', 'id']) await run('bucket', 'index', 'people', name, `$.${name}`);
  for (const [query, cause] of [
    ['age>=18 --count', /index age holds numbers as text, such as "102", so this query would miss them/],
    ['age=31', /a condition such as 'age="31"'/],
    ['age --reverse', /would be sorted as text/],
    ['age --rank anna', /would be sorted as text/],
    ['member=true', /index member holds booleans as text/],
    ['zip=90210', /index zip holds numbers as text, such as "01234"/],
    ['fee<5', /index fee holds numbers as text, such as "\$2.50"/],
    ['id=9007199254740993123', /index id holds numbers as text/],
  ] as const) {
    const { code, stdout, stderr } = await run('find', ...query.split(' '));
    t.same([code, stdout.toString()], [2, ''], query);
    t.match(stderr, cause);
  }
  for (const [query, keys] of [
    ['age=*', 'carla anna bob'],
    ['zip', 'anna carla bob'],
    ['zip="90210"', 'bob'],
  ] as const)
    t.equal((await run('find', query, '-k', '-o', 'raw')).stdout.toString().trim().replaceAll('\n', ' '), keys);
  t.equal((await run('find', 'age="31"')).stderr, '');
  await cluster.output('-b', 'people', 'put', 'dora', '{"size":"12 kg"}');
  await run('bucket', 'index', 'people', 'size', '$.size');
  t.match(await run('find', 'size>5'), { code: 2, stderr: 'such as "12 kg"' });
  await cluster.output('-b', 'people', 'mset', 'dora', '{"size":"10-12"}', 'emil', '{"size":7}');
  t.equal((await run('find', 'size>5', '--count')).stdout.toString(), '1\n', 'a range beside numbers is text');
  await run('import', '--key', 'name', '--types', 'auto');
  for (const condition of ['age>=18', 'member=true']) {
    const { stdout, stderr } = await run('find', condition, '--keys-only', '-o', 'raw');
    t.same([stdout.toString(), stderr], ['anna\ncarla\n', '']);
  }
});

t.test('a bucket in the place of the file is refused', async (t) => {
  const before = process.cwd();
  process.chdir(cluster.directory);
  t.teardown(() => process.chdir(before));
  await cluster.output('bucket', 'create', 'users');
  for (const command of ['export', 'import'])
    t.match(await cluster.kvctl([command, 'users']), { code: 2, stderr: 'For that bucket, use -b users' });
  t.match(await cluster.kvctl(['import', 'users', 'my rows.csv']), {
    code: 2,
    stderr: 'import takes one file. Name a bucket with -b BUCKET',
  });
  for (const args of [['users', '-b', 'default'], ['./users'], ['others'], ['users.ndjson']]) {
    t.equal((await cluster.kvctl(['export', ...args])).code, 0);
  }
});
