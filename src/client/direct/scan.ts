/**
 * A scan over shards: pages from as few nodes as have all of them, merged by key. The ordered index of a node is over all its
 * replicas. Asked for the shards that it leads alone, each node would walk all keys of the interval to give its share of them.
 */
import { ConsistencyLevel, decodeLease, type ScanPair } from '../../protocol/wire/index.js';
import type { ScanBounds } from './scan-bounds.js';
import { type ScanContext, type ScanPart, ScanSource, type SourceItem } from './scan-source.js';
import type { ScanItem } from './types.js';

/**
 * Items in order of key bytes, at most `limit`. Each page is linearizable by itself; the scan as a whole is no
 * snapshot: a key written while it runs may be in it or not.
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
  const { routes: table, shards, clock, level } = context;
  // Where one shard has it all, its leader need not be asked by somebody else how far the answer has to be.
  const isForLeader = shards.length < table.shards.length && level !== ConsistencyLevel.One;
  if (isForLeader || context.node !== undefined) add({ routes: shards, bounds });
  else for (const { link, routes } of table.cover(shards, clock.nowMs())) add({ routes, bounds, replica: link });
  let isReady = false;
  let filled = 0;
  try {
    for (let given = 0; given < limit; ) {
      // Sources are only added while one is being filled, or by a page fetched ahead: then they are not filled yet.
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

/** What was decoded has fields of its own that say nothing to users. */
export function toScanItem({ key, value, revision, expiresAtMs, beside, lease, memberExpiries }: ScanPair): ScanItem {
  const item = expiresAtMs === 0 ? { key, value, revision } : { key, value, revision, expiresAtMs };
  if (lease != null) return { ...item, lease: decodeLease(lease) };
  if (memberExpiries != null) return { ...item, memberExpiries: JSON.parse(memberExpiries) };
  return beside == null ? item : { ...item, siblings: [value, ...beside.values] };
}

/** Until every source has its next item at hand; those that are done are taken out. */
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
    // A node's mark may be the key of another node's item, and must not pass it.
    if (order < 0 || (order === 0 && firstItem?.isMark === true)) {
      first = source;
      firstItem = item;
    }
  }
  return first;
}
