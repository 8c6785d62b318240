/** Restores keys as ordinary writes: they get new revisions, and watchers of the bucket see them. */
import { type Clock, RingraftError } from '../../../base/index.js';
import type { DirectClient } from '../../../client/direct/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import {
  ClusterDebtThrottle,
  expiriesIn,
  type ImportClient,
  type ImportedRecord,
  type StoreRecordsOptions,
  storeOptionsFor,
  storeRecords,
} from '../../import-export/index.js';
import { type BackupLine, keyIn, leaseIn, valueIn } from '../data-files/line-format.js';

export type RecordDeps = {
  readonly client: DirectClient;
  readonly clock: Clock;
  readonly signal: AbortSignal;
};

type BackupRecords = AsyncIterable<readonly ImportedRecord[]>;

export const recordTimeoutMs = 30_000;

/** Skips deleted keys. Also skips leased keys, which would never expire without their lease. */
function recordIn(line: BackupLine, lineNumber: number): ImportedRecord | undefined {
  const key = keyIn(line);
  if (key === undefined || line.gone === true || line.op !== undefined || leaseIn(line) !== undefined) return undefined;
  const { siblings, expiresAtMs, memberExpiries } = line;
  const value = valueIn(line);
  const record = { key, value, line: lineNumber, isExpiryStated: true } as const;
  if (memberExpiries !== undefined) return { ...record, ...expiriesIn(memberExpiries, value, lineNumber) };
  return { ...record, siblings: siblings?.map(valueIn), expiresAtMs };
}

export async function* recordsIn(
  lines: AsyncIterable<readonly BackupLine[]>,
  isSelected: (record: ImportedRecord) => boolean = () => true,
): BackupRecords {
  let lineNumber = 0;
  for await (const lineBatch of lines)
    yield lineBatch.flatMap((line) => recordIn(line, ++lineNumber) ?? []).filter(isSelected);
}

/** Writes the records with `writer`, which may only forecast the writes. Returns the number of keys written. */
export async function putRecordsWith(
  writer: ImportClient,
  { clock, signal }: Omit<RecordDeps, 'client'>,
  bucket: MapBucket,
  records: BackupRecords,
  options: Partial<StoreRecordsOptions>,
): Promise<number> {
  const { stored, failure } = await storeRecords(writer, bucket.name, records, {
    timeoutMs: recordTimeoutMs,
    signal,
    wallMs: () => clock.wallMs(),
    ...storeOptionsFor(bucket),
    ...options,
  });
  // The importer wraps the error to name a line, which means nothing in a backup.
  if (failure instanceof RingraftError && failure.fields.line !== undefined) throw failure.cause ?? failure;
  if (failure !== undefined) throw failure;
  // `storeRecords` does not report an interruption as a failure, although keys are missing.
  if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
  return stored;
}

/** Returns the number of keys written. */
export const putRecords = (
  { client, clock, signal }: RecordDeps,
  bucket: MapBucket,
  records: BackupRecords,
  ifAbsent = false,
): Promise<number> =>
  putRecordsWith(client, { clock, signal }, bucket, records, {
    ifAbsent,
    debtThrottle: new ClusterDebtThrottle(client, clock, signal),
  });
