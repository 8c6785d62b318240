/** Declares a unique index, and waits for the verdict of its check (`unique-check.ts`). */
import { RingraftError, withUnknownOutcome } from '../../base/index.js';
import {
  type BucketIndex,
  type DuplicateIndexValues,
  type MapBucket,
  normalizeBucket,
  type UniqueCheckProgress,
  type UniqueCheckState,
} from '../../protocol/wire/index.js';
import { runBucketCommand } from './buckets.js';
import { abridgeDuplicates, describeDuplicates } from './duplicate-values.js';
import { fetchMap, unexpectedResponse } from './manager-requests.js';
import { type PollContext, waitUntil } from './polling.js';
import type { IndexClient } from './unique-check.js';

export type UniqueIndexCommand = { readonly name: string; readonly index: string; readonly on: string };

type UniqueIndexOptions = PollContext & {
  /** Limits each request, and the time without progress. The whole takes as long as the size of the bucket requires. */
  readonly timeoutMs: number;
  readonly pollIntervalMs?: number;
  /** Called with the progress from 0 to 1, and the name of the phase. */
  readonly onProgress?: (progress: number, phase: string) => void;
};

type Declaration = UniqueIndexCommand & { readonly onDuplicates: 'withdraw' | 'enforce' };
type BucketAtEpoch = { readonly bucket: MapBucket; readonly epoch: number };
type Verdict = BucketAtEpoch & { readonly duplicates?: DuplicateIndexValues };

const defaultPollIntervalMs = 100;
/** A check reports progress a few times a second, so a shorter timeout would end a healthy one. */
const minTimeoutMs = 1000;
/** The number of duplicate values in an error, and of keys for each. */
const maxDuplicatesInError = 10;

const indexNamed = ({ indexes = [] }: MapBucket, name: string) =>
  indexes.find((index) => index.name === name) as BucketIndex;

export function notUniqueIndexError({ name, index }: UniqueIndexCommand, found: DuplicateIndexValues): RingraftError {
  const duplicates = abridgeDuplicates(found, maxDuplicatesInError);
  const message = `index ${index} of bucket ${name} exists, but cannot be made unique: ${describeDuplicates(duplicates)}. Change or delete these keys, then create the index again.`;
  const { named, longLists } = duplicates;
  return new RingraftError('NOT_UNIQUE', message, { fields: { index, keys: named, ...(longLists && { longLists }) } });
}

/**
 * Returns the bucket with the index, or undefined if the signal was aborted. Rejects with NOT_UNIQUE, naming the keys,
 * if there are duplicates. The index then remains as a non-unique one.
 */
export async function createUniqueIndex(
  client: IndexClient,
  command: UniqueIndexCommand,
  options: UniqueIndexOptions,
): Promise<BucketAtEpoch | undefined> {
  const verdict = await declareAndWait(client, { ...command, onDuplicates: 'withdraw' }, options);
  if (verdict?.duplicates !== undefined) throw notUniqueIndexError(command, verdict.duplicates);
  return verdict;
}

/**
 * Like `createUniqueIndex`, for a restore or a promotion. It returns the duplicates, and an index that has some stays
 * `checking`: it refuses new duplicates without claiming that there are none. A mirror's index is always checked anew.
 */
export const enforceUniqueIndex = (
  client: IndexClient,
  command: UniqueIndexCommand,
  options: UniqueIndexOptions,
): Promise<Verdict | undefined> => declareAndWait(client, { ...command, onDuplicates: 'enforce' }, options);

async function declareAndWait(
  client: IndexClient,
  declaration: Declaration,
  options: UniqueIndexOptions,
): Promise<Verdict | undefined> {
  const { name, index, on } = declaration;
  const { timeoutMs, pollIntervalMs = defaultPollIntervalMs, onProgress } = options;
  const startMap = await fetchMap(client, timeoutMs);
  const declare = () => runBucketCommand(client, { op: 'createIndex', ...declaration, unique: true }, timeoutMs);
  const declared = await declare();
  let declaredIndex = indexNamed(declared.bucket, index);
  if (declaredIndex.unique === 'kept') return declared;
  let declarationCount = 1;
  let verdict: Verdict | undefined;
  let last: UniqueCheckProgress = { phase: 'building', fraction: 0, steps: 0 };
  const report = (progress: UniqueCheckProgress): void => {
    last = progress;
    onProgress?.(progress.fraction, progress.phase);
  };
  const poll = async (): Promise<boolean> => {
    const { epoch, bucket, progress, failure } = await fetchCheckState(client, declaredIndex.id, timeoutMs);
    const current = bucket?.indexes?.find((candidate) => candidate.name === index && candidate.on === on);
    if (bucket === undefined || current === undefined)
      throw new RingraftError('NOT_FOUND', 'the index or its bucket has been removed');
    // A check from before this call may have seen duplicates that the caller has removed since.
    const minCheckEpoch = Math.max(startMap.epoch + 1, declaredIndex.check?.epoch ?? 0);
    if (current.unique === 'kept') verdict = { bucket: normalizeBucket(bucket), epoch };
    else if (failure !== undefined && failure.checkEpoch >= minCheckEpoch)
      verdict = { bucket: normalizeBucket(bucket), epoch, duplicates: failure.duplicates };
    else if (progress !== undefined) report(progress);
    else {
      declaredIndex = indexNamed((await declare()).bucket, index);
      declarationCount++;
    }
    return verdict !== undefined;
  };
  await waitUntil(options, {
    describeUnmet: () => `no progress (${last.phase})`,
    timeoutMs: Math.max(timeoutMs, minTimeoutMs),
    progressMark: () => `${declarationCount} ${last.steps}`,
    happened: 'no',
    pollIntervalMs,
    poll,
    onTransientError: (phase) => report({ ...last, phase, fraction: 0 }),
  }).catch((error: unknown) => {
    throw withUnknownOutcome(error, `index ${index} of bucket ${name} was created, but is not unique yet`);
  });
  return verdict;
}

async function fetchCheckState(client: IndexClient, id: number, timeoutMs: number): Promise<UniqueCheckState> {
  const response = await client.admin.manage({ op: 'uniqueCheck', id }, timeoutMs);
  if ('uniqueCheck' in response) return response.uniqueCheck;
  throw unexpectedResponse();
}
