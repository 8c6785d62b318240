/** Scans of a leaderless bucket. A page is read from this node's replicas only, so it may be stale. */

import { emptyBytes, type ShardId } from '../../../base/index.js';
import {
  emptyScanPage,
  type MapBucket,
  type Merging,
  parseFilterField,
  type ScanPair,
  type ScanRequest,
  type ShardScanPage,
} from '../../../protocol/wire/index.js';
import { type PageBudget, pairOverheadBytes, visibleUntilIn } from '../../../storage/state-machine/index.js';
import type { LeaderlessContext } from '../context.js';
import { decodeObject } from '../crdt/crdt-object.js';
import { memberExpiries } from '../crdt/member-expiries.js';
import { readViewOf } from '../crdt/read-view.js';

const maxPageKeys = 10_000;
/** The assumed fraction of keys that match a filter. */
const assumedFilterMatchRate = 1 / 16;

export type ScanPageCallback = (error: Error | undefined, page: ShardScanPage) => void;

/** The limits of a page: the space in its message, and the work that it may do. */
export type ScanPageLimits = { readonly maxBytes: number; readonly budget: PageBudget };

/** The first pairs that fit, and at least one. A rendered set or map can be larger than the stored one that the page counted. */
function pairsWithin(pairs: ScanPair[], maxBytes: number): ScanPair[] {
  let bytes = 0;
  const overflowIndex = pairs.findIndex(({ key, value, memberExpiries, beside }) => {
    bytes += key.length + value.length + Buffer.byteLength(memberExpiries ?? '') + pairOverheadBytes;
    for (const sibling of beside?.values ?? []) bytes += sibling.length;
    return bytes > maxBytes;
  });
  return overflowIndex < 0 ? pairs : pairs.slice(0, Math.max(1, overflowIndex));
}

export function scanReplicas(
  { store, localReplicas, preferenceList, layout, clock }: LeaderlessContext,
  request: ScanRequest,
  { merging }: MapBucket & { readonly merging: Merging },
  { maxBytes, budget }: ScanPageLimits,
  respond: ScanPageCallback,
): void {
  const { arcs } = layout;
  const clientShardCount = (request.namesHalves === true && request.shardCount) || arcs.foundingCount;
  // A client that does not know of a split would never ask for the other half. The refusal makes it fetch the map.
  const hasSameArc = (shardId: ShardId): boolean =>
    clientShardCount <= arcs.shards.length && arcs.descendantsOf(shardId, clientShardCount).length === 1;
  // An incomplete replica is not scanned, because it would omit keys.
  const isServedLocally = (shardId: ShardId): boolean =>
    hasSameArc(shardId) && preferenceList.isReplica(shardId) && localReplicas.isComplete(shardId);
  const shards = new Set((request.shards as ShardId[]).filter(isServedLocally));
  const page = emptyScanPage(request.shards.filter((shardId) => !shards.has(shardId as ShardId)));
  const { shardCount } = preferenceList;
  if (shards.size === 0) {
    respond(undefined, page);
    return;
  }
  const nowMs = clock.wallMs();
  const filter = parseFilterField(request);
  store.scan(
    request.bucketId,
    {
      gte: request.gte,
      lt: request.lt.length === 0 ? undefined : request.lt,
      reverse: request.reverse,
      keysOnly: request.keysOnly,
      withSizes: request.withSizes === true,
      needsValue: (revision) => visibleUntilIn(revision) === undefined,
      limit: Math.min(request.limit || maxPageKeys, maxPageKeys),
      maxBytes: request.maxBytes > 0 ? Math.min(request.maxBytes, maxBytes) : maxBytes,
      accept: (key) => filter?.matches(key) !== false && shards.has(preferenceList.shardOf({ key })),
      share: (shards.size / Math.max(1, localReplicas.size)) * (filter === undefined ? 1 : assumedFilterMatchRate),
      nowMs: 0,
      budget,
    },
    (error, storedPage) => {
      // A split during the scan has made it skip the keys of the new child shards.
      if (shardCount !== preferenceList.shardCount) {
        respond(error, emptyScanPage(request.shards));
        return;
      }
      const pairs = storedPage.pairs.flatMap(({ key, value, revision, valueBytes = null }): ScanPair[] => {
        const untilMs = visibleUntilIn(revision);
        if (request.keysOnly && untilMs !== undefined) {
          if (untilMs !== 0 && untilMs <= nowMs) return [];
          // Members and fields expire individually, so their key reports no expiry.
          const expiresPerMember = merging.kind === 'set' || merging.kind === 'map';
          return [{ key, value: emptyBytes, revision: 0, expiresAtMs: expiresPerMember ? 0 : untilMs, valueBytes }];
        }
        const object = decodeObject(value);
        const view = readViewOf(object, merging.kind, '', nowMs, request.keysOnly);
        if (!view.found) return [];
        const { expiresAtMs, values } = view;
        if (request.keysOnly) return [{ key, value: emptyBytes, revision: 0, expiresAtMs, valueBytes }];
        const pair = { key, value: view.value, revision: 0, expiresAtMs };
        const expiries = request.withMemberExpiries === true ? memberExpiries(object, merging.kind, nowMs) : undefined;
        if (expiries !== undefined) return [{ ...pair, memberExpiries: JSON.stringify(expiries) }];
        // `values` also lists the members of a set, but those are already in the set's value.
        const hasSiblings = merging.kind === 'siblings' && values.length > 1;
        return [hasSiblings ? { ...pair, beside: { values: values.slice(1) } } : pair];
      });
      const fittingPairs = pairsWithin(pairs, maxBytes);
      const isTruncated = fittingPairs.length < pairs.length;
      const resumeAfter = isTruncated ? (fittingPairs.at(-1) as ScanPair).key : storedPage.resumeAfter;
      respond(error, { ...page, pairs: fittingPairs, more: isTruncated || storedPage.more, resumeAfter });
    },
  );
}
