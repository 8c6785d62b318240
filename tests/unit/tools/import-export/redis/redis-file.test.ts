/**
 * Goal: a Redis RDB file is read as Redis means it. Method: files built here byte by byte, from the description of the
 * format.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { Crc64 } from '../../../../../src/tools/import-export/redis/crc64.js';
import { FakeClient, kvctl } from '../../../../support/fakes/fake-client.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

const length = (count: number): Buffer => {
  if (count < 64) return Buffer.of(count);
  if (count < 16_384) return Buffer.of(0x40 | (count >> 8), count & 0xff);
  const bytes = Buffer.alloc(5, 0x80);
  bytes.writeUInt32BE(count, 1);
  return bytes;
};
const text = (value: string): Buffer => Buffer.concat([length(Buffer.byteLength(value)), Buffer.from(value)]);
const int64 = (value: number): Buffer => {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64LE(BigInt(value));
  return bytes;
};
const int32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32LE(value);
  return bytes;
};
const lengths = (...counts: number[]): Buffer => Buffer.concat(counts.map(length));
const typed = (type: number, key: string, ...value: Buffer[]): Buffer =>
  Buffer.concat([Buffer.of(type), text(key), ...value]);
const database = (number: number): Buffer =>
  Buffer.concat([Buffer.of(254), length(number), Buffer.of(251), lengths(9, 1)]);

const saved = (...parts: Buffer[]): Buffer => savedAs('REDIS0012', ...parts);

function savedAs(header: string, ...parts: Buffer[]): Buffer {
  const metadata = Buffer.concat([Buffer.of(250), text('redis-ver'), text('7.4.0')]);
  const all = Buffer.concat([Buffer.from(header), metadata, ...parts, Buffer.of(255)]);
  const checksum = new Crc64();
  checksum.add(all);
  const end = Buffer.alloc(8);
  end.writeBigUInt64LE(checksum.value);
  return Buffer.concat([all, end]);
}

async function imported(bytes: Buffer, ...argv: string[]) {
  const client = new FakeClient();
  const input = Array.from({ length: Math.ceil(bytes.length / 7) }, (_, at) => bytes.subarray(at * 7, at * 7 + 7));
  const ran = await kvctl(['import', ...argv], { client, input });
  const stored = Object.fromEntries([...client.entries].map(([key, { value }]) => [key, value.toString()]));
  return { ...ran, client, stored };
}

test('a dump with keys that are not imported exits as partial, unless an option excludes them', async (t) => {
  const hash = saved(database(0), typed(0, 'a', text('1')), typed(4, 'h', length(1), text('f'), text('v')));
  const databases = saved(database(0), typed(0, 'a', text('1')), database(1), typed(0, 'b', text('2')));
  const functions = saved(Buffer.of(245), text('#!lua name=f'), database(0), typed(0, 'a', text('1')));
  for (const [dump, args, code] of [
    [functions, [], 8],
    [functions, ['--prefix', 'a'], 0],
    [hash, [], 8],
    [hash, ['--dry-run'], 8],
    [hash, ['--prefix', 'a'], 0],
    [databases, [], 8],
    [databases, ['--redis-database', '0'], 0],
  ] as const)
    t.is((await imported(dump, ...args)).code, code, args.join(' '));
});

test('an error names the key and its number, because a dump has no lines', async (t) => {
  const { err } = await imported(saved(database(0), typed(0, 'a', text('1')), typed(0, 'k'.repeat(101), text('2'))));
  t.regex(err, /correct record 2 and .*\n.*record 2, key "k+"\.+: key too long/);
  t.notRegex(err, / line \d/);
});

test('the checksum is that of Redis', (t) => {
  const checksum = new Crc64();
  checksum.add(Buffer.from('12345'));
  checksum.add(Buffer.from('6789'));
  // The value that the source of Redis gives for these digits.
  t.is(checksum.value, 0xe9c6d914c4b8d9can);
});

test('strings are read in every encoding', async (t) => {
  const { code, err, stored } = await imported(
    saved(
      database(0),
      typed(0, 'plain', text('value')),
      typed(0, 'empty', text('')),
      typed(0, 'long', text('x'.repeat(300))),
      typed(0, 'longer', text('y'.repeat(20_000))),
      typed(0, 'as if very long', Buffer.of(0x81, 0, 0, 0, 0, 0, 0, 0, 2), Buffer.from('ok')),
      typed(0, 'byte', Buffer.of(0xc0, 0xff)),
      typed(0, 'short', Buffer.of(0xc1, 0x39, 0x30)),
      typed(0, 'number', Buffer.of(0xc2), int32(-2_000_000_000)),
      // One literal byte, then a back reference of length 15 at distance 1.
      typed(0, 'repeated', Buffer.of(0xc3), lengths(5, 16), Buffer.of(0, 0x61, 0xe0, 6, 0)),
    ),
  );
  t.is(code, 0, err);
  t.deepEqual(stored, {
    plain: 'value',
    empty: '',
    long: 'x'.repeat(300),
    longer: 'y'.repeat(20_000),
    'as if very long': 'ok',
    byte: '-1',
    short: '12345',
    number: '-2000000000',
    repeated: 'a'.repeat(16),
  });
});

test('TTLs are imported, in seconds and in milliseconds, and apply only to their key', async (t) => {
  const endsAtMs = Math.ceil(Date.now() / 1000) * 1000 + 3_600_000;
  const { client, err } = await imported(
    saved(
      database(0),
      Buffer.concat([Buffer.of(252), int64(endsAtMs), typed(0, 'ms', text('1'))]),
      Buffer.concat([Buffer.of(253), int32(endsAtMs / 1000), typed(0, 'seconds', text('1'))]),
      Buffer.concat([Buffer.of(252), int64(1000), typed(0, 'over', text('1'))]),
      typed(0, 'ever', text('1')),
    ),
  );
  const left = [...client.entries].map(([key, { expiresAtMs }]) => [
    key,
    expiresAtMs === undefined ? undefined : Math.round((expiresAtMs - endsAtMs) / 5000),
  ]);
  t.deepEqual(left, [
    ['ms', 0],
    ['seconds', 0],
    ['ever', undefined],
  ]);
  t.regex(err, /skipped 1 key .* expired/);
});

test('values of other types are skipped and counted by type', async (t) => {
  const pair = [text('a'), text('b')];
  const stream = [
    lengths(1),
    text('id'),
    text('entries'),
    lengths(1, 1, 0, 1, 0, 0, 0, 1),
    lengths(1),
    text('group'),
    lengths(1, 0, 1),
    lengths(1),
    Buffer.alloc(16 + 8, 7),
    lengths(1),
    lengths(1),
    text('consumer'),
    Buffer.alloc(16, 7),
    lengths(1),
    Buffer.alloc(16, 7),
  ];
  const { code, err, stored } = await imported(
    saved(
      database(0),
      typed(1, 'list', lengths(2), ...pair),
      typed(18, 'list2', lengths(1, 2), text('packed')),
      typed(2, 'set', lengths(2), ...pair),
      typed(11, 'set2', text('packed')),
      typed(3, 'scores', lengths(2), text('a'), Buffer.of(1, 0x35), text('b'), Buffer.of(254)),
      typed(5, 'scores2', lengths(1), text('a'), Buffer.alloc(8)),
      typed(4, 'hash', lengths(1), ...pair),
      typed(24, 'hash2', Buffer.alloc(8), lengths(1, 0), ...pair),
      typed(21, 'stream', ...stream),
      typed(
        7,
        'module',
        lengths(9, 1, 5, 2, 5, 3),
        Buffer.alloc(4),
        lengths(4),
        Buffer.alloc(8),
        lengths(5),
        ...pair.slice(1),
        lengths(0),
      ),
      typed(0, 'after', text('all of them')),
    ),
  );
  t.is(code, 8, err);
  t.deepEqual(stored, { after: 'all of them' });
  for (const left of [
    '2 keys of type list',
    '2 keys of type set',
    '2 keys of type sorted set',
    '2 keys of type hash',
    '1 key of type stream',
    '1 key of type module value',
  ]) {
    t.true(err.includes(`skipped ${left}\n`), `${left} in: ${err}`);
  }
});

test('one database is imported, and the others are named', async (t) => {
  const bytes = saved(database(2), typed(0, 'two', text('2')), database(5), typed(0, 'five', text('5')));
  const first = await imported(bytes);
  t.deepEqual(first.stored, { two: '2' });
  t.regex(first.err, /^read 2 rows: 1 stored, .*, 1 skipped \(another database\)$/m);
  t.regex(first.err, /skipped 1 key of database 5, which --redis-database 5 imports/);
  t.deepEqual((await imported(bytes, '--redis-database', '5')).stored, { five: '5' });
});

test('damage and types of a newer Redis end the import with a message', async (t) => {
  const bytes = saved(database(0), typed(0, 'key', text('value')));
  bytes[bytes.indexOf('value')] = 0x56;
  const damaged = await imported(bytes);
  t.is(damaged.code, 2);
  t.regex(damaged.err, /its checksum is wrong/);
  const cut = await imported(bytes.subarray(0, -12));
  t.is(cut.code, 2);
  const newer = await imported(saved(database(0), typed(99, 'key', text('value'))));
  t.is(newer.code, 2);
  t.regex(newer.err, /unsupported Redis version: unknown value type 99 \(file version 12\)/);
  t.deepEqual(newer.stored, {});
  // One literal byte, then a back reference at distance 2.
  const beforeAll = Buffer.concat([Buffer.of(0xc3), lengths(5, 16), Buffer.of(0, 0x61, 0xe0, 6, 1)]);
  const unpacked = await imported(saved(database(0), typed(0, 'key', beforeAll)));
  t.is(unpacked.code, 2);
  t.regex(unpacked.err, /a compressed string is invalid/);
});

test('type numbers from 22 on and opcode 243 mean what the magic string of the file says', async (t) => {
  const [field, value, after] = [text('f'), text('v'), typed(0, 'after', text('1'))];
  const keyMetadata = Buffer.concat([Buffer.of(243), lengths(1), Buffer.from('meta'), lengths(5), value, lengths(0)]);
  const redis = [
    Buffer.concat([Buffer.of(242), lengths(7, 2), field, text('g')]),
    typed(22, 'candidate', lengths(1, 0), field, value),
    typed(23, 'candidate2', text('packed')),
    typed(30, 'template', text('packed')),
    typed(32, 'template2', lengths(7), value, value),
    keyMetadata,
  ];
  const valkey = [
    Buffer.concat([Buffer.of(243), text('j'.repeat(40)), lengths(2, 0, 99, 200, 16_383)]),
    typed(22, 'expiring', lengths(1), field, value, int64(-1)),
    typed(23, 'paths', lengths(1), text('/a'), lengths(1), field, value),
  ];
  for (const [header, own, foreign] of [
    ['REDIS0015', redis, valkey],
    ['VALKEY081', valkey, redis],
  ] as const) {
    const read = await imported(savedAs(header, ...own, after));
    t.deepEqual([read.code, read.stored], [8, { after: '1' }], read.err);
    const refused = await imported(savedAs(header, ...foreign, after));
    t.deepEqual([refused.code, refused.stored], [2, {}], refused.err);
  }
});

test('nothing is stored from a dump that is damaged after good keys', async (t) => {
  const good = [database(0), ...Array.from({ length: 600 }, (_, at) => typed(0, `k${at}`, text('v')))];
  const whole = saved(...good);
  const faults = [
    [saved(...good, typed(99, 'key', text('value'))), /unknown value type 99/],
    [saved(...good, Buffer.of(246)), /unknown opcode 246/],
    [saved(...good, typed(32, 'hash', lengths(3))), /template 3/],
    [whole.subarray(0, -3), /is truncated/],
    [Buffer.concat([whole.subarray(0, -8), int64(1)]), /checksum is wrong/],
    [Buffer.concat([whole, whole]), /more data follows/],
    [Buffer.concat([whole, Buffer.alloc(70_000), whole]), /more data follows/],
    [Buffer.concat([whole, Buffer.from('*')]), /commands after its snapshot/],
    [Buffer.from('VCS\x01\x01\x00\x01'), /Valkey compressed/],
  ] as const;
  for (const [bytes, message] of faults) {
    const client = new FakeClient();
    const { code, err } = await kvctl(['import'], { client, input: [bytes] });
    t.regex(err, message);
    t.deepEqual([code, client.entries.size], [2, 0], err);
  }
});

test('a dump of an unknown version is read if all its records are known, also with padding behind it', async (t) => {
  const bytes = savedAs('REDIS0099', database(0), typed(0, 'key', text('value')));
  t.deepEqual((await imported(Buffer.concat([bytes, Buffer.from('\0\0\n')]))).stored, { key: 'value' });
});

test('the names of skipped keys are bounded in number and length, and cannot control a terminal', async (t) => {
  const names = ['\x1b[2J\x9b', 'x'.repeat(300), ...Array.from({ length: 23 }, (_, at) => `set${at}`)];
  const { err } = await imported(saved(...names.map((name) => typed(11, name, text('packed')))));
  t.true(err.includes(`skipped 25 keys of type set\n  "\\u001b[2J\\x9b", "${'x'.repeat(100)}"..., "set0", `), err);
  t.true(err.includes('"set17" and 5 more (--redis-left-out FILE lists all)\n'), err);
});

test('the list of keys that are left out has expired ones, and binary keys in base64', (t) =>
  inDirectory('redis', async (directory) => {
    const list = join(directory, 'left-out');
    const expired = Buffer.concat([Buffer.of(252), int64(1000), typed(0, 'over', text('1'))]);
    await imported(saved(expired, Buffer.of(11, 1, 0xff), text('packed')), '--redis-left-out', list);
    const lines = [
      '{"key":"over","database":0,"type":"string","reason":"expired"}\n',
      '{"keyB64":"/w==","database":0,"type":"set","reason":"type"}\n',
    ];
    t.is(readFileSync(list, 'utf8'), lines.join(''));
    t.is((await imported(Buffer.from('key,value\na,1\n'), '--redis-left-out', list)).code, 2);
  }));

test('the list of keys that are left out overwrites an earlier list, and no other file', (t) =>
  inDirectory('redis', async (directory) => {
    const dump = saved(typed(0, 'key', text('1')), typed(11, 'set', text('packed')));
    for (const name of ['list', 'list', 'list.gz', 'list.gz']) {
      t.is((await imported(dump, '--redis-left-out', join(directory, name))).code, 8);
    }
    const path = join(directory, 'data');
    for (const content of [dump, Buffer.from('{"key":"a","value":"1"}\n')]) {
      writeFileSync(path, content);
      const { err, stored } = await imported(dump, '--redis-left-out', path);
      t.regex(err, /would overwrite .*data, which has other content/);
      t.deepEqual([stored, readFileSync(path)], [{}, content]);
    }
  }));
