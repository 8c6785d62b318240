/** Restores keys as ordinary writes: they get new revisions, and watchers of the bucket see them. */
import { afterEffect, type Clock, RingraftError } from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import type { MergeKind } from '../../protocol/wire/index.js';
import { expiriesIn, type ImportedRecord, mergedKinds, storeRecords } from '../import-export/index.js';
import { keyIn, type Line, leaseIn, valueIn } from './records.js';

export type RecordParts = {
  readonly client: RingraftClient;
  readonly clock: Clock;
  readonly signal: AbortSignal;
};

export type WantedRecords = {
  readonly lines: AsyncIterable<readonly Line[]>;
  readonly prefix: Buffer;
  /** The merge kind, if the bucket is leaderless. */
  readonly merge: MergeKind | undefined;
};

const writeMs = 30_000;

/** Skips deleted keys. Also skips leased keys, which would never expire without their lease. */
function recordIn(line: Line, number: number): ImportedRecord | undefined {
  const key = keyIn(line);
  if (key === undefined || line.gone === true || line.op !== undefined || leaseIn(line) !== undefined) return undefined;
  const { siblings, expiresAtMs, memberExpiries } = line;
  const value = valueIn(line);
  if (memberExpiries !== undefined) return { key, value, line: number, ...expiriesIn(memberExpiries, value, number) };
  const several = siblings === undefined ? {} : { siblings: siblings.map(valueIn) };
  return { key, value, line: number, ...several, ...(expiresAtMs === undefined ? {} : { expiresAtMs }) };
}

/** Returns the number of keys written. */
export async function putRecords(
  { client, clock, signal }: RecordParts,
  target: string,
  { lines, prefix, merge }: WantedRecords,
): Promise<number> {
  async function* groups(): AsyncGenerator<readonly ImportedRecord[]> {
    let number = 0;
    for await (const some of lines) {
      const records = some.flatMap((line) => recordIn(line, ++number) ?? []);
      yield records.filter(({ key }) => key.subarray(0, prefix.length).equals(prefix));
    }
  }
  const done = await storeRecords(client, target, groups(), {
    timeoutMs: writeMs,
    signal,
    merge: mergedKinds.find((kind) => kind === merge),
    holdsSiblings: merge === 'siblings',
    wallMs: () => clock.wallMs(),
  });
  // `storeRecords` does not report an interruption as a failure, although keys are missing.
  const failure = done.failure ?? (signal.aborted ? new RingraftError('CLOSED', 'interrupted') : undefined);
  if (failure === undefined) return done.stored;
  throw done.stored > 0 && prefix.length > 0 ? afterEffect(failure, 'some keys were restored') : failure;
}
