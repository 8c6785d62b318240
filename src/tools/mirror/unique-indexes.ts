/** Enforces the unique indexes of a mirror that is being promoted. While it follows, the source is responsible for uniqueness. */
import { isRingraftError, RingraftError } from '../../base/index.js';
import { type BucketIndex, findIndexById, type MapBucket } from '../../protocol/wire/index.js';
import {
  type DuplicateIndexValues,
  enforceUniqueIndex,
  fetchBucket,
  fetchIndexReadiness,
  fetchMap,
  findDuplicateValues,
  isAllUnique,
  waitUntil,
} from '../../router/admin-tasks/index.js';
import type { MirrorCommandDeps } from './creation.js';

export type IndexDuplicates = DuplicateIndexValues & { readonly index: string };

const droppedError = ({ name }: BucketIndex): RingraftError =>
  new RingraftError('CONFLICT', `index ${name} was dropped during the promotion; run kvctl mirror promote again`);

const interruptedError = ({ name }: BucketIndex): RingraftError =>
  new RingraftError('CLOSED', `interrupted while waiting for index ${name}`);

async function waitUntilBuilt(deps: MirrorCommandDeps, index: BucketIndex): Promise<void> {
  const { client, timeoutMs } = deps;
  const poll = async (): Promise<boolean> => {
    const readiness = await fetchIndexReadiness(client, () => fetchMap(client, timeoutMs), index.id);
    if (findIndexById(readiness.map.buckets, index.id) === undefined) throw droppedError(index);
    return readiness.shardWithoutLeader === undefined && readiness.builtFraction === 1;
  };
  const spec = { describeUnmet: () => '', timeoutMs: undefined, happened: 'no', onTransientError() {}, poll } as const;
  if (!(await waitUntil(deps, spec))) throw interruptedError(index);
}

/** Waits until the indexes that are unique, or requested to be, are built, and returns them. */
export async function waitForUniqueIndexes(
  deps: MirrorCommandDeps,
  { name }: MapBucket,
): Promise<readonly BucketIndex[]> {
  const { client, timeoutMs } = deps;
  const { bucket } = await fetchBucket(client, (await fetchMap(client, timeoutMs)).cluster, name, timeoutMs);
  const indexes = (bucket.indexes ?? []).filter(({ unique }) => unique !== undefined);
  for (const index of indexes) await waitUntilBuilt(deps, index);
  return indexes;
}

export async function findDuplicates(
  { client }: MirrorCommandDeps,
  { name }: MapBucket,
  { name: index }: BucketIndex,
): Promise<IndexDuplicates | undefined> {
  const equalValues = await findDuplicateValues(client, { name, index });
  return isAllUnique(equalValues) ? undefined : { index, ...equalValues };
}

/** Requires that the mirror has ended and accepts no writes yet. Afterwards no write can create a duplicate. */
export async function enforceUnique(
  { client, clock, signal, timeoutMs }: MirrorCommandDeps,
  { name }: MapBucket,
  index: BucketIndex,
): Promise<IndexDuplicates | undefined> {
  // The declaration would create a dropped index again.
  if (findIndexById((await fetchMap(client, timeoutMs)).buckets, index.id) === undefined) throw droppedError(index);
  const command = { name, index: index.name, on: index.on };
  const verdict = await enforceUniqueIndex(client, command, { clock, signal, timeoutMs }).catch((error: unknown) => {
    throw isRingraftError(error, 'NOT_FOUND') ? droppedError(index) : error;
  });
  if (verdict === undefined) throw interruptedError(index);
  return verdict.duplicates && { index: index.name, ...verdict.duplicates };
}
