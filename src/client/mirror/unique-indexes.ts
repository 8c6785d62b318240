/**
 * Enforces the unique indexes of a mirror that is being promoted. While it follows, the source is responsible for
 * uniqueness. Unlike `kvctl bucket index --unique`, these steps do not wait for nodes that are down, because a
 * promotion is needed during failures.
 */
import { type NodeId, RingraftError } from '../../base/index.js';
import type { BucketIndex, MapBucket, NodeStatus } from '../../protocol/wire/index.js';
import {
  type DuplicateIndexValues,
  fetchBucket,
  fetchMap,
  findDuplicateValues,
  isAllUnique,
  runBucketCommand,
  waitUntil,
} from '../admin/index.js';
import type { MirrorCommandDeps } from './creation.js';

export type IndexDuplicates = DuplicateIndexValues & { readonly index: string };

type IndexState = NonNullable<NodeStatus['indexes']>[number];

/** The maximum number of duplicate values to list, and of keys for each. */
const maxListedDuplicates = 100;
const statusTimeoutMs = 2000;

/**
 * Waits until a majority of each shard's replicas respond, and the index is in the wanted state on every node that
 * responds.
 */
async function waitForIndexState(
  deps: MirrorCommandDeps,
  { id, name }: BucketIndex,
  isDesiredState: (state: IndexState) => boolean,
): Promise<void> {
  const { client, timeoutMs } = deps;
  const isStateReached = async (): Promise<boolean> => {
    const { shards, buckets } = await fetchMap(client, timeoutMs);
    if (!buckets.some(({ indexes }) => indexes?.some((index) => index.id === id))) {
      throw new RingraftError(
        'CONFLICT',
        `index ${name} was dropped during the promotion; run kvctl mirror promote again`,
      );
    }
    const nodes = [...new Set(shards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)))];
    const fetchStatus = (node: NodeId) =>
      client.nodeStatus(node, Math.min(statusTimeoutMs, timeoutMs)).catch(() => undefined);
    const statuses = (await Promise.all(nodes.map(fetchStatus))).flatMap((status) => status ?? []);
    const respondingNodes = new Set(statuses.map(({ nodeId }) => nodeId));
    return (
      statuses.every(({ indexes }) => indexes?.some((state) => state.id === id && isDesiredState(state))) &&
      shards.every(
        ({ replicas }) => 2 * replicas.filter(({ nodeId }) => respondingNodes.has(nodeId)).length > replicas.length,
      )
    );
  };
  const waitOptions = {
    describeUnmet: () => '',
    timeoutMs: undefined,
    happened: 'no',
    onTransientError: () => {},
    poll: isStateReached,
  } as const;
  if (!(await waitUntil(deps, waitOptions)))
    throw new RingraftError('CLOSED', `interrupted while waiting for index ${name}`);
}

/** Waits until the indexes that are unique, or requested to be, are built, and returns them. */
export async function waitForUniqueIndexes(
  deps: MirrorCommandDeps,
  { name }: MapBucket,
): Promise<readonly BucketIndex[]> {
  const { client, timeoutMs } = deps;
  const { bucket } = await fetchBucket(client, (await fetchMap(client, timeoutMs)).cluster, name, timeoutMs);
  const indexes = (bucket.indexes ?? []).filter(({ unique }) => unique !== undefined);
  for (const index of indexes) await waitForIndexState(deps, index, ({ part }) => part === 1);
  return indexes;
}

export async function findDuplicates(
  { client }: MirrorCommandDeps,
  { name }: MapBucket,
  { name: index }: BucketIndex,
): Promise<IndexDuplicates | undefined> {
  const equalValues = await findDuplicateValues(client, { name, index }, { maxListed: maxListedDuplicates });
  return isAllUnique(equalValues) ? undefined : { index, ...equalValues };
}

/**
 * Requires that the mirror has ended and accepts no writes yet. Afterwards no write can create a duplicate. An index
 * with existing duplicates stays in the state `checking`, which refuses new duplicates without claiming that there are
 * none.
 */
export async function enforceUnique(
  deps: MirrorCommandDeps,
  bucket: MapBucket,
  index: BucketIndex,
): Promise<IndexDuplicates | undefined> {
  const { client, timeoutMs } = deps;
  const indexRef = { name: bucket.name, index: index.name };
  const setUniqueness = (unique: 'checking' | 'kept' | 'none') =>
    runBucketCommand(client, { op: 'setUnique', ...indexRef, unique }, timeoutMs);
  const duplicates = await findDuplicates(deps, bucket, index);
  const { indexes = [] } = (await setUniqueness('checking')).bucket;
  if (duplicates !== undefined && indexes.some(({ id, unique }) => id === index.id && unique === 'kept')) {
    // A manager of release 0.2 cannot change an index's uniqueness from `kept` (verified) directly back to `checking`.
    await setUniqueness('none');
    await runBucketCommand(client, { op: 'createIndex', ...indexRef, on: index.on, unique: true }, timeoutMs);
    await setUniqueness('checking');
  }
  await waitForIndexState(deps, index, ({ isUnique }) => isUnique === true);
  if (duplicates === undefined) await setUniqueness('kept');
  return duplicates;
}
