/**
 * Skips the values of an RDB file that are not strings. A value does not state its size, so each type is parsed.
 * Redis and Valkey share the type numbers up to 21, and assign those from 22 on independently.
 */
import { damaged, type RedisBytes } from './redis-bytes.js';

/** The product named by the file's magic string. Valkey up to version 8 writes the magic string of Redis. */
export type Dialect = 'Redis' | 'Valkey';

/** The number of fields of each hash template, by its id. */
export type Templates = ReadonlyMap<number, number>;

type Skip = (rdb: RedisBytes, templates: Templates) => Promise<void>;
type Types = Readonly<Record<number, readonly [name: string, skip: Skip]>>;

const timeBytes = 8;
const streamIdBytes = 16;

const inOrder =
  (...parts: readonly Skip[]): Skip =>
  async (rdb, templates) => {
    for (const part of parts) await part(rdb, templates);
  };

/** Skips a count followed by that many items. */
function listOf(...parts: readonly Skip[]): Skip {
  const item = inOrder(...parts);
  return (rdb, templates) => rdb.skipEach(() => item(rdb, templates));
}

const string: Skip = (rdb) => rdb.skipString();
const bytes =
  (count: number): Skip =>
  (rdb) =>
    rdb.skip(count);
const numbers =
  (count: number): Skip =>
  (rdb) =>
    rdb.skipLengths(count);
const time = bytes(timeBytes);
const streamIds: Skip = async (rdb) => rdb.skip(streamIdBytes * (await rdb.length()));

const scoreAsText: Skip = async (rdb) => {
  const length = await rdb.byte();
  // The lengths 253 to 255 stand for NaN and the two infinities, and no digits follow them.
  if (length < 253) await rdb.skip(length);
};

function stream(version: 1 | 2 | 3 | 4 | 5): Skip {
  const since = (first: number, ...parts: readonly Skip[]): readonly Skip[] => (version >= first ? parts : []);
  const pendingEntries = listOf(bytes(streamIdBytes), time, numbers(1));
  const consumers = listOf(string, time, ...since(3, time), streamIds);
  // From version 5 of the stream encoding on, a consumer group ends with the entries that XNACK released.
  const groups = listOf(string, numbers(2), ...since(2, numbers(1)), pendingEntries, consumers, ...since(5, streamIds));
  const idempotentProducers = inOrder(numbers(2), listOf(string, listOf(string, numbers(2))), numbers(2));
  return inOrder(listOf(string, string), numbers(3), ...since(2, numbers(5)), groups, ...since(4, idempotentProducers));
}

const array: Skip = async (rdb) => {
  const count = await rdb.length();
  const hasInsertIndex = (await rdb.length()) === 1;
  if (hasInsertIndex) await rdb.length();
  for (let left = count; left > 0; left--) {
    await rdb.length();
    const tag = await rdb.length();
    if (tag === 0 || tag === 3) await rdb.skipString();
    else if (tag === 1 || tag === 2) await rdb.skip(8);
    else throw damaged(`an array has an element of unknown type ${tag}`);
  }
};

const templateValues: Skip = async (rdb, templates) => {
  const id = await rdb.length();
  const fields = templates.get(id);
  if (fields === undefined) throw damaged(`a hash refers to template ${id}, which the file does not have`);
  await rdb.skipStrings(fields);
};

/** Skips module data: a sequence of parts, each tagged with its type. */
export async function skipModuleParts(rdb: RedisBytes): Promise<void> {
  for (;;) {
    const kind = await rdb.length();
    if (kind === 0) return;
    if (kind === 1 || kind === 2) await rdb.length();
    else if (kind === 3) await rdb.skip(4);
    else if (kind === 4) await rdb.skip(8);
    else if (kind === 5) await rdb.skipString();
    else throw damaged(`a module's value has a part of unknown type ${kind}`);
  }
}

const sharedTypes: Types = {
  1: ['list', listOf(string)],
  2: ['set', listOf(string)],
  3: ['sorted set', listOf(string, scoreAsText)],
  4: ['hash', listOf(string, string)],
  5: ['sorted set', listOf(string, bytes(8))],
  7: ['module value', inOrder(numbers(1), skipModuleParts)],
  9: ['hash', string],
  10: ['list', string],
  11: ['set', string],
  12: ['sorted set', string],
  13: ['hash', string],
  14: ['list', listOf(string)],
  15: ['stream', stream(1)],
  16: ['hash', string],
  17: ['sorted set', string],
  18: ['list', listOf(numbers(1), string)],
  19: ['stream', stream(2)],
  20: ['set', string],
  21: ['stream', stream(3)],
};

/** The types other than strings, by their numbers in `rdb.h` of each product. */
export const otherTypes: Readonly<Record<Dialect, Types>> = {
  Redis: {
    ...sharedTypes,
    // Hashes whose fields expire. Only release candidates of Redis 7.4 wrote 22 and 23.
    22: ['hash', listOf(numbers(1), string, string)],
    23: ['hash', string],
    24: ['hash', inOrder(time, listOf(numbers(1), string, string))],
    25: ['hash', inOrder(time, string)],
    26: ['stream', stream(4)],
    27: ['stream', stream(5)],
    28: ['array', array],
    // Hashes whose field names are in a template.
    30: ['hash', string],
    32: ['hash', templateValues],
  },
  Valkey: {
    ...sharedTypes,
    22: ['hash', listOf(string, string, time)],
    23: ['path hash', listOf(string, listOf(string, string))],
  },
};
