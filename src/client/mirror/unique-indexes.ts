/**
 * Enforces the unique indexes of a mirror that is being promoted. While it follows, the source is responsible for
 * uniqueness. Unlike `kvctl bucket index --unique`, these steps do not wait for nodes that are down, because a
 * promotion is needed during failures.
 */
import { type NodeId, RingraftError } from '../../base/index.js';
import type { BucketIndex, MapBucket, NodeStatus } from '../../protocol/wire/index.js';
import {
  type EqualValues,
  fetchBucket,
  fetchMap,
  findEqual,
  isAllUnique,
  runBucketCommand,
  waitUntil,
} from '../admin/index.js';
import type { MirrorCommandParts } from './creation.js';

export type Duplicates = EqualValues & { readonly index: string };

type IndexState = NonNullable<NodeStatus['indexes']>[number];

/** The maximum number of duplicate values to list, and of keys for each. */
const maxNamed = 100;
const maxStatusMs = 2000;

/**
 * Waits until a majority of each shard's replicas respond, and the index is in the wanted state on every node that
 * responds.
 */
async function untilIndex(
  parts: MirrorCommandParts,
  { id, name }: BucketIndex,
  isWanted: (state: IndexState) => boolean,
): Promise<void> {
  const { client, timeoutMs } = parts;
  const look = async (): Promise<boolean> => {
    const { shards, buckets } = await fetchMap(client, timeoutMs);
    if (!buckets.some(({ indexes }) => indexes?.some((index) => index.id === id))) {
      throw new RingraftError(
        'CONFLICT',
        `index ${name} was dropped during the promotion; run kvctl mirror promote again`,
      );
    }
    const nodes = [...new Set(shards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)))];
    const ask = (node: NodeId) => client.nodeStatus(node, Math.min(maxStatusMs, timeoutMs)).catch(() => undefined);
    const statuses = (await Promise.all(nodes.map(ask))).flatMap((status) => status ?? []);
    const answering = new Set(statuses.map(({ nodeId }) => nodeId));
    return (
      statuses.every(({ indexes }) => indexes?.some((state) => state.id === id && isWanted(state))) &&
      shards.every(
        ({ replicas }) => 2 * replicas.filter(({ nodeId }) => answering.has(nodeId)).length > replicas.length,
      )
    );
  };
  const waiting = { unmet: () => '', timeoutMs: undefined, happened: 'no', onSilence: () => {}, look } as const;
  if (!(await waitUntil(parts, waiting)))
    throw new RingraftError('CLOSED', `interrupted while waiting for index ${name}`);
}

/** Waits until the indexes that are unique, or requested to be, are built, and returns them. */
export async function builtUniqueIndexes(
  parts: MirrorCommandParts,
  { name }: MapBucket,
): Promise<readonly BucketIndex[]> {
  const { client, timeoutMs } = parts;
  const { bucket } = await fetchBucket(client, (await fetchMap(client, timeoutMs)).cluster, name, timeoutMs);
  const indexes = (bucket.indexes ?? []).filter(({ unique }) => unique !== undefined);
  for (const index of indexes) await untilIndex(parts, index, ({ part }) => part === 1);
  return indexes;
}

export async function findDuplicates(
  { client }: MirrorCommandParts,
  { name }: MapBucket,
  { name: index }: BucketIndex,
): Promise<Duplicates | undefined> {
  const equal = await findEqual(client, { name, index }, { maxNamed });
  return isAllUnique(equal) ? undefined : { index, ...equal };
}

/**
 * Requires that the mirror has ended and accepts no writes yet. Afterwards no write can create a duplicate. An index
 * with existing duplicates stays in the state `checking`, which refuses new duplicates without claiming that there are
 * none.
 */
export async function enforceUnique(
  parts: MirrorCommandParts,
  bucket: MapBucket,
  index: BucketIndex,
): Promise<Duplicates | undefined> {
  const { client, timeoutMs } = parts;
  const names = { name: bucket.name, index: index.name };
  const set = (unique: 'checking' | 'kept' | 'none') =>
    runBucketCommand(client, { op: 'setUnique', ...names, unique }, timeoutMs);
  const duplicates = await findDuplicates(parts, bucket, index);
  const { indexes = [] } = (await set('checking')).bucket;
  if (duplicates !== undefined && indexes.some(({ id, unique }) => id === index.id && unique === 'kept')) {
    // A manager of release 0.2 cannot change an index's uniqueness from `kept` (verified) directly back to `checking`.
    await set('none');
    await runBucketCommand(client, { op: 'createIndex', ...names, on: index.on, unique: true }, timeoutMs);
    await set('checking');
  }
  await untilIndex(parts, index, ({ isUnique }) => isUnique === true);
  if (duplicates === undefined) await set('kept');
  return duplicates;
}
