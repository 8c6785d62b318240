/** Restores keys as ordinary writes: they get new revisions, and watchers of the bucket see them. */
import { type Clock, RingraftError, withUnknownOutcome } from '../../../base/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import type { MergeKind } from '../../../protocol/wire/index.js';
import {
  ClusterDebtThrottle,
  crdtKinds,
  expiriesIn,
  type ImportedRecord,
  storeRecords,
} from '../../import-export/index.js';
import { type BackupLine, keyIn, leaseIn, valueIn } from '../data-files/line-format.js';

export type RecordDeps = {
  readonly client: RingraftClient;
  readonly clock: Clock;
  readonly signal: AbortSignal;
};

export type RecordSelection = {
  readonly lines: AsyncIterable<readonly BackupLine[]>;
  readonly prefix: Buffer;
  /** The merge kind, if the bucket is leaderless. */
  readonly merge: MergeKind | undefined;
};

const writeTimeoutMs = 30_000;

/** Skips deleted keys. Also skips leased keys, which would never expire without their lease. */
function recordIn(line: BackupLine, lineNumber: number): ImportedRecord | undefined {
  const key = keyIn(line);
  if (key === undefined || line.gone === true || line.op !== undefined || leaseIn(line) !== undefined) return undefined;
  const { siblings, expiresAtMs, memberExpiries } = line;
  const value = valueIn(line);
  if (memberExpiries !== undefined)
    return { key, value, line: lineNumber, ...expiriesIn(memberExpiries, value, lineNumber) };
  const siblingsField = siblings === undefined ? {} : { siblings: siblings.map(valueIn) };
  return { key, value, line: lineNumber, ...siblingsField, ...(expiresAtMs === undefined ? {} : { expiresAtMs }) };
}

/** Returns the number of keys written. */
export async function putRecords(
  { client, clock, signal }: RecordDeps,
  targetBucket: string,
  { lines, prefix, merge }: RecordSelection,
): Promise<number> {
  async function* batches(): AsyncGenerator<readonly ImportedRecord[]> {
    let lineNumber = 0;
    for await (const lineBatch of lines) {
      const records = lineBatch.flatMap((line) => recordIn(line, ++lineNumber) ?? []);
      yield records.filter(({ key }) => key.subarray(0, prefix.length).equals(prefix));
    }
  }
  const result = await storeRecords(client, targetBucket, batches(), {
    timeoutMs: writeTimeoutMs,
    signal,
    merge: crdtKinds.find((kind) => kind === merge),
    holdsSiblings: merge === 'siblings',
    debtThrottle: new ClusterDebtThrottle(client, clock, signal),
    wallMs: () => clock.wallMs(),
  });
  // `storeRecords` does not report an interruption as a failure, although keys are missing.
  const failure = result.failure ?? (signal.aborted ? new RingraftError('CLOSED', 'interrupted') : undefined);
  if (failure === undefined) return result.stored;
  throw result.stored > 0 && prefix.length > 0 ? withUnknownOutcome(failure, 'some keys were restored') : failure;
}
