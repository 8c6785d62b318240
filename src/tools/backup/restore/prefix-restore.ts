/**
 * Restores the keys with a prefix into a bucket that stays in use. A plan compares the backup with the bucket, and
 * finds the refusals that the writes would meet, before anything is changed.
 *
 * Invariants:
 * 1. Without `shouldReplace`, only missing keys are written, and a key that differs from the backup refuses the restore.
 * 2. With `shouldReplace`, the prefix ends up with the keys of the backup, and with those that are attached to a lease.
 * 3. The removals come first, and free every unique value that a write needs, so the writes may come in any order.
 * 4. A key that equals the backup is not written, so a restore that was interrupted can be repeated.
 */
import { bytesToMapKey, isRingraftError, RingraftError } from '../../../base/index.js';
import { type GetResult, inBulk, type Settled } from '../../../protocol/calls/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import { DryRunClient, type DryRunTarget, type ImportedRecord, storeOptionsFor } from '../../import-export/index.js';
import { KeySet } from '../data-files/key-set.js';
import type { BackupLine } from '../data-files/line-format.js';
import { putRecords, putRecordsWith, type RecordDeps, recordsIn, recordTimeoutMs } from './put-records.js';

const keysPerBatch = 512;
/** A restored TTL counts from its write, so the key expires a little later than the backup says. */
const expiryToleranceMs = 2 * recordTimeoutMs;

type PrefixSelection = {
  readonly bucket: MapBucket;
  readonly prefix: Buffer;
  readonly shouldReplace: boolean;
};

/** Reads the lines of the backed-up bucket from the start. */
type LineReader = () => AsyncIterable<readonly BackupLine[]>;

const keyText = (key: Buffer): string => JSON.stringify(key.toString());

function resultOf<Result>(outcome: Settled<Result>): Result {
  if (!outcome.ok) throw outcome.error;
  return outcome.result;
}

function* batchesOf<Item>(items: readonly Item[]): Generator<readonly Item[]> {
  for (let start = 0; start < items.length; start += keysPerBatch) yield items.slice(start, start + keysPerBatch);
}

function isSameEntry(record: ImportedRecord, current: GetResult, toleranceMs: number): boolean {
  const entries = [record, current];
  const [values = [], currentValues = []] = entries.map(({ value, siblings = [value] }) =>
    siblings.toSorted(Buffer.compare),
  );
  const [expiryMs = 0, currentExpiryMs = 0] = entries.map(({ expiresAtMs }) => expiresAtMs);
  return (
    Math.abs(expiryMs - currentExpiryMs) <= toleranceMs &&
    values.length === currentValues.length &&
    values.every((value, index) => currentValues[index]?.equals(value))
  );
}

/** The values of unique indexes that the writes need. */
class NeededValues {
  private readonly values = new KeySet();
  private readonly valuesWithKeys = new KeySet();
  private readonly valuesOf;

  constructor(bucket: MapBucket) {
    this.valuesOf = storeOptionsFor(bucket).uniqueValuesOf ?? (() => []);
  }

  get isEmpty(): boolean {
    return this.values.size === 0;
  }

  add(record: ImportedRecord): void {
    for (const value of this.valuesOf(record)) {
      this.values.add(0, Buffer.from(value));
      this.valuesWithKeys.add(value.length, Buffer.concat([Buffer.from(value), record.key]));
    }
  }

  /** Whether the entry has a value that another key needs. */
  areHeldBy(entry: Pick<ImportedRecord, 'key' | 'value'>): boolean {
    return this.valuesOf(entry).some(
      (value) =>
        this.values.has(0, Buffer.from(value)) &&
        !this.valuesWithKeys.has(value.length, Buffer.concat([Buffer.from(value), entry.key])),
    );
  }
}

export class PrefixRestore {
  private readonly backupKeys = new KeySet();
  private readonly writtenKeys = new KeySet();
  /** The keys that are removed before the writes, including some that are then written. */
  private readonly removedKeys = new Set<string>();
  private readonly neededValues: NeededValues;
  private readonly readOptions;
  /** The number of keys that are removed because the backup lacks them. */
  newerKeyCount = 0;

  private constructor(
    private readonly deps: RecordDeps,
    readonly selection: PrefixSelection,
  ) {
    this.neededValues = new NeededValues(selection.bucket);
    // The bucket's default level may allow stale reads.
    const level =
      selection.bucket.merging === undefined && ({ consistency: 'linearizable', available: false } as const);
    this.readOptions = { timeoutMs: recordTimeoutMs, ...level };
  }

  /** Changes nothing. Rejects if the restore would lose a value without `shouldReplace`, or could not be completed. */
  static async plan(deps: RecordDeps, selection: PrefixSelection, readLines: LineReader): Promise<PrefixRestore> {
    const restore = new PrefixRestore(deps, selection);
    try {
      await restore.compareWithBucket(readLines);
      await restore.findRemovals();
      await restore.forecastWrites(readLines);
    } catch (cause) {
      if (!isRingraftError(cause) || deps.signal.aborted) throw cause;
      throw new RingraftError(cause.code, `nothing was restored: ${cause.message}`, { fields: cause.fields, cause });
    }
    return restore;
  }

  /** The number of keys with the prefix in the backup. */
  get keyCount(): number {
    return this.backupKeys.size;
  }

  private hasPrefix(key: Buffer): boolean {
    const { prefix } = this.selection;
    return key.subarray(0, prefix.length).equals(prefix);
  }

  private throwIfInterrupted(): void {
    if (this.deps.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
  }

  private async compareWithBucket(readLines: LineReader): Promise<void> {
    const { client, clock } = this.deps;
    const { bucket, shouldReplace } = this.selection;
    // In these buckets, a write merges with the key's value instead of replacing it.
    const mergesWrites = bucket.merging !== undefined && bucket.merging.kind !== 'newest';
    const isSelected = ({ key, expiresAtMs = Number.POSITIVE_INFINITY }: ImportedRecord): boolean =>
      this.hasPrefix(key) && expiresAtMs > clock.wallMs();
    let changedCount = 0;
    let firstChangedKey: Buffer | undefined;
    for await (const group of recordsIn(readLines(), isSelected)) {
      for (const records of batchesOf(group)) {
        this.throwIfInterrupted();
        const keys = records.map(({ key }) => key);
        const entries = (await client.getMany(bucket.name, keys, this.readOptions)).map(resultOf);
        for (const [index, record] of records.entries()) {
          const current = entries[index];
          this.backupKeys.add(0, record.key);
          if (current !== undefined) {
            if (isSameEntry(record, current, shouldReplace ? 0 : expiryToleranceMs)) continue;
            changedCount++;
            firstChangedKey ??= record.key;
            if (mergesWrites) this.removedKeys.add(bytesToMapKey(record.key));
          }
          this.planWrite(record);
        }
      }
    }
    if (firstChangedKey === undefined || shouldReplace) return;
    const keysText = changedCount === 1 ? 'key' : `${changedCount} keys, such as`;
    const problem = `the backup has another value or TTL for ${keysText} ${keyText(firstChangedKey)}`;
    const advice = 'Use --replace, which overwrites such keys, and removes those with the prefix that the backup lacks';
    throw new RingraftError('CONFLICT', `${problem}. ${advice}`);
  }

  private planWrite(record: ImportedRecord): void {
    if (this.neededValues.areHeldBy(record)) {
      const message = `key ${keyText(record.key)} shares a value of a unique index with another key in the backup. Drop the index, or restore the whole bucket with --as`;
      throw new RingraftError('NOT_UNIQUE', message);
    }
    this.neededValues.add(record);
    this.writtenKeys.add(0, record.key);
  }

  /** Any key of the bucket may hold a unique value, so all are read if the writes need one. */
  private async findRemovals(): Promise<void> {
    const { bucket, prefix, shouldReplace } = this.selection;
    const { neededValues } = this;
    if (neededValues.isEmpty && !shouldReplace) return;
    const range = neededValues.isEmpty ? { prefix, keysOnly: true } : {};
    const options = { ...this.readOptions, ...range, withExpiry: true, [inBulk]: true };
    for await (const item of this.deps.client.scan(bucket.name, options)) {
      this.throwIfInterrupted();
      const { key, lease } = item;
      const isReplaceable = this.hasPrefix(key) && (this.writtenKeys.has(0, key) || lease === undefined);
      const isNewer = isReplaceable && !this.backupKeys.has(0, key);
      if (isNewer && shouldReplace) this.newerKeyCount++;
      else if (neededValues.isEmpty || !neededValues.areHeldBy(item)) continue;
      else if (!shouldReplace || !this.writtenKeys.has(0, key)) {
        const advice = isNewer ? 'Use --replace, which removes that key' : 'Change or delete that key first';
        const message = `key ${keyText(key)} has a value of a unique index that a key in the backup needs. ${advice}`;
        throw new RingraftError('NOT_UNIQUE', message);
      }
      this.removedKeys.add(bytesToMapKey(key));
    }
  }

  /** Checks the writes against the limits and the quota of the bucket as it will be after the removals. */
  private async forecastWrites(readLines: LineReader): Promise<void> {
    const { client } = this.deps;
    const { bucket } = this.selection;
    const isRemoved = (key: string | Uint8Array): boolean => this.removedKeys.has(bytesToMapKey(Buffer.from(key)));
    const clientAfterRemovals: DryRunTarget['client'] = {
      exists: (...args) => client.exists(...args),
      getMany: async (name, keys, options) =>
        (await client.getMany(name, keys, options)).map((outcome, index) =>
          isRemoved(keys[index] as Buffer) ? { ok: true, result: undefined } : outcome,
        ),
      async *scan(name, options) {
        for await (const item of client.scan(name, options)) if (!isRemoved(item.key)) yield item;
      },
      // No stored key is left with a unique value that a write needs.
      async *find() {},
    };
    const forecast = new DryRunClient({
      client: clientAfterRemovals,
      bucket,
      shards: (await client.map(recordTimeoutMs)).map.shards,
      maxPayloadBytes: client.maxPayloadBytes,
      timeoutMs: recordTimeoutMs,
    });
    await putRecordsWith(forecast, this.deps, bucket, this.recordsToWrite(readLines), { appliesInOrder: true });
  }

  private recordsToWrite(readLines: LineReader) {
    return recordsIn(readLines(), ({ key }) => this.hasPrefix(key) && this.writtenKeys.has(0, key));
  }

  async run(readLines: LineReader): Promise<void> {
    const { bucket, shouldReplace } = this.selection;
    try {
      for (const names of batchesOf([...this.removedKeys])) {
        this.throwIfInterrupted();
        const keys = names.map((name) => Buffer.from(name, 'latin1'));
        (await this.deps.client.deleteMany(bucket.name, keys, { timeoutMs: recordTimeoutMs })).forEach(resultOf);
      }
      // A key that another client has created since the plan is kept. A leaderless bucket has no conditions.
      const ifAbsent = !shouldReplace && bucket.merging === undefined;
      await putRecords(this.deps, bucket, this.recordsToWrite(readLines), ifAbsent);
    } catch (cause) {
      if (!isRingraftError(cause)) throw cause;
      const message = `${cause.message}. Not all keys were restored: repeat the command to restore the rest`;
      throw new RingraftError(cause.code, message, { happened: 'unknown', fields: cause.fields, cause });
    }
  }
}
