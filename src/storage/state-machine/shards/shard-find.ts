/** Runs a secondary index query over a set of shards. */
import { ringHash } from '../../../protocol/ring/index.js';
import type { IndexChanges } from '../indexes/index-changes.js';
import { isOnArc } from '../records/keys.js';
import { type FindQuery, find } from '../values/find.js';
import { type EntryQuery, findEntries } from '../values/find-entries.js';
import type { ScanCallback, ScanParts } from '../values/page.js';
import type { ShardState } from './shard-state.js';

/** Yields the shard's unwritten index changes, oldest first: those being written, then the pending ones. */
function* changesOf({ writing, pending }: ShardState): Generator<IndexChanges> {
  for (const { indexed } of writing) if (indexed !== undefined) yield indexed;
  if (pending?.indexed !== undefined) yield pending.indexed;
}

export type ShardQuery = Omit<FindQuery, 'isChanged' | 'isNewer'> & Partial<Pick<EntryQuery, 'entries'>>;

export function findInShards(
  parts: ScanParts,
  shards: readonly ShardState[],
  query: ShardQuery,
  callback: ScanCallback,
): void {
  const began = shards.map(({ revision }) => revision);
  const isChanged = (): boolean => shards.some(({ revision }, at) => revision !== began[at]);
  const isNewer = (key: Buffer, revision: number): boolean => {
    const ring = ringHash(key);
    return revision > (began[shards.findIndex(({ arc }) => isOnArc(ring, arc))] ?? 0);
  };
  const changes = shards.flatMap((shard) => [...changesOf(shard)]);
  const { entries = [] } = query;
  if (entries.length > 0) findEntries(parts, changes, { ...query, entries }, callback);
  else find(parts, changes, { ...query, isChanged, isNewer }, callback);
}
