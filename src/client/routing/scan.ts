/**
 * A scan over many shards: it reads pages from as few nodes as cover all shards and merges them by key. A node has one
 * ordered index over all its replicas. If each node were asked only for the shards it leads, each would walk all keys
 * of the range to return its share.
 */
import { ConsistencyLevel, type ScanPair } from '../../protocol/wire/index.js';
import type { ScanBounds } from '../core/index.js';
import type { NodeShards } from './routing-table.js';
import { type ScanContext, type ScanPart, ScanSource, type SourceItem } from './scan-source.js';

/**
 * Yields at most `limit` items in the byte order of keys. Each page is linearizable by itself, and a key written during the
 * scan may or may not appear, unless the context has a snapshot.
 */
export async function* mergedScan<T>(
  context: ScanContext,
  bounds: ScanBounds,
  limit: number,
  show: (pair: ScanPair) => T,
): AsyncGenerator<T> {
  const sources: ScanSource[] = [];
  const add = (part: ScanPart): void => {
    sources.push(new ScanSource(context, part, (parts) => parts.forEach(add)));
  };
  const { routes: table, shards, level } = context;
  // If one shard holds the whole range, read from its leader, which saves a follower's ReadIndex round trip.
  const isForLeader = shards.length < table.shards.length && level !== ConsistencyLevel.One;
  const holders = context.snapshot?.nodes;
  if (holders !== undefined) for (const node of holders) add({ routes: [], bounds, replica: table.link(node) });
  else if (isForLeader || context.node !== undefined) add({ routes: shards, bounds });
  else for (const { link, routes } of coverOf(context)) add({ routes, bounds, replica: link });
  let isReady = false;
  let filled = 0;
  try {
    for (let given = 0; given < limit; ) {
      // Sources are added only during a fill or by a prefetch, and a new source is not filled yet.
      if (!isReady || sources.length > filled) {
        await fillAll(sources);
        filled = sources.length;
      }
      const source = firstSource(sources, context.reverse);
      const item = source?.peek();
      if (source === undefined || item === undefined) return;
      source.shift();
      if (limit - given > context.pageItems) source.prefetch();
      isReady = source.peek() !== undefined;
      if (item.isMark === true) context.onPassed?.(item.key);
      else {
        given++;
        yield show(item);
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
function coverOf({ routes: table, shards, clock, isBulk }: ScanContext): readonly NodeShards[] {
  const nodes = table.cover(shards, clock.nowMs());
  if (isBulk !== true || nodes.length > 1) return nodes;
  // Ties rotate between calls, so the halves go to different nodes if there are several.
  return [0, 1].flatMap((half) =>
    table.cover(
      shards.filter((_, at) => at % 2 === half),
      clock.nowMs(),
    ),
  );
}

/** Fetches until every source has its next item, and removes the sources that are done. */
async function fillAll(sources: ScanSource[]): Promise<void> {
  for (;;) {
    const empty = sources.filter((source) => source.peek() === undefined && !source.isDone);
    if (empty.length === 0) break;
    for (const source of empty) source.fetch();
    for (const source of empty) await source.fill();
  }
  for (let at = sources.length - 1; at >= 0; at--) if (sources[at]?.isDone) sources.splice(at, 1);
}

function firstSource(sources: readonly ScanSource[], reverse: boolean): ScanSource | undefined {
  let first: ScanSource | undefined;
  let firstItem: SourceItem | undefined;
  for (const source of sources) {
    const item = source.peek();
    if (item === undefined) continue;
    const order = firstItem === undefined ? -1 : Buffer.compare(item.key, firstItem.key) * (reverse ? -1 : 1);
    // One node's position marker may equal the key of another node's item. The item must come first.
    if (order < 0 || (order === 0 && firstItem?.isMark === true)) {
      first = source;
      firstItem = item;
    }
  }
  return first;
}
