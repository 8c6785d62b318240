/**
 * Decides which replicas of a key are damaged, from two successive reads of all of them. This module does no I/O.
 *
 * Replicas that differ need not be damaged, because a write may be in flight. But the content of a replica is
 * determined by the dots that it has seen. Suppose that B has dropped an entry, and A still holds it although A has
 * seen every dot that B had seen then. The two contradict each other, and one is damaged. The same holds if they store
 * different content for one dot.
 */
import type { NodeId } from '../../../base/index.js';
import { dotsSeenBy, hasSeenAllOf, isTimeInvariant } from '../coordinator/contradictions.js';
import type { KeyReplicaView } from '../coordinator/reads.js';
import { encodeObject } from '../crdt/crdt-object.js';
import { type CrdtEntry, findEntry } from '../crdt/entry.js';
import { covers, emptyVector } from '../crdt/version-vector.js';
import { hashOfObject } from './key-digest.js';

/**
 * `open`: the replicas differ, but may still converge. `damaged`: they will not converge. `outliers` lists the nodes that
 * contradict a majority of all replicas, and is empty if there is no majority.
 */
export type KeyVerdict =
  { readonly state: 'equal' | 'open' } | { readonly state: 'damaged'; readonly outliers: readonly NodeId[] };

const noKey = Buffer.alloc(0);
const entryIdOf = ({ actor, number, kind, field, member }: CrdtEntry): string =>
  JSON.stringify([actor, number, kind, field, member]);

/**
 * Groups the replicas by their version of one entry: its encoded form, or `droppedMarker` if the replica has seen the dot and
 * dropped the entry. Replicas that have not seen the dot are left out.
 */
function groupByContent(targetEntry: CrdtEntry, views: readonly KeyReplicaView[], nowMs: number): ViewsByContent {
  const viewsByContent = new Map<string, KeyReplicaView[]>();
  for (const view of views) {
    const storedEntry = findEntry(view.object.entries, targetEntry);
    const entry = storedEntry !== undefined && isTimeInvariant(storedEntry, nowMs) ? storedEntry : undefined;
    if (entry === undefined && !covers(dotsSeenBy(view), targetEntry.actor, targetEntry.number)) continue;
    const text = entry && encodeObject({ entries: [entry], context: emptyVector }).toString('latin1');
    viewsByContent.getOrInsert(text ?? droppedMarker, []).push(view);
  }
  return viewsByContent;
}

type ViewsByContent = ReadonlyMap<string, readonly KeyReplicaView[]>;
const droppedMarker = 'gone';

/** `previousViews` is the previous read of the same replicas. */
function isContradiction(currentViews: ViewsByContent, previousViews: ViewsByContent): boolean {
  const contents = [...currentViews.keys()].filter((text) => text !== droppedMarker);
  if (contents.length > 1) return true;
  const holders = currentViews.get(contents[0] ?? droppedMarker) ?? [];
  const droppedViews = previousViews.get(droppedMarker) ?? [];
  if (contents.length === 0 || !currentViews.has(droppedMarker)) return false;
  return holders.some((holder) => droppedViews.some((droppedView) => hasSeenAllOf(holder, droppedView)));
}

export function compareKeyReplicas(
  previousViews: readonly KeyReplicaView[],
  currentViews: readonly KeyReplicaView[],
  replicaCount: number,
  nowMs: number,
): KeyVerdict {
  if (new Set(currentViews.map(({ object }) => hashOfObject(noKey, object, nowMs))).size < 2) return { state: 'equal' };
  const entries = new Map<string, CrdtEntry>();
  for (const { object } of currentViews) {
    for (const entry of object.entries) if (isTimeInvariant(entry, nowMs)) entries.set(entryIdOf(entry), entry);
  }
  const outliers = new Set<NodeId>();
  let isDamaged = false;
  for (const entry of entries.values()) {
    const viewsByContent = groupByContent(entry, currentViews, nowMs);
    if (viewsByContent.size < 2 || !isContradiction(viewsByContent, groupByContent(entry, previousViews, nowMs)))
      continue;
    isDamaged = true;
    const sides = [...viewsByContent.values()].sort((a, b) => b.length - a.length);
    if (2 * (sides[0]?.length ?? 0) <= replicaCount) continue;
    for (const { node } of sides.slice(1).flat()) outliers.add(node);
  }
  return isDamaged ? { state: 'damaged', outliers: [...outliers].sort() } : { state: 'open' };
}

/** The nodes that still have not seen an entry that another replica held in the earlier read. */
export function laggingNodes(
  previousViews: readonly KeyReplicaView[],
  currentViews: readonly KeyReplicaView[],
): readonly NodeId[] {
  const entries = previousViews.flatMap(({ object }) => object.entries);
  const isLagging = (view: KeyReplicaView): boolean => {
    const seenDots = dotsSeenBy(view);
    return entries.some(
      (entry) => !covers(seenDots, entry.actor, entry.number) && findEntry(view.object.entries, entry) === undefined,
    );
  };
  return currentViews.filter(isLagging).map(({ node }) => node);
}
