/** Queries of an index of users, over the shards that somebody asks for. */
import type { IndexChanges } from '../indexes/index-changes.js';
import { type FindQuery, find } from '../values/find.js';
import { type EntryQuery, findEntries } from '../values/find-entries.js';
import type { ScanCallback, ScanParts } from '../values/scan.js';
import type { ShardState } from './shard-state.js';

/** On its way into the engine, and behind it what has gathered since. */
function* changesOf({ writing, pending }: ShardState): Generator<IndexChanges> {
  for (const { indexed } of writing) if (indexed !== undefined) yield indexed;
  if (pending?.indexed !== undefined) yield pending.indexed;
}

export type ShardQuery = Omit<FindQuery, 'isChanged'> & Partial<Pick<EntryQuery, 'entries'>>;

export function findInShards(
  parts: ScanParts,
  shards: readonly ShardState[],
  query: ShardQuery,
  callback: ScanCallback,
): void {
  const revision = (): number => shards.reduce((sum, shard) => sum + shard.revision, 0);
  const began = revision();
  const changes = shards.flatMap((shard) => [...changesOf(shard)]);
  const { entries = [] } = query;
  if (entries.length > 0) findEntries(parts, changes, { ...query, entries }, callback);
  else find(parts, changes, { ...query, isChanged: () => revision() !== began }, callback);
}
