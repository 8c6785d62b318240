/** Has a value of an index be that of one key: once the index is there, and no two keys have the same. */
import { afterEffect, isRingraftError, lowest, RingraftError } from '../../base/index.js';
import { isCompared, keyOfPlace, maxElements } from '../../protocol/indexes/index.js';
import type { BucketIndex, ClusterMap, MapBucket, NodeStatus } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../direct/index.js';
import { orderBucket } from './buckets.js';
import { LongLists } from './long-lists.js';
import { askMap } from './questions.js';
import { type Waiter, waitUntil } from './waiting.js';

export type UniqueIndexOrder = { readonly name: string; readonly index: string; readonly on: string };

export type UniqueIndexOptions = Waiter & {
  readonly timeoutMs: number;
  /** From 0 to 1, and of what. */
  readonly onProgress?: (part: number, doing: string) => void;
};

/** Equal values that are named. */
const usualNamed = 10;
/** Longer than any node that is well takes. */
const maxAnswerMs = 2000;

type Ordered = { readonly bucket: MapBucket; readonly epoch: number };

type Held = NonNullable<NodeStatus['indexes']>[number] | undefined;

/** What the nodes that hold replicas say of the index; undefined: one of them does not answer. */
async function askHolders(
  client: RingraftClient,
  { shards }: ClusterMap,
  id: number,
  timeoutMs: number,
): Promise<readonly Held[] | undefined> {
  const homes = new Set(shards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)));
  const told = Array.from(homes, (node) => client.nodeStatus(node, Math.min(maxAnswerMs, timeoutMs)));
  const statuses = await Promise.all(told.map((one) => one.catch(() => undefined)));
  return statuses.includes(undefined)
    ? undefined
    : statuses.map((status) => status?.indexes?.find((index) => index.id === id));
}

/** What keeps an index from being unique. */
export type EqualValues = {
  /** How many values several keys have, and the first groups of such keys. */
  readonly count: number;
  readonly named: readonly (readonly string[])[];
  /** The first keys that have more elements than the index holds, so that not all can be compared. Absent: none. */
  readonly longLists?: readonly string[];
};

export const isAllUnique = ({ count, longLists }: EqualValues): boolean => count === 0 && longLists === undefined;

export function equalValuesWords({ count, named, longLists }: EqualValues): string {
  const groups = named.map((keys) => keys.join(', ')).join('; ');
  const more = count > named.length ? `; and ${count - named.length} more` : '';
  const values = count === 1 ? 'one value is that of several keys' : `${count} values are those of several keys`;
  const ofLists = `keys have more than ${maxElements} different elements, which cannot all be compared`;
  return [
    ...(count === 0 ? [] : [`${values}: ${groups}${more}`]),
    ...(longLists === undefined ? [] : [`${ofLists}: ${longLists.join(', ')}`]),
  ].join('; ');
}

export async function findEqual(
  client: RingraftClient,
  { name, index }: Omit<UniqueIndexOrder, 'on'>,
  { maxNamed = usualNamed, onLooked }: { readonly maxNamed?: number; readonly onLooked?: () => void },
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

/** The bucket with the index; undefined when the waiting was ended. NOT_UNIQUE names keys with equal values: then the index is a plain one. */
export async function createUniqueIndex(
  client: RingraftClient,
  order: UniqueIndexOrder,
  options: UniqueIndexOptions,
): Promise<Ordered | undefined> {
  const { name, index } = order;
  const created = await orderBucket(client, { op: 'createIndex', ...order, unique: true }, options.timeoutMs);
  const { id, unique } = (created.bucket.indexes ?? []).find((each) => each.name === index) as BucketIndex;
  if (unique === 'kept') return created;
  try {
    return await makeUnique(client, order, id, options);
  } catch (error) {
    // That one says itself what is left.
    if (isRingraftError(error, 'NOT_UNIQUE')) throw error;
    throw afterEffect(error, `index ${index} of bucket ${name} was created, and is not unique yet`);
  }
}

async function makeUnique(
  client: RingraftClient,
  order: UniqueIndexOrder,
  id: number,
  { timeoutMs, onProgress = () => {}, ...waiter }: UniqueIndexOptions,
): Promise<Ordered | undefined> {
  const { name, index } = order;
  const until = (doing: string, partOf: (held: Held) => number): Promise<boolean> =>
    waitUntil(waiter, {
      unmet: () => `${doing} goes on`,
      timeoutMs: undefined,
      look: async () => {
        const held = await askHolders(client, await askMap(client, timeoutMs), id, timeoutMs);
        const part = held === undefined || held.length === 0 ? 0 : lowest(held.map(partOf), 1);
        onProgress(part, held === undefined ? 'waits for a node that does not answer' : doing);
        return part === 1;
      },
      onSilence: (reason) => onProgress(0, reason),
    });
  if (!(await until('building', (held) => held?.part ?? 0))) return undefined;
  await orderBucket(client, { op: 'setUnique', name, index, unique: 'checking' }, timeoutMs);
  if (!(await until('telling all shards', (held) => (held?.isUnique === true ? 1 : 0)))) return undefined;
  let looked = 0;
  const equal = await findEqual(client, order, {
    onLooked: () => {
      if (++looked % 10_000 === 0) onProgress(1, `${looked} values compared`);
    },
  });
  if (isAllUnique(equal)) return orderBucket(client, { op: 'setUnique', name, index, unique: 'kept' }, timeoutMs);
  await orderBucket(client, { op: 'setUnique', name, index, unique: 'none' }, timeoutMs);
  const message = `index ${index} of bucket ${name} is there, and is not unique: ${equalValuesWords(equal)}`;
  const { named, longLists } = equal;
  throw new RingraftError('NOT_UNIQUE', message, { fields: { index, keys: named, ...(longLists && { longLists }) } });
}
