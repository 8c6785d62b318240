/**
 * A scan over many shards: it reads pages from as few nodes as cover all shards and merges them by key. A node has one
 * ordered index over all its replicas. If each node were asked only for the shards it leads, each would walk all keys
 * of the range to return its share.
 */
import { prefixEnd, userKeyOf } from '../../base/index.js';
import type { ScanBounds } from '../../protocol/calls/index.js';
import { ConsistencyLevel, lockPrefixOf, type ScanPair } from '../../protocol/wire/index.js';
import type { NodeShards } from '../cluster-map/routing-table.js';
import { type ScanContext, type ScanPart, ScanSource, type SourceItem } from './scan-source.js';

export const maxPageItems = 5000;

function isHiddenLockKey({ key, lease }: ScanPair, { gte, lt }: ScanBounds): boolean {
  const prefix = lease == null ? undefined : lockPrefixOf(userKeyOf(key));
  if (prefix === undefined) return false;
  const storedPrefix = key.subarray(0, key.length - userKeyOf(key).length + prefix.length);
  return lt === undefined || gte.compare(storedPrefix) < 0 || lt.compare(prefixEnd(storedPrefix) as Buffer) > 0;
}

/**
 * Yields at most `limit` items in the byte order of keys. Each page is linearizable by itself, and a key written during the
 * scan may or may not appear, unless the context has a snapshot.
 */
export async function* mergedScan<T>(
  context: ScanContext,
  bounds: ScanBounds,
  limit: number,
  convert: (pair: ScanPair) => T,
): AsyncGenerator<T> {
  const sources: ScanSource[] = [];
  const addSource = (part: ScanPart): void => {
    sources.push(new ScanSource(context, part, (parts) => parts.forEach(addSource)));
  };
  const { routes: routingTable, shards, level } = context;
  // If one shard holds the whole range, read from its leader, which saves a follower's ReadIndex round trip.
  const readsFromLeader = shards.length < routingTable.shards.length && level !== ConsistencyLevel.One;
  const snapshotNodes = context.snapshot?.nodes;
  if (snapshotNodes !== undefined)
    for (const node of snapshotNodes) addSource({ routes: [], bounds, replica: routingTable.link(node) });
  else if (readsFromLeader || context.node !== undefined) addSource({ routes: shards, bounds });
  else for (const { link, routes } of coveringNodes(context)) addSource({ routes, bounds, replica: link });
  let isReady = false;
  let filledCount = 0;
  let hiddenCount = 0;
  try {
    for (let yieldedCount = 0; yieldedCount < limit;) {
      // Sources are added only during a fill or by a prefetch, and a new source is not filled yet.
      if (!isReady || sources.length > filledCount) {
        await fillAll(sources);
        filledCount = sources.length;
      }
      const source = sourceWithNextKey(sources, context.reverse);
      const item = source?.peek();
      if (source === undefined || item === undefined) return;
      source.shift();
      if (limit - yieldedCount > context.pageItems) source.prefetch();
      isReady = source.peek() !== undefined;
      if (item.isPositionMarker === true) context.onProgress?.(item.key);
      else if (context.hidesLockKeys === true && isHiddenLockKey(item, bounds)) {
        context.pageItems = Math.min(context.pageItems + 1, maxPageItems);
        if (++hiddenCount % maxPageItems === 0) context.onProgress?.(item.key);
      } else {
        yieldedCount++;
        yield convert(item);
      }
    }
  } finally {
    context.progress.end();
  }
}

/**
 * A source has one page in flight, and its node reads the keys and then the values of that page. A bulk scan therefore
 * gets two sources even if one node has all shards. More would each walk the whole index for ever fewer keys.
 */
function coveringNodes({ routes: routingTable, shards, clock, isBulk }: ScanContext): readonly NodeShards[] {
  const nodes = routingTable.cover(shards, clock.nowMs());
  if (isBulk !== true || nodes.length > 1) return nodes;
  // Ties rotate between calls, so the halves go to different nodes if there are several.
  return [0, 1].flatMap((parity) =>
    routingTable.cover(
      shards.filter((_, index) => index % 2 === parity),
      clock.nowMs(),
    ),
  );
}

/** Fetches until every source has its next item, and removes the sources that are done. */
async function fillAll(sources: ScanSource[]): Promise<void> {
  for (;;) {
    const emptySources = sources.filter((source) => source.peek() === undefined && !source.isDone);
    if (emptySources.length === 0) break;
    for (const source of emptySources) source.startFetch();
    for (const source of emptySources) await source.waitForItems();
  }
  for (let index = sources.length - 1; index >= 0; index--) if (sources[index]?.isDone) sources.splice(index, 1);
}

function sourceWithNextKey(sources: readonly ScanSource[], reverse: boolean): ScanSource | undefined {
  let bestSource: ScanSource | undefined;
  let bestItem: SourceItem | undefined;
  for (const source of sources) {
    const item = source.peek();
    if (item === undefined) continue;
    const order = bestItem === undefined ? -1 : Buffer.compare(item.key, bestItem.key) * (reverse ? -1 : 1);
    // One node's position marker may equal the key of another node's item. The item must come first.
    if (order < 0 || (order === 0 && bestItem?.isPositionMarker === true)) {
      bestSource = source;
      bestItem = item;
    }
  }
  return bestSource;
}
