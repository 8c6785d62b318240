/** Creates a unique index: builds it, makes all shards enforce it, and then verifies that no two keys share a value. */
import { isRingraftError, lowest, RingraftError, withUnknownOutcome } from '../../base/index.js';
import { countsForUniqueness, maxIndexedElements, userKeyOfIndexKey } from '../../protocol/indexes/index.js';
import {
  type BucketIndex,
  type ClusterMap,
  findLiveBucket,
  type MapBucket,
  type NodeStatus,
  normalizeBucket,
} from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';
import { runBucketCommand } from './buckets.js';
import { LongListDetector } from './long-list-detector.js';
import { fetchMap } from './manager-requests.js';
import { type PollContext, waitUntil } from './polling.js';

export type IndexClient = Pick<RingraftClient, 'manage' | 'nodeStatus' | 'find' | 'get' | 'bucketNamed'>;

export type UniqueIndexCommand = { readonly name: string; readonly index: string; readonly on: string };

export type UniqueIndexOptions = PollContext & {
  readonly timeoutMs: number;
  /** The interval at which the nodes are polled. */
  readonly pollIntervalMs?: number;
  /** Called with the progress from 0 to 1, and the name of the phase. */
  readonly onProgress?: (progress: number, phase: string) => void;
};

/** The default number of duplicate values to list. */
const defaultMaxListedDuplicates = 10;
/** The timeout of a status request. A healthy node responds sooner. */
const statusTimeoutMs = 2000;

type BucketAtEpoch = { readonly bucket: MapBucket; readonly epoch: number };

type IndexState = NonNullable<NodeStatus['indexes']>[number] | undefined;

/** The index's state on each node that holds replicas; undefined if one of them does not respond. */
async function fetchIndexStates(
  client: IndexClient,
  { shards }: ClusterMap,
  id: number,
  timeoutMs: number,
): Promise<readonly IndexState[] | undefined> {
  const replicaNodes = new Set(shards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)));
  const statusRequests = Array.from(replicaNodes, (node) =>
    client.nodeStatus(node, Math.min(statusTimeoutMs, timeoutMs)),
  );
  const statuses = await Promise.all(statusRequests.map((request) => request.catch(() => undefined)));
  return statuses.includes(undefined)
    ? undefined
    : statuses.map((status) => status?.indexes?.find((index) => index.id === id));
}

/** The duplicates that prevent an index from being unique. */
export type DuplicateIndexValues = {
  /** The number of values that several keys share. `named` lists the keys of the first few such values. */
  readonly count: number;
  readonly named: readonly (readonly string[])[];
  /**
   * The first few keys whose lists have more elements than the index holds per key, so that some elements cannot be
   * checked for duplicates. Absent if there are none.
   */
  readonly longLists?: readonly string[];
};

export const isAllUnique = ({ count, longLists }: DuplicateIndexValues): boolean =>
  count === 0 && longLists === undefined;

export function describeDuplicates({ count, named, longLists }: DuplicateIndexValues): string {
  const groups = named.map((keys) => keys.join(', ')).join('; ');
  const omittedSuffix = count > named.length ? `; and ${count - named.length} more` : '';
  const sharedValuesText =
    count === 1 ? '1 value is shared by several keys' : `${count} values are shared by several keys`;
  const longListsText = `these keys have more than ${maxIndexedElements} distinct elements, too many to check for duplicates`;
  return [
    ...(count === 0 ? [] : [`${sharedValuesText}: ${groups}${omittedSuffix}`]),
    ...(longLists === undefined ? [] : [`${longListsText}: ${longLists.join(', ')}`]),
  ].join('; ');
}

export async function findDuplicateValues(
  client: IndexClient,
  { name, index }: Omit<UniqueIndexCommand, 'on'>,
  {
    maxListed = defaultMaxListedDuplicates,
    onEntryScanned,
  }: { readonly maxListed?: number; readonly onEntryScanned?: () => void },
): Promise<DuplicateIndexValues> {
  const named: string[][] = [];
  const longListDetector = new LongListDetector();
  let count = 0;
  let previous: { readonly entry: Buffer; readonly key: Buffer } | undefined;
  let duplicateKeys: string[] | undefined;
  const options = { consistency: 'linearizable', keysOnly: true, everyPlace: true } as const;
  for await (const { key, place = key } of client.find(name, { [index]: {} }, options)) {
    onEntryScanned?.();
    longListDetector.countEntry(key);
    const entry = place.subarray(0, place.length - userKeyOfIndexKey(place).length);
    const isDuplicate = previous?.entry.equals(entry) === true && countsForUniqueness(entry);
    if (!isDuplicate) duplicateKeys = undefined;
    else if (duplicateKeys !== undefined) {
      if (duplicateKeys.length < maxListed) duplicateKeys.push(key.toString());
    } else {
      count++;
      duplicateKeys = [(previous?.key ?? key).toString(), key.toString()];
      if (named.length < maxListed) named.push(duplicateKeys);
    }
    previous = { entry, key };
  }
  const longLists = await longListDetector.findLongListKeys(client, name, index, maxListed);
  return { count, named, ...(longLists.length > 0 && { longLists }) };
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
  const { name, index } = command;
  const created = await runBucketCommand(client, { op: 'createIndex', ...command, unique: true }, options.timeoutMs);
  const { id, unique } = (created.bucket.indexes ?? []).find((candidate) => candidate.name === index) as BucketIndex;
  if (unique === 'kept') return created;
  try {
    return await makeUnique(client, command, id, options);
  } catch (error) {
    // A NOT_UNIQUE error already says that the index exists and is not unique.
    if (isRingraftError(error, 'NOT_UNIQUE')) throw error;
    throw withUnknownOutcome(error, `index ${index} of bucket ${name} was created, but is not unique yet`);
  }
}

async function makeUnique(
  client: IndexClient,
  command: UniqueIndexCommand,
  id: number,
  { timeoutMs, pollIntervalMs, onProgress = () => {}, ...pollContext }: UniqueIndexOptions,
): Promise<BucketAtEpoch | undefined> {
  const { name, index } = command;
  const waitForPhase = (phase: string, progressOf: (indexState: IndexState) => number): Promise<boolean> =>
    waitUntil(pollContext, {
      describeUnmet: () => `still ${phase}`,
      timeoutMs: undefined,
      ...(pollIntervalMs !== undefined && { pollIntervalMs }),
      poll: async () => {
        const indexState = await fetchIndexStates(client, await fetchMap(client, timeoutMs), id, timeoutMs);
        const progress =
          indexState === undefined || indexState.length === 0 ? 0 : lowest(indexState.map(progressOf), 1);
        onProgress(progress, indexState === undefined ? 'waiting for a node that does not respond' : phase);
        return progress === 1;
      },
      onTransientError: (reason) => onProgress(0, reason),
    });
  if (!(await waitForPhase('building', (indexState) => indexState?.part ?? 0))) return undefined;
  await runBucketCommand(client, { op: 'setUnique', name, index, unique: 'checking' }, timeoutMs);
  if (!(await waitForPhase('updating all shards', (indexState) => (indexState?.isUnique === true ? 1 : 0))))
    return undefined;
  let scannedCount = 0;
  const duplicates = await findDuplicateValues(client, command, {
    onEntryScanned: () => {
      if (++scannedCount % 10_000 === 0) onProgress(1, `${scannedCount} values compared`);
    },
  });
  if (isAllUnique(duplicates))
    return runBucketCommand(client, { op: 'setUnique', name, index, unique: 'kept' }, timeoutMs);
  // Several instances of a program may check at once. If another has found no duplicates, those seen here are gone, and
  // that instance already relies on the constraint.
  const { epoch, buckets } = await fetchMap(client, timeoutMs);
  const bucket = findLiveBucket(buckets, name);
  if (bucket?.indexes?.some((candidate) => candidate.id === id && candidate.unique === 'kept'))
    return { bucket: normalizeBucket(bucket), epoch };
  await runBucketCommand(client, { op: 'setUnique', name, index, unique: 'none' }, timeoutMs);
  const message = `index ${index} of bucket ${name} exists, but cannot be made unique: ${describeDuplicates(duplicates)}. Change or delete these keys, then create the index again.`;
  const { named, longLists } = duplicates;
  throw new RingraftError('NOT_UNIQUE', message, { fields: { index, keys: named, ...(longLists && { longLists }) } });
}
