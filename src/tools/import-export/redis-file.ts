/**
 * Imports the string keys of one database of a Redis or Valkey dump, with their TTLs.
 *
 * Invariants:
 * 1. No record is passed on before the whole input is verified. An unknown type, a wrong checksum and the commands of
 *    an append-only file all show up only after keys that look valid.
 * 2. Every key of the dump is passed on, or is reported as left out.
 */
import { isUtf8 } from 'node:buffer';
import { emptyBytes, RingraftError } from '../../base/index.js';
import { openAtomicFile } from './atomic-file.js';
import type { Chunks } from './input.js';
import { readTwice } from './read-twice.js';
import { atLine, type BadRecord, type Groups, inGroups, maxSourceWords, type Parsed, type Reports } from './record.js';
import { refuseAppendOnlyContent } from './redis-append-only.js';
import { Dump, type DumpKey, isDump } from './redis-dump.js';
import { LeftOut } from './redis-left-out.js';

export type RedisOptions = Reports & {
  /** Undefined or `-` means standard input. */
  readonly path: string | undefined;
  /** The database to import. The default is the first one that has keys. */
  readonly redisDatabase: number | undefined;
  /** The file that lists every key that is left out. */
  readonly redisLeftOut?: string | undefined;
  readonly nowMs: number;
};

/** The magic number of a Valkey dump that is compressed as a whole: `VCS` and the envelope version. */
const compressedDump = Buffer.of(...Buffer.from('VCS'), 1);

/** Whether the input is an RDB dump. Throws if it is another kind of Redis or Valkey file. */
export function isRedisFile(head: Buffer): boolean {
  refuseAppendOnlyContent(head);
  if (!head.subarray(0, compressedDump.length).equals(compressedDump)) return isDump(head);
  const advice = 'Save it again after `CONFIG SET rdbcompression no`';
  throw new RingraftError('BAD_REQUEST', `cannot import a dump that Valkey compressed as a whole. ${advice}`);
}

const keysBetweenPauses = 10_000;

export async function* readRedis(chunks: Chunks, options: RedisOptions): Groups {
  const passes = await readTwice(chunks, options.path === '-' ? undefined : options.path);
  try {
    let verified = 0;
    for await (const _ of new Dump(passes.first).keys()) {
      // Yield an empty group now and then, so that the caller can notice Ctrl-C during the verification.
      if (++verified % keysBetweenPauses === 0) yield [];
    }
    yield* inGroups(strings(new Dump(passes.second), options));
  } finally {
    await passes.close();
  }
}

/**
 * The bad record for an oversized key or value. It was not read in full, so the rejects file gets only the key, or its
 * start, and the lengths.
 */
function oversized({ key, keyBytes, value }: DumpKey, line: number): BadRecord {
  const valueBytes = typeof value === 'number' ? value : value?.length;
  const what = keyBytes === undefined ? `a value of ${valueBytes}` : `a key of ${keyBytes}`;
  const name = isUtf8(key) ? { key: key.toString() } : { keyB64: key.toString('base64') };
  const error = atLine(line, `${what} bytes exceeds the maximum record size of ${maxSourceWords}`);
  return { key, line, error, source: JSON.stringify({ ...name, keyBytes, valueBytes }) };
}

async function* strings(dump: Dump, options: RedisOptions): AsyncGenerator<Parsed> {
  const { redisDatabase, redisLeftOut, nowMs, note } = options;
  const file = redisLeftOut === undefined ? undefined : await openAtomicFile(redisLeftOut);
  const leftOut = new LeftOut(file, options.onLeftOut);
  let database = redisDatabase;
  let number = 0;
  try {
    for await (const found of dump.keys()) {
      const { key, value, expiresAtMs } = found;
      number++;
      database ??= found.database;
      if (found.database !== database) await leftOut.add(found, 'database');
      else if (value === undefined) await leftOut.add(found, 'type');
      else {
        // Expired records are passed on: the importer drops and counts them, as for every format.
        const isExpired = expiresAtMs !== undefined && expiresAtMs <= nowMs;
        if (isExpired) await leftOut.list(found, 'expired');
        if (typeof value !== 'number' && found.keyBytes === undefined) yield { key, value, expiresAtMs, line: number };
        else yield isExpired ? { key, value: emptyBytes, expiresAtMs, line: number } : oversized(found, number);
      }
    }
    await file?.finish();
  } finally {
    // This removes the partial file if the import stopped early. A finished file is not affected.
    await file?.abandon();
  }
  for (const text of leftOut.notes()) note(text);
  if (dump.functionLibraries > 0) note(`skipped the dump's function libraries (${dump.functionLibraries})`);
  if (dump.isAppendOnlyBase) {
    note('this is the base of an append-only file, so it lacks all writes since that file was last rewritten');
  }
}
