/** Treats a node's two stores, one for Raft shards and one for leaderless buckets, as a unit. */
import type { ClusterMap } from '../../protocol/wire/index.js';
import { wantedIndexes } from '../../storage/state-machine/index.js';
import { shareMemory } from '../leaderless/index.js';
import type { HostParts } from './host-parts.js';

export function storeCounters({
  store,
  objects,
}: Pick<HostParts, 'store' | 'objects'>): Readonly<Record<string, number>> {
  const { cacheHits, cacheMisses, cachedBytes, valueFiles } = store.statistics;
  const other = objects?.statistics;
  return {
    cacheHits: cacheHits + (other?.cacheHits ?? 0),
    cacheMisses: cacheMisses + (other?.cacheMisses ?? 0),
    cachedBytes: cachedBytes + (other?.cachedBytes ?? 0),
    removalsDropped: store.removals.droppedRecords,
    expiryHintsPruned: store.hints.prunedHints,
    entriesAppliedAlone: store.oldValues.counters.entriesAppliedAlone,
    keyFences: store.calls.keyFences,
    keyFencesEvicted: store.calls.counters.keyFencesEvicted,
    valueFileBytes: valueFiles?.bytes ?? 0,
    valueFileLiveBytes: valueFiles?.liveBytes ?? 0,
    valueFileWrittenBytes: valueFiles?.writtenBytes ?? 0,
    valueFileMovedBytes: valueFiles?.movedBytes ?? 0,
  };
}

type Stores = Pick<HostParts, 'store' | 'objects' | 'memory'>;

/** Divides the value cache, as far as the memory limit allows it now, among the stores and their buckets. */
export function sizeCaches({ store, objects, memory }: Stores, { buckets }: ClusterMap): void {
  shareMemory(store, objects, buckets, memory?.cachePart);
}

/** Applies the map's buckets to the stores' memory shares, expiry hints and secondary indexes. */
export function useBuckets(stores: Stores, map: ClusterMap): void {
  const { store } = stores;
  const { buckets, epoch } = map;
  sizeCaches(stores, map);
  store.hints.useBuckets(buckets);
  store.indexes.use(wantedIndexes(buckets), epoch);
}
