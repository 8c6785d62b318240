/**
 * Goal: a release of `level-rocksdb` that lacks a private member that the adapter uses, or changes its meaning, fails a
 * test that names the member.
 */
import { promisify } from 'node:util';
import type { RocksLevel } from 'level-rocksdb';
import test from '#ava';
import type { EnginePair } from '../../../../src/storage/engine/index.js';
import { loadRocksdb } from '../../../../src/storage/engine/rocks-binding.js';
import { drainReadAhead, hasReadToEnd, RocksInternals } from '../../../../src/storage/engine/rocks-internals.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const withLevel = (body: (level: RocksLevel) => Promise<void>): Promise<void> =>
  inDirectory('internals', async (directory) => {
    const { default: levelRocksdb } = await loadRocksdb();
    const open = promisify(levelRocksdb);
    const level = (await open(directory, { keyEncoding: 'binary', valueEncoding: 'binary' })) as RocksLevel;
    try {
      await body(level);
    } finally {
      await new Promise((resolve) => level.close(resolve));
    }
  });

/** The value at a path of members. A name that ends with `()` is called. */
function valueAt(level: RocksLevel, path: string): unknown {
  let value: unknown = level;
  for (const name of path.split('.')) {
    const member: unknown = Reflect.get(Object(value), name.replace('()', ''));
    value = name.endsWith('()') && typeof member === 'function' ? member.call(value) : member;
  }
  return value;
}

for (const [path, type] of Object.entries({
  'db.db': 'object',
  'db.db.getMany': 'function',
  'db.db.getProperty': 'function',
  'db.db.batch': 'function',
  'db.db.batch()._put': 'function',
  'db.db.batch()._del': 'function',
  'db.db.batch()._clear': 'function',
  'db.db.batch()._write': 'function',
  'db.db.iterator': 'function',
  'db.db.iterator().cache': 'object',
  'db.db.iterator().finished': 'boolean',
})) {
  test.serial(`level-rocksdb has the private member ${path}`, (t) =>
    withLevel(async (level) => {
      t.is<string, string>(typeof valueAt(level, path), type, `rocks-internals.ts needs ${path}, which is gone`);
    }),
  );
}

const keys = ['a', 'b', 'c', 'd'].map((key) => Buffer.from(key));
const valueFor = (key: Buffer): Buffer => Buffer.from(`value of ${key}`);

/** Writes each key with the same native batch. */
async function fill(level: RocksLevel): Promise<RocksInternals> {
  const internals = new RocksInternals(level);
  const batch = internals.batch();
  for (const key of keys) {
    batch.put(key, valueFor(key));
    await promisify(batch.writeAndSync).call(batch);
    batch.clear();
  }
  return internals;
}

test.serial('`_write` can be called again after `_clear`', (t) =>
  withLevel(async (level) => {
    const internals = await fill(level);
    t.deepEqual(await promisify(internals.getMany).call(internals, keys, true), keys.map(valueFor));
  }),
);

test.serial('`cache` holds the next pairs in reverse order, and `finished` marks the last of them', (t) =>
  withLevel(async (level) => {
    const range = { gte: Buffer.from('a'), lt: Buffer.from('z'), reverse: false, values: true, valueAsBuffer: true };
    const iterator = (await fill(level)).iterator(range);
    const next = () => new Promise((resolve) => iterator.next(resolve));
    // The binding reads ahead from its second read on.
    await next();
    t.false(hasReadToEnd(iterator));
    await next();
    t.true(hasReadToEnd(iterator));
    const pairs: EnginePair[] = [];
    drainReadAhead(iterator, pairs, 10, (key, value) => [key, value as Buffer]);
    t.deepEqual(
      pairs,
      keys.slice(2).map((key) => [key, valueFor(key)]),
    );
  }),
);
