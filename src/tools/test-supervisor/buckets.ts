/**
 * Replaces all buckets of a test cluster by empty ones. Keys, versions, leases, locks, index entries and request ids all belong to the id of
 * a bucket, which is never reused, so none of them is left. A client that still knows the old id is refused and looks the name up again.
 */
import { isDeepStrictEqual } from 'node:util';
import { isRingraftError, RingraftError, systemClock } from '../../base/index.js';
import type { StoreAdministration } from '../../client/sdk/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import {
  createUniqueIndex,
  fetchBuckets,
  type IndexClient,
  runAdminCommand,
  runBucketCommand,
} from '../../router/admin-tasks/index.js';
import type { PlannedBucket } from './messages.js';
import { timeoutMs } from './wait-for.js';

/** Waits for all, so that no command is still in flight after a failure. */
async function awaitAll(commands: readonly Promise<unknown>[]): Promise<void> {
  for (const settled of await Promise.allSettled(commands)) if (settled.status === 'rejected') throw settled.reason;
}

/** Adds the bucket's name to the error of one of its commands. */
const withBucketName = (name: string, command: Promise<unknown>): Promise<unknown> =>
  command.catch((error: unknown) => {
    if (!isRingraftError(error)) throw error;
    throw new RingraftError(error.code, `bucket ${name}: ${error.message}`, { happened: error.happened, cause: error });
  });

/** What a bucket keeps when it is renewed. */
function settingsOf(bucket: MapBucket): object {
  const { id: _id, ringTag: _tag, createdAtMs: _at, indexes: _indexes, merging, ...settings } = bucket;
  return { ...settings, merging: { ...merging, since: undefined } };
}

export class PlannedBuckets {
  /** The settings of the planned buckets as the manager completed them. Undefined until they are first created. */
  private settings: readonly object[] | undefined;

  constructor(
    private readonly client: ClusterClient & IndexClient,
    private readonly admin: StoreAdministration,
    private readonly plannedBuckets: readonly PlannedBucket[],
  ) {}

  async fetchExisting(): Promise<readonly MapBucket[]> {
    return (await fetchBuckets(this.client, timeoutMs)).buckets;
  }

  /** Resolves once the cluster map has the new buckets and indexes. Some nodes have them only a moment later. */
  async replaceWithEmpty(buckets: readonly MapBucket[]): Promise<void> {
    const { client, plannedBuckets } = this;
    const isUnchanged = isDeepStrictEqual(buckets.map(settingsOf), this.settings);
    // Every change of the map is a durable write on every node, so one change for all buckets is much faster than two for each.
    if (isUnchanged) await runAdminCommand(client, { op: 'renewBuckets', ids: buckets.map(({ id }) => id) }, timeoutMs);
    else await this.removeAndCreate(buckets);
    await awaitAll(
      plannedBuckets.flatMap(({ name, indexes }) =>
        indexes.map((plannedIndex) => withBucketName(name, this.createIndex(name, plannedIndex))),
      ),
    );
  }

  private async removeAndCreate(existingBuckets: readonly MapBucket[]): Promise<void> {
    await awaitAll(existingBuckets.map(({ name }) => this.admin.removeBucket(name)));
    await awaitAll(
      this.plannedBuckets.map(({ name, settings }) => withBucketName(name, this.admin.createBucket(name, settings))),
    );
    this.settings ??= (await this.fetchExisting()).map(settingsOf);
  }

  private createIndex(name: string, { name: index, on, unique }: PlannedBucket['indexes'][number]): Promise<unknown> {
    if (!unique) return runBucketCommand(this.client, { op: 'createIndex', name, index, on }, timeoutMs);
    const options = { clock: systemClock, signal: new AbortController().signal, timeoutMs, pollIntervalMs: 10 };
    return createUniqueIndex(this.client, { name, index, on }, options);
  }
}
