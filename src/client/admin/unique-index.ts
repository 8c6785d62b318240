/** Creates a unique index: builds it, makes all shards enforce it, and then verifies that no two keys share a value. */
import { afterEffect, isRingraftError, lowest, RingraftError } from '../../base/index.js';
import { isCompared, keyOfPlace, maxElements } from '../../protocol/indexes/index.js';
import type { BucketIndex, ClusterMap, MapBucket, NodeStatus } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';
import { runBucketCommand } from './buckets.js';
import { LongLists } from './long-lists.js';
import { fetchMap } from './manager-requests.js';
import { type Waiter, waitUntil } from './waiting.js';

export type IndexClient = Pick<RingraftClient, 'manage' | 'nodeStatus' | 'find' | 'get' | 'bucketNamed'>;

export type UniqueIndexCommand = { readonly name: string; readonly index: string; readonly on: string };

export type UniqueIndexOptions = Waiter & {
  readonly timeoutMs: number;
  /** The interval at which the nodes are polled. */
  readonly everyMs?: number;
  /** Called with the progress from 0 to 1, and the name of the phase. */
  readonly onProgress?: (part: number, doing: string) => void;
};

/** The default number of duplicate values to list. */
const defaultMaxNamed = 10;
/** The timeout of a status request. A healthy node responds sooner. */
const statusTimeoutMs = 2000;

type AcceptedCommand = { readonly bucket: MapBucket; readonly epoch: number };

type IndexState = NonNullable<NodeStatus['indexes']>[number] | undefined;

/** The index's state on each node that holds replicas; undefined if one of them does not respond. */
async function fetchIndexStates(
  client: IndexClient,
  { shards }: ClusterMap,
  id: number,
  timeoutMs: number,
): Promise<readonly IndexState[] | undefined> {
  const homes = new Set(shards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)));
  const told = Array.from(homes, (node) => client.nodeStatus(node, Math.min(statusTimeoutMs, timeoutMs)));
  const statuses = await Promise.all(told.map((one) => one.catch(() => undefined)));
  return statuses.includes(undefined)
    ? undefined
    : statuses.map((status) => status?.indexes?.find((index) => index.id === id));
}

/** The duplicates that prevent an index from being unique. */
export type EqualValues = {
  /** The number of values that several keys share. `named` lists the keys of the first few such values. */
  readonly count: number;
  readonly named: readonly (readonly string[])[];
  /**
   * The first few keys whose lists have more elements than the index holds per key, so that some elements cannot be
   * checked for duplicates. Absent if there are none.
   */
  readonly longLists?: readonly string[];
};

export const isAllUnique = ({ count, longLists }: EqualValues): boolean => count === 0 && longLists === undefined;

export function equalValuesWords({ count, named, longLists }: EqualValues): string {
  const groups = named.map((keys) => keys.join(', ')).join('; ');
  const more = count > named.length ? `; and ${count - named.length} more` : '';
  const values = count === 1 ? '1 value is shared by several keys' : `${count} values are shared by several keys`;
  const ofLists = `these keys have more than ${maxElements} distinct elements, too many to check for duplicates`;
  return [
    ...(count === 0 ? [] : [`${values}: ${groups}${more}`]),
    ...(longLists === undefined ? [] : [`${ofLists}: ${longLists.join(', ')}`]),
  ].join('; ');
}

export async function findEqual(
  client: IndexClient,
  { name, index }: Omit<UniqueIndexCommand, 'on'>,
  { maxNamed = defaultMaxNamed, onLooked }: { readonly maxNamed?: number; readonly onLooked?: () => void },
): Promise<EqualValues> {
  const named: string[][] = [];
  const lists = new LongLists();
  let count = 0;
  let last: { readonly entry: Buffer; readonly key: Buffer } | undefined;
  let group: string[] | undefined;
  const options = { consistency: 'linearizable', keysOnly: true, everyPlace: true } as const;
  for await (const { key, place = key } of client.find(name, { [index]: {} }, options)) {
    onLooked?.();
    lists.notePlace(key);
    const entry = place.subarray(0, place.length - keyOfPlace(place).length);
    const isEqual = last?.entry.equals(entry) === true && isCompared(entry);
    if (!isEqual) group = undefined;
    else if (group !== undefined) {
      if (group.length < maxNamed) group.push(key.toString());
    } else {
      count++;
      group = [(last?.key ?? key).toString(), key.toString()];
      if (named.length < maxNamed) named.push(group);
    }
    last = { entry, key };
  }
  const longLists = await lists.find(client, name, index, maxNamed);
  return { count, named, ...(longLists.length > 0 && { longLists }) };
}

/**
 * Returns the bucket with the index, or undefined if the signal was aborted. Rejects with NOT_UNIQUE, naming the keys,
 * if there are duplicates. The index then remains as a non-unique one.
 */
export async function createUniqueIndex(
  client: IndexClient,
  order: UniqueIndexCommand,
  options: UniqueIndexOptions,
): Promise<AcceptedCommand | undefined> {
  const { name, index } = order;
  const created = await runBucketCommand(client, { op: 'createIndex', ...order, unique: true }, options.timeoutMs);
  const { id, unique } = (created.bucket.indexes ?? []).find((each) => each.name === index) as BucketIndex;
  if (unique === 'kept') return created;
  try {
    return await makeUnique(client, order, id, options);
  } catch (error) {
    // A NOT_UNIQUE error already says that the index exists and is not unique.
    if (isRingraftError(error, 'NOT_UNIQUE')) throw error;
    throw afterEffect(error, `index ${index} of bucket ${name} was created, but is not unique yet`);
  }
}

async function makeUnique(
  client: IndexClient,
  order: UniqueIndexCommand,
  id: number,
  { timeoutMs, everyMs, onProgress = () => {}, ...waiter }: UniqueIndexOptions,
): Promise<AcceptedCommand | undefined> {
  const { name, index } = order;
  const until = (doing: string, partOf: (held: IndexState) => number): Promise<boolean> =>
    waitUntil(waiter, {
      unmet: () => `still ${doing}`,
      timeoutMs: undefined,
      ...(everyMs !== undefined && { everyMs }),
      look: async () => {
        const held = await fetchIndexStates(client, await fetchMap(client, timeoutMs), id, timeoutMs);
        const part = held === undefined || held.length === 0 ? 0 : lowest(held.map(partOf), 1);
        onProgress(part, held === undefined ? 'waiting for a node that does not respond' : doing);
        return part === 1;
      },
      onSilence: (reason) => onProgress(0, reason),
    });
  if (!(await until('building', (held) => held?.part ?? 0))) return undefined;
  await runBucketCommand(client, { op: 'setUnique', name, index, unique: 'checking' }, timeoutMs);
  if (!(await until('updating all shards', (held) => (held?.isUnique === true ? 1 : 0)))) return undefined;
  let looked = 0;
  const equal = await findEqual(client, order, {
    onLooked: () => {
      if (++looked % 10_000 === 0) onProgress(1, `${looked} values compared`);
    },
  });
  if (isAllUnique(equal)) return runBucketCommand(client, { op: 'setUnique', name, index, unique: 'kept' }, timeoutMs);
  await runBucketCommand(client, { op: 'setUnique', name, index, unique: 'none' }, timeoutMs);
  const message = `index ${index} of bucket ${name} exists, but cannot be made unique: ${equalValuesWords(equal)}. Change or delete these keys, then create the index again.`;
  const { named, longLists } = equal;
  throw new RingraftError('NOT_UNIQUE', message, { fields: { index, keys: named, ...(longLists && { longLists }) } });
}
