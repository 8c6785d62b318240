/** Goal: `kvctl bucket` sends what was typed, shows the actual state, and removes nothing without confirmation. */
import { Readable } from 'node:stream';
import test from '#ava';
import { bucketId, nodeId, RingraftError } from '../../../../../src/base/index.js';
import type { ManagerAnswer, ManagerRequest, MapBucket } from '../../../../../src/protocol/wire/index.js';
import { askConfirmation } from '../../../../../src/tools/cli/frame/confirm.js';
import { aBucket, aClusterMap } from '../../../../support/builders/maps.js';
import { FakeClient, fakeServerEnv, kvctl } from '../../../../support/fakes/fake-client.js';

const sessions = aBucket({
  id: bucketId(2),
  name: 'sessions',
  ttlMs: 3_600_000,
  maxValueBytes: 65_536,
  cacheShare: 0.2,
});
const removed = aBucket({ id: bucketId(3), name: 'gone', isRemoved: true });
const map = aClusterMap([nodeId('n1')], [], { epoch: 9, buckets: [aBucket(), sessions, removed] });

function client(response: ManagerAnswer | RingraftError = { done: true, epoch: 10, bucket: sessions }): FakeClient {
  const fake = new FakeClient();
  fake.onManage = ({ op }) => {
    if (op === 'map') return { map };
    if (response instanceof RingraftError) throw response;
    return response;
  };
  return fake;
}

const bucket = (argv: readonly string[], fake: FakeClient) =>
  kvctl(['bucket', ...argv, '--cluster', 'test'], { client: fake });

const orders = (fake: FakeClient): readonly ManagerRequest[] =>
  fake.calls
    .filter(({ method }) => method !== 'scan')
    .map(({ options }) => options as ManagerRequest)
    .filter(({ op }) => op !== 'map');

test('create and config send the settings that were given, in the units of the map', async (t) => {
  const given = [
    '--mode',
    'available',
    '--level',
    'lease',
    '--ttl',
    '1h',
    '--max-value',
    '64KiB',
    '--cache-share',
    '0.2',
  ];
  const settings = {
    mode: 'available',
    defaultLevel: 'lease',
    ttlMs: 3_600_000,
    maxValueBytes: 65_536,
    cacheShare: 0.2,
  } as const;
  for (const [word, op] of [
    ['create', 'createBucket'],
    ['config', 'configureBucket'],
  ] as const) {
    const fake = client();
    const { code, err } = await bucket([word, 'sessions', ...given], fake);
    t.is(code, 0, err);
    t.deepEqual(orders(fake), [{ op, name: 'sessions', ...settings }]);
  }
  const bare = client();
  const { out } = await bucket(['create', 'sessions'], bare);
  t.deepEqual(orders(bare), [{ op: 'createBucket', name: 'sessions' }]);
  t.is(out.toString(), 'created bucket sessions\n');
  const off = client();
  await bucket(['config', 'sessions', '--ttl', '0', '--max-value', '0', '--cache-share', '0'], off);
  t.deepEqual(orders(off), [{ op: 'configureBucket', name: 'sessions', ttlMs: 0, maxValueBytes: 0, cacheShare: 0 }]);
});

test('at a terminal, create says plainly what it did', async (t) => {
  const { out } = await kvctl(['bucket', 'create', 'sessions', '--cluster', 'test'], { client: client(), isTTY: true });
  t.is(out.toString(), 'created bucket sessions\n');
});

test('--consistency is not silently taken for the level of the bucket', async (t) => {
  for (const command of ['create', 'config']) {
    const { err } = await bucket([command, 'sessions', '--ttl', '1m', '--consistency', 'one'], client());
    t.regex(err, /--consistency has no effect on the bucket\. .* use --level/);
  }
});

test('--kind stands for the settings of that kind', async (t) => {
  for (const [options, settings] of [
    ['--kind sharded', {}],
    ['--kind ordered --mode available', { ordered: true, mode: 'available' }],
    ['--kind ordered', { ordered: true }],
    ['--kind leaderless --merge set', { mode: 'leaderless', merge: 'set' }],
  ] as const) {
    const fake = client();
    const { code, err } = await bucket(['create', 'b', ...options.split(' ')], fake);
    t.is(code, 0, err);
    t.deepEqual(orders(fake), [{ op: 'createBucket', name: 'b', ...settings }], options);
  }
});

test('a mistake about the kind is refused with the option to use', async (t) => {
  const fake = client();
  for (const [line, expected] of [
    ['create b --ordered', /unknown option --ordered.*--kind ordered/],
    ['create b --kind ordered --mode leaderless', /--kind ordered cannot be combined with --mode leaderless/],
    ['create b --kind leaderless --mode available', /--kind leaderless cannot be combined with --mode available/],
    ['create b --mode ordered', /use kvctl bucket create NAME --kind ordered/],
    ['create b --replicas 3', /kvctl cluster set replication=N/],
    ['config b --kind ordered', /kind of a bucket is chosen once/],
  ] as const) {
    const { code, err } = await bucket(line.split(' '), fake);
    t.is(code, 2, line);
    t.regex(err, expected);
  }
  t.deepEqual(orders(fake), []);
});

test('the manager decides whether a setting suits the kind, and kvctl names the missing option', async (t) => {
  const create = (line: string, code: 'BAD_REQUEST' | 'CONFLICT') =>
    bucket(['create', 'b', ...line.split(' ')], client(new RingraftError(code, 'refused')));
  t.regex((await create('--merge set', 'BAD_REQUEST')).err, /--merge requires --kind leaderless/);
  t.regex((await create('--marker-ttl 1m --if-missing', 'BAD_REQUEST')).err, /--marker-ttl requires --kind ordered/);
  t.regex((await create('--ttl 1m', 'BAD_REQUEST')).err, /refused/);
  t.is((await create('--merge set', 'CONFLICT')).code, 4);
});

test('the kind of a bucket is shown, and --if-missing compares it', async (t) => {
  const log = aBucket({ id: bucketId(4), name: 'log', ordered: true });
  const fake = client(new RingraftError('CONFLICT', 'bucket log already exists'));
  const respond = fake.onManage;
  fake.onManage = (request) =>
    request.op === 'map' ? { map: { ...map, buckets: [aBucket(), log] } } : respond(request);
  const printed = async (line: string) => String((await bucket(line.split(' '), fake)).out);
  t.regex(await printed('ls'), / KIND .*\n.* sharded .*\n.* ordered .*\n$/);
  t.like(JSON.parse(await printed('ls -o json')), { buckets: [{ kind: 'sharded' }, { kind: 'ordered' }] });
  t.regex(await printed('info log'), /^kind +ordered$/m);
  t.is(await printed('create log --kind ordered --if-missing'), 'bucket log already exists\n');
  t.like(await bucket(['create', 'log', '--kind', 'sharded', '--if-missing'], fake), {
    code: 4,
    err: 'kvctl: CONFLICT: bucket log already exists, and is ordered, not sharded\n',
  });
});

test('changes are announced on request, and the output shows where', async (t) => {
  const loud = aBucket({ id: bucketId(4), name: 'loud', announce: true });
  const fake = client({ done: true, epoch: 10, bucket: loud });
  const respond = fake.onManage;
  fake.onManage = (request) =>
    request.op === 'map' ? { map: { ...map, buckets: [aBucket(), loud] } } : respond(request);
  t.is((await bucket(['create', 'loud', '--announce'], fake)).code, 0);
  t.is((await bucket(['create', 'loud', '--no-announce'], fake)).code, 0);
  t.is((await bucket(['config', 'loud', '--announce', 'on'], fake)).code, 0);
  t.is((await bucket(['config', '--announce=off', 'loud'], fake)).code, 0);
  t.deepEqual(orders(fake), [
    { op: 'createBucket', name: 'loud', announce: true },
    { op: 'createBucket', name: 'loud', announce: false },
    { op: 'configureBucket', name: 'loud', announce: true },
    { op: 'configureBucket', name: 'loud', announce: false },
  ]);
  for (const wrong of [
    ['create', '--announce', 'x'],
    ['create', 'x', '--announce=loudly'],
    ['config', 'x', '--announce', 'loudly'],
  ])
    t.is((await bucket(wrong, fake)).code, 2, wrong.join(' '));
  t.is(orders(fake).length, 4);
  const list = (await bucket(['ls'], fake)).out.toString();
  t.regex(list, /CACHE +ANNOUNCE\n.* no\n.* yes\n$/);
  t.regex((await bucket(['info', 'loud'], fake)).out.toString(), /\nannounce +yes\n/);
  const { buckets } = JSON.parse((await bucket(['ls', '-o', 'json'], fake)).out.toString());
  t.deepEqual(
    buckets.map(({ announce }: MapBucket) => announce),
    [false, true],
  );
});

test('the same commands create, change and show a leaderless bucket', async (t) => {
  const merging = { kind: 'set', writeQuorum: 3, readQuorum: 1, isStrict: true } as const;
  const carts = aBucket({ id: bucketId(4), name: 'carts', mode: 'leaderless', merging });
  const fake = client({ done: true, epoch: 10, bucket: carts });
  const respond = fake.onManage;
  fake.onManage = (request) =>
    request.op === 'map' ? { map: { ...map, buckets: [aBucket(), carts] } } : respond(request);
  const requested = { mode: 'leaderless', merge: 'set', writeQuorum: 3, readQuorum: 1, strict: true } as const;
  const asked = ['--mode', 'leaderless', '--merge', 'set', '-W', '3', '-R', '1', '--strict'];
  t.is((await bucket(['create', 'carts', ...asked], fake)).code, 0);
  t.is((await bucket(['set', 'carts', '--write-quorum', '2', '--no-strict'], fake)).code, 0);
  t.deepEqual(orders(fake), [
    { op: 'createBucket', name: 'carts', ...requested },
    { op: 'configureBucket', name: 'carts', writeQuorum: 2, strict: false },
  ]);
  t.is(
    (await bucket(['ls'], fake)).out.toString(),
    [
      'ID  NAME     KIND        MODE        LEVEL         TTL   MAX VALUE         CACHE   MERGE  W  R  STRICT',
      " 1  default  sharded     consistent  linearizable  none  the node's limit  common  -      -  -  -",
      " 4  carts    leaderless  -           quorum        none  the node's limit  common  set    3  1  yes",
      '',
    ].join('\n'),
  );
  const { out } = await bucket(['info', 'carts'], fake);
  t.regex(
    out.toString(),
    /\nkind +leaderless\n.*\nmerge +set\nwrite-quorum +3\nread-quorum +1\nstrict +yes\nkeys +0\nsize +0 B\nreplicas +not compared yet\n$/s,
  );
  const { bucket: shown } = JSON.parse((await bucket(['info', 'carts', '-o', 'json'], fake)).out.toString());
  t.like(shown, requested);
  t.false('merging' in shown);
});

test('creating a leaderless bucket warns when a single nats-server limits it', async (t) => {
  const merging = { kind: 'siblings', writeQuorum: 2, readQuorum: 2, isStrict: false } as const;
  const carts = aBucket({ id: bucketId(4), name: 'carts', mode: 'leaderless', merging });
  const told = async (created: MapBucket, hasSingleServer: boolean): Promise<string> => {
    const fake = Object.assign(client({ done: true, epoch: 10, bucket: created }), { hasSingleServer });
    return (await bucket(['create', created.name], fake)).err;
  };
  t.regex(await told(carts, true), /^kvctl: this cluster has only one nats-server, .+\n$/);
  t.is(await told(carts, false), '');
  t.is(await told(sessions, true), '');
});

test('read quorums from an environment variable do not make a bucket leaderless', async (t) => {
  const fake = client();
  const env = { ...fakeServerEnv, KVCTL_READ_QUORUM: '2', KVCTL_STRICT: 'true' };
  t.is((await kvctl(['bucket', 'create', 'sessions', '--cluster', 'test'], { client: fake, env })).code, 0);
  t.deepEqual(orders(fake), [{ op: 'createBucket', name: 'sessions' }]);
});

test('ls, info and config without options show the existing buckets, and change nothing', async (t) => {
  const fake = client();
  const list = await bucket(['ls'], fake);
  t.is(list.code, 0);
  t.is(
    list.out.toString(),
    [
      'ID  NAME      KIND     MODE        LEVEL         TTL   MAX VALUE         CACHE',
      " 1  default   sharded  consistent  linearizable  none  the node's limit  common",
      ' 2  sessions  sharded  consistent  linearizable  1h    64KiB             0.2',
      '',
    ].join('\n'),
  );
  const data = JSON.parse((await bucket(['ls', '-o', 'json'], fake)).out.toString());
  t.deepEqual(
    data.buckets.map(({ name }: { name: string }) => name),
    ['default', 'sessions'],
  );
  for (const word of ['info', 'config']) {
    const { code, out } = await bucket([word, 'sessions'], fake);
    t.is(code, 0);
    t.regex(
      out.toString(),
      /^name +sessions\nid +2\n.*\nttl +1h\nmax-value +64KiB\ncache-share +0.2\nhistory +1\nannounce +no\n(keys +0\nsize +0 B\nreplicas .*\n)?$/s,
    );
    const { bucket: shown } = JSON.parse((await bucket([word, 'sessions', '-o', 'json'], fake)).out.toString());
    t.like(shown, { id: 2, name: 'sessions', ttlMs: 3_600_000 });
    t.is((await bucket([word, 'gone'], fake)).code, 3);
  }
  t.deepEqual(orders(fake), []);
});

test('rm requires --yes when it cannot prompt, and removes the bucket with it', async (t) => {
  const fake = client();
  const { code, err } = await bucket(['rm', 'sessions'], fake);
  t.is(code, 2);
  t.regex(err, /pass --yes/);
  t.is((await bucket(['rm', 'nowhere'], fake)).code, 3);
  t.deepEqual(orders(fake), []);
  const done = await bucket(['rm', 'sessions', '--yes', '-o', 'json'], fake);
  t.is(done.code, 0);
  t.deepEqual(JSON.parse(done.out.toString()), { cluster: 'test', epoch: 10, name: 'sessions', id: 2, removed: true });
  t.deepEqual(orders(fake), [{ op: 'removeBucket', name: 'sessions' }]);
});

test('a refusal by the manager is reported with its exit code, and invalid input is not sent', async (t) => {
  const conflict = client(new RingraftError('CONFLICT', 'there is one'));
  t.is((await bucket(['create', 'sessions'], conflict)).code, 4);
  t.is((await bucket(['rm', 'x', '--yes'], client(new RingraftError('NOT_FOUND', 'none')))).code, 3);
  const fake = client();
  for (const wrong of [
    ['create'],
    ['create', 'x', '--mode', 'fast'],
    ['create', 'x', '--level', 'strong'],
    ['create', 'x', '--ttl', 'soon'],
    ['create', 'x', '--max-value', 'big'],
    ['config', 'x', '--cache-share', '1.5'],
    ['config', 'x', '--cache-share', 'half'],
  ])
    t.is((await bucket(wrong, fake)).code, 2, wrong.join(' '));
  t.deepEqual(orders(fake), []);
});

test('at a terminal only a yes confirms', async (t) => {
  const asked = async (...typed: string[]): Promise<boolean> => {
    const input = Object.assign(Readable.from(typed.map((text) => Buffer.from(text))), { isTTY: true });
    const told: string[] = [];
    const err = { write: (text: string) => told.push(text) > 0 } as unknown as NodeJS.WritableStream;
    const io = { out: err, err, in: input, env: {}, signal: new AbortController().signal };
    const response = await askConfirmation(io, 'remove it');
    t.deepEqual(told, ['Remove it? [y/N] ']);
    return response;
  };
  for (const yes of [['y\n'], ['yes\n'], ['Y\n'], ['ye', 's\nno\n']]) t.true(await asked(...yes), yes.join('|'));
  for (const no of [['n\n'], ['\n'], [], ['yesterday\n'], [' no yes\n']]) t.false(await asked(...no), no.join('|'));
});

test('leaderless and ordered are shown as kinds only, at a terminal and in a pipe', async (t) => {
  const buckets = [
    aBucket({ id: bucketId(2), name: 'likes', mode: 'leaderless' }),
    aBucket({ id: bucketId(3), name: 'config', ordered: true }),
  ];
  const fake = new FakeClient();
  fake.onManage = () => ({ map: { ...map, buckets } });
  const env = { ...fakeServerEnv, NO_COLOR: '1' };
  const shown = async (isTTY: boolean, ...argv: string[]) =>
    (await kvctl(['bucket', ...argv, '--cluster', 'test'], { client: fake, isTTY, env })).out.toString();
  const list = await shown(true, 'ls');
  t.regex(list, /^ID +NAME +KIND +MODE .*\n 2 +likes +leaderless +- .*\n 3 +config +ordered +consistent /);
  t.notRegex(list, /ORDERED/);
  t.is(await shown(false, 'ls'), list);
  t.deepEqual((await shown(true, 'config', 'likes')).match(/.*leaderless/g), ['kind         leaderless']);
  t.deepEqual((await shown(true, 'config', 'config')).match(/.*ordered.*/g), ['kind         ordered']);
});

test('an index whose path is given in place of its name is refused with the whole command', async (t) => {
  const fake = client();
  const withOption = await bucket(['index', 'age', '$.age', '-b', 'people'], fake);
  t.is(withOption.code, 2);
  t.regex(withOption.err, /`kvctl bucket index people age '\$\.age'`/);
  t.regex((await bucket(['index', 'people', 'key:2'], fake)).err, /`kvctl bucket index BUCKET INDEX key:2`/);
  t.deepEqual(orders(fake), []);
});

test('an index whose path finds nothing in the first keys is created with a warning', async (t) => {
  const fake = client();
  const index = (path: string) => bucket(['index', 'sessions', 'age', path], fake);
  t.like(await index('$.agee'), { code: 0, err: '' }, 'an empty bucket shows nothing');
  await fake.put('sessions', 'anna', '{"age":31,"home":{"city":"Oslo"}}');
  await fake.put('sessions', 'bob', 'no JSON');
  t.like(await index('$.age'), { code: 0, err: '' });
  t.like(await index('$.agee'), {
    code: 0,
    err: 'kvctl: $.agee finds no text, number or boolean in a sample of 2 keys, so the index may stay empty. Did you mean $.age?\n',
  });
  for (const path of ['$.home', 'key:2']) t.regex((await index(path)).err, /the index may stay empty\n/);
});
