/**
 * Skips the values of an RDB file that are not strings. A value does not state its size, so each type is parsed.
 * Redis and Valkey share the type numbers up to 21, and assign those from 22 on independently.
 */
import { damagedDumpError, type RdbReader } from './rdb-reader.js';

/** The product named by the file's magic string. Valkey up to version 8 writes the magic string of Redis. */
export type RdbDialect = 'Redis' | 'Valkey';

/** The number of fields of each hash template, by its id. */
type HashTemplates = ReadonlyMap<number, number>;

type ValueSkipper = (rdb: RdbReader, templates: HashTemplates) => Promise<void>;
type SkippersByType = Readonly<Record<number, readonly [name: string, skip: ValueSkipper]>>;

const timeBytes = 8;
const streamIdBytes = 16;

const sequenceOf =
  (...skippers: readonly ValueSkipper[]): ValueSkipper =>
  async (rdb, templates) => {
    for (const skipper of skippers) await skipper(rdb, templates);
  };

/** Skips a count followed by that many items. */
function listOf(...skippers: readonly ValueSkipper[]): ValueSkipper {
  const item = sequenceOf(...skippers);
  return (rdb, templates) => rdb.skipEach(() => item(rdb, templates));
}

const string: ValueSkipper = (rdb) => rdb.skipString();
const bytes =
  (count: number): ValueSkipper =>
  (rdb) =>
    rdb.skip(count);
const numbers =
  (count: number): ValueSkipper =>
  (rdb) =>
    rdb.skipLengths(count);
const time = bytes(timeBytes);
const skipStreamIds: ValueSkipper = async (rdb) => rdb.skip(streamIdBytes * (await rdb.length()));

const skipTextScore: ValueSkipper = async (rdb) => {
  const length = await rdb.byte();
  // The lengths 253 to 255 stand for NaN and the two infinities, and no digits follow them.
  if (length < 253) await rdb.skip(length);
};

function stream(version: 1 | 2 | 3 | 4 | 5): ValueSkipper {
  const sinceVersion = (minVersion: number, ...skippers: readonly ValueSkipper[]): readonly ValueSkipper[] =>
    version >= minVersion ? skippers : [];
  const pendingEntries = listOf(bytes(streamIdBytes), time, numbers(1));
  const consumers = listOf(string, time, ...sinceVersion(3, time), skipStreamIds);
  // From version 5 of the stream encoding on, a consumer group ends with the entries that XNACK released.
  const groups = listOf(
    string,
    numbers(2),
    ...sinceVersion(2, numbers(1)),
    pendingEntries,
    consumers,
    ...sinceVersion(5, skipStreamIds),
  );
  const idempotentProducers = sequenceOf(numbers(2), listOf(string, listOf(string, numbers(2))), numbers(2));
  return sequenceOf(
    listOf(string, string),
    numbers(3),
    ...sinceVersion(2, numbers(5)),
    groups,
    ...sinceVersion(4, idempotentProducers),
  );
}

const array: ValueSkipper = async (rdb) => {
  const count = await rdb.length();
  const hasInsertIndex = (await rdb.length()) === 1;
  if (hasInsertIndex) await rdb.length();
  for (let remaining = count; remaining > 0; remaining--) {
    await rdb.length();
    const tag = await rdb.length();
    if (tag === 0 || tag === 3) await rdb.skipString();
    else if (tag === 1 || tag === 2) await rdb.skip(8);
    else throw damagedDumpError(`an array has an element of unknown type ${tag}`);
  }
};

const skipTemplateValues: ValueSkipper = async (rdb, templates) => {
  const id = await rdb.length();
  const fields = templates.get(id);
  if (fields === undefined) throw damagedDumpError(`a hash refers to template ${id}, which the file does not have`);
  await rdb.skipStrings(fields);
};

/** Skips module data: a sequence of parts, each tagged with its type. */
export async function skipModuleParts(rdb: RdbReader): Promise<void> {
  for (;;) {
    const kind = await rdb.length();
    if (kind === 0) return;
    if (kind === 1 || kind === 2) await rdb.length();
    else if (kind === 3) await rdb.skip(4);
    else if (kind === 4) await rdb.skip(8);
    else if (kind === 5) await rdb.skipString();
    else throw damagedDumpError(`a module's value has a part of unknown type ${kind}`);
  }
}

const commonSkippersByType: SkippersByType = {
  1: ['list', listOf(string)],
  2: ['set', listOf(string)],
  3: ['sorted set', listOf(string, skipTextScore)],
  4: ['hash', listOf(string, string)],
  5: ['sorted set', listOf(string, bytes(8))],
  7: ['module value', sequenceOf(numbers(1), skipModuleParts)],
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
export const skippersByDialect: Readonly<Record<RdbDialect, SkippersByType>> = {
  Redis: {
    ...commonSkippersByType,
    // Hashes whose fields expire. Only release candidates of Redis 7.4 wrote 22 and 23.
    22: ['hash', listOf(numbers(1), string, string)],
    23: ['hash', string],
    24: ['hash', sequenceOf(time, listOf(numbers(1), string, string))],
    25: ['hash', sequenceOf(time, string)],
    26: ['stream', stream(4)],
    27: ['stream', stream(5)],
    28: ['array', array],
    // Hashes whose field names are in a template.
    30: ['hash', string],
    32: ['hash', skipTemplateValues],
  },
  Valkey: {
    ...commonSkippersByType,
    22: ['hash', listOf(string, string, time)],
    23: ['path hash', listOf(string, listOf(string, string))],
  },
};
