/**
 * Imports the string keys of one database of a Redis or Valkey dump, with their TTLs.
 *
 * Invariants:
 * 1. No record is passed on before the whole input is verified. An unknown type, a wrong checksum and the commands of
 *    an append-only file all show up only after keys that look valid.
 * 2. Every key of the dump is passed on, or is reported as left out.
 */
import { isUtf8 } from 'node:buffer';
import { emptyBytes, RingraftError } from '../../../base/index.js';
import { openAtomicFile } from '../files/atomic-file.js';
import type { Chunks } from '../files/input.js';
import { readTwice } from '../files/read-twice.js';
import type { BadRecord, ImportReporter, ParsedRecord, RecordGroups } from '../record.js';
import { errorOfRecord } from '../record-errors.js';
import { inGroups } from '../record-groups.js';
import { maxRecordSizeText } from '../record-limits.js';
import { refuseAppendOnlyContent } from './redis-append-only.js';
import { type DumpKey, hasRdbMagic, RedisDump } from './redis-dump.js';
import { SkippedRedisKeys } from './skipped-keys.js';

export type RedisOptions = ImportReporter & {
  /** Undefined or `-` means standard input. */
  readonly path: string | undefined;
  /** The database to import. The default is the first one that has keys. */
  readonly redisDatabase: number | undefined;
  /** The file that lists every key that is left out. */
  readonly redisLeftOut?: string | undefined;
  readonly nowMs: number;
};

/** The magic number of a Valkey dump that is compressed as a whole: `VCS` and the envelope version. */
const compressedDumpMagic = Buffer.of(...Buffer.from('VCS'), 1);

/** Whether the input is an RDB dump. Throws if it is another kind of Redis or Valkey file. */
export function isRedisFile(head: Buffer): boolean {
  refuseAppendOnlyContent(head);
  if (!head.subarray(0, compressedDumpMagic.length).equals(compressedDumpMagic)) return hasRdbMagic(head);
  const advice = 'Save it again after `CONFIG SET rdbcompression no`';
  throw new RingraftError('BAD_REQUEST', `cannot import a dump that Valkey compressed as a whole. ${advice}`);
}

const keysPerYield = 10_000;

export async function* readRedis(chunks: Chunks, options: RedisOptions): RecordGroups {
  const passes = await readTwice(chunks, options.path === '-' ? undefined : options.path);
  try {
    let verifiedCount = 0;
    for await (const _ of new RedisDump(passes.first).keys()) {
      // Yield an empty group now and then, so that the caller can notice Ctrl-C during the verification.
      if (++verifiedCount % keysPerYield === 0) yield [];
    }
    yield* inGroups(readStringKeys(new RedisDump(passes.second), options));
  } finally {
    await passes.close();
  }
}

/**
 * The bad record for an oversized key or value. It was not read in full, so the rejects file gets only the key, or its
 * start, and the lengths.
 */
function oversizedRecord({ key, keyBytes, value }: DumpKey, line: number): BadRecord {
  const valueBytes = typeof value === 'number' ? value : value?.length;
  const sizeText = keyBytes === undefined ? `a value of ${valueBytes}` : `a key of ${keyBytes}`;
  const name = isUtf8(key) ? { key: key.toString() } : { keyB64: key.toString('base64') };
  const message = `${sizeText} bytes exceeds the maximum record size of ${maxRecordSizeText}`;
  const error = errorOfRecord({ line, key }, new RingraftError('BAD_REQUEST', message));
  return { key, line, error, source: JSON.stringify({ ...name, keyBytes, valueBytes }) };
}

async function* readStringKeys(dump: RedisDump, options: RedisOptions): AsyncGenerator<ParsedRecord> {
  const { redisDatabase, redisLeftOut, nowMs, notify, onLost } = options;
  const file = redisLeftOut === undefined ? undefined : await openAtomicFile(redisLeftOut);
  const skippedKeys = new SkippedRedisKeys(file, options.onSkipped);
  let database = redisDatabase;
  let keyNumber = 0;
  try {
    for await (const dumpKey of dump.keys()) {
      const { key, value, expiresAtMs } = dumpKey;
      keyNumber++;
      database ??= dumpKey.database;
      if (dumpKey.database !== database) {
        // The other databases are left out on purpose only if the user has chosen one.
        if (redisDatabase === undefined) onLost?.(key);
        await skippedKeys.add(dumpKey, 'database');
      } else if (value === undefined) {
        onLost?.(key);
        await skippedKeys.add(dumpKey, 'type');
      } else {
        // Expired records are passed on: the importer drops and counts them, as for every format.
        const isExpired = expiresAtMs !== undefined && expiresAtMs <= nowMs;
        if (isExpired) await skippedKeys.writeToFile(dumpKey, 'expired');
        if (typeof value !== 'number' && dumpKey.keyBytes === undefined)
          yield { key, value, expiresAtMs, isExpiryStated: true, line: keyNumber };
        else if (isExpired) yield { key, value: emptyBytes, expiresAtMs, line: keyNumber };
        else {
          onLost?.(key);
          yield oversizedRecord(dumpKey, keyNumber);
        }
      }
    }
    await file?.finish();
  } finally {
    // This removes the partial file if the import stopped early. A finished file is not affected.
    await file?.abandon();
  }
  for (const text of skippedKeys.notes()) notify(text);
  if (dump.functionLibraries > 0) {
    // They have no key, so any `--prefix` excludes them.
    onLost?.(emptyBytes);
    notify(`skipped the dump's function libraries (${dump.functionLibraries})`);
  }
  if (dump.isAppendOnlyBase) {
    notify('this is the base of an append-only file, so it lacks all writes since that file was last rewritten');
  }
}
