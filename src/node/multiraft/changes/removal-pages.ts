/** Reads one page of the keys that a shard has removed, for a watcher whose changes are no longer in memory. */
import { fileErrorAdvice, type Runtime } from '../../../base/index.js';
import type { ChangeFeedResponse, RemovalsQuery } from '../../../protocol/wire/index.js';
import type { Removal, StateMachine } from '../../../storage/state-machine/index.js';
import { shardChangeOf, takeChangesThatFit } from './change-pages.js';
import { type LedShards, notLedResponse } from './led-shards.js';

const maxRemovalsPerPage = 1000;

export type RemovalPagesDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly store: StateMachine;
  readonly ledShards: LedShards;
};

/** Never rejects. */
export async function readRemovalPage(
  { store, clock, logger, ledShards }: RemovalPagesDeps,
  { type, shardId, since, bucketId, shardCount, maxBytes }: RemovalsQuery,
  capacityBytes: number,
): Promise<ChangeFeedResponse> {
  if (ledShards.groupOf(shardId) === undefined) return notLedResponse([shardId]);
  const newestRevision = store.revisionOf(shardId);
  const knownRevision = since - 1;
  try {
    const removals =
      type === 'expired'
        ? await store.expiredSince(shardId, bucketId, knownRevision, clock.wallMs())
        : await store.removalsSince(shardId, knownRevision, maxRemovalsPerPage);
    if (!ledShards.hasRange(shardId, shardCount)) return notLedResponse([shardId]);
    const lastRevision = removals?.at(-1)?.revision ?? newestRevision;
    const coveredRevision =
      (removals?.length ?? 0) < maxRemovalsPerPage ? Math.max(newestRevision, lastRevision) : lastRevision;
    // Revision 0 ends a listing of all records. A shard that has never had one would refuse any later position.
    const revision = knownRevision < 0 && removals?.length === 0 ? 0 : coveredRevision;
    const convert = (removal: Removal) =>
      removal.bucketId === bucketId && ledShards.ownsKey(shardId, removal.key)
        ? shardChangeOf({ ...removal, expiresAtMs: 0 }, undefined)
        : undefined;
    const header = { shard: shardId, revision, isForgotten: removals === undefined };
    const bytesLeft = Math.min(capacityBytes, maxBytes || capacityBytes);
    return { shards: [takeChangesThatFit(header, removals ?? [], convert, bytesLeft)], notLed: [], leaders: [] };
  } catch (error) {
    // If the state is unreadable here, another replica will lead soon.
    logger.warn(
      { shardId, error: String(error) },
      `could not read the deleted keys for a watch, which will retry: ${fileErrorAdvice(error, 'check the disk if this recurs')}`,
    );
    return notLedResponse([shardId]);
  }
}
