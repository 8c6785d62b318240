/** Treats a node's two stores, one for Raft shards and one for leaderless buckets, as a unit. */
import { type ClusterMap, featureLevelOf } from '../../protocol/wire/index.js';
import { desiredIndexesOf } from '../../storage/state-machine/index.js';
import { divideCacheBetweenStores } from '../leaderless/index.js';
import type { HostDeps } from './host-deps.js';

export function storeCounters({
  store,
  leaderlessStore,
}: Pick<HostDeps, 'store' | 'leaderlessStore'>): Readonly<Record<string, number>> {
  const { cacheHits, cacheMisses, cachedBytes, valueFiles } = store.statistics;
  const { compactionDebt } = store;
  const leaderlessStats = leaderlessStore?.statistics;
  return {
    cacheHits: cacheHits + (leaderlessStats?.cacheHits ?? 0),
    cacheMisses: cacheMisses + (leaderlessStats?.cacheMisses ?? 0),
    cachedBytes: cachedBytes + (leaderlessStats?.cachedBytes ?? 0),
    removalsDropped: store.removals.earlyDroppedRecordCount,
    expiryHintsPruned: store.expiryHints.prunedHintCount,
    entriesAppliedAlone: store.oldValueBudget.counters.entriesAppliedAlone,
    keyFences: store.keyFences,
    keyFencesEvicted: store.keyFencesEvicted,
    valueFileBytes: valueFiles?.bytes ?? 0,
    valueFileLiveBytes: valueFiles?.liveBytes ?? 0,
    valueFileWrittenBytes: valueFiles?.writtenBytes ?? 0,
    valueFileMovedBytes: valueFiles?.movedBytes ?? 0,
    compactionDebtBytes: compactionDebt?.bytes ?? 0,
    compactionBehind: compactionDebt?.isBehind === true ? 1 : 0,
  };
}

type NodeStores = Pick<HostDeps, 'store' | 'leaderlessStore' | 'memory'>;

/** Divides the value cache, as far as the memory limit allows it now, among the stores and their buckets. */
export function sizeCaches({ store, leaderlessStore, memory }: NodeStores, { buckets }: ClusterMap): void {
  divideCacheBetweenStores(store, leaderlessStore, buckets, memory?.cacheFraction);
}

/** Applies the map's buckets to the stores' memory shares, expiry hints and secondary indexes. */
export function applyBucketSettings(stores: NodeStores, map: ClusterMap): void {
  const { store } = stores;
  const { buckets, epoch } = map;
  sizeCaches(stores, map);
  store.expiryHints.setBucketTtls(buckets);
  store.indexes.setDesired(desiredIndexesOf(buckets), epoch, featureLevelOf(map));
}
