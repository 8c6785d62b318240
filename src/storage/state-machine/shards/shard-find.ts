/** Runs a secondary index query over a set of shards. */
import { ringHash } from '../../../protocol/ring/index.js';
import type { IndexChanges } from '../indexes/index-changes.js';
import { isOnArc } from '../records/keys.js';
import { type FindQuery, find } from '../values/find.js';
import { type EntryQuery, findEntries } from '../values/find-entries.js';
import type { ScanCallback, ScanDeps } from '../values/page-builder.js';
import type { ShardState } from './shard-state.js';

/** Yields the shard's unwritten index changes, oldest first: those being written, then the pending ones. */
function* unwrittenChangesOf({ inFlightWrites, pending }: ShardState): Generator<IndexChanges> {
  for (const { indexUpdates } of inFlightWrites) if (indexUpdates !== undefined) yield indexUpdates;
  if (pending?.indexUpdates !== undefined) yield pending.indexUpdates;
}

export type ShardQuery = Omit<FindQuery, 'isChanged' | 'isNewer'> & Partial<Pick<EntryQuery, 'entries'>>;

export function findInShards(
  deps: ScanDeps,
  shards: readonly ShardState[],
  query: ShardQuery,
  callback: ScanCallback,
): void {
  const startRevisions = shards.map(({ revision }) => revision);
  const isChanged = (): boolean => shards.some(({ revision }, i) => revision !== startRevisions[i]);
  const isNewer = (key: Buffer, revision: number): boolean => {
    const ringPosition = ringHash(key);
    return revision > (startRevisions[shards.findIndex(({ arc }) => isOnArc(ringPosition, arc))] ?? 0);
  };
  const changes = shards.flatMap((shard) => [...unwrittenChangesOf(shard)]);
  const { entries = [] } = query;
  if (entries.length > 0) findEntries(deps, changes, { ...query, entries }, callback);
  else find(deps, changes, { ...query, isChanged, isNewer }, callback);
}
