/**
 * Decides which replicas of a key are damaged, from two successive reads of all of them. This module does no I/O.
 *
 * Replicas that differ need not be damaged, because a write may be in flight. But the content of a replica is
 * determined by the dots that it has seen. Suppose that B has dropped an entry, and A still holds it although A has
 * seen every dot that B had seen then. The two contradict each other, and one is damaged. The same holds if they store
 * different content for one dot.
 */
import type { NodeId } from '../../../base/index.js';
import { hasSeenAllOf, isLasting, seenBy } from '../coordinator/contradictions.js';
import type { ReplicaView } from '../coordinator/reads.js';
import { encodeObject } from '../crdt/crdt-object.js';
import { type Entry, findEntry } from '../crdt/entry.js';
import { covers, noContext } from '../crdt/version-vector.js';
import { hashOfObject } from './key-digest.js';

/**
 * `open`: the replicas differ, but may still converge. `damaged`: they will not converge. `odd` lists the nodes that
 * contradict a majority of all replicas, and is empty if there is no majority.
 */
export type KeyVerdict =
  | { readonly state: 'equal' | 'open' }
  | { readonly state: 'damaged'; readonly odd: readonly NodeId[] };

const noKey = Buffer.alloc(0);
const nameOfEntry = ({ actor, number, kind, field, member }: Entry): string =>
  JSON.stringify([actor, number, kind, field, member]);

/**
 * Groups the replicas by their version of one entry: its encoded form, or `gone` if the replica has seen the dot and
 * dropped the entry. Replicas that have not seen the dot are left out.
 */
function showings(wanted: Entry, views: readonly ReplicaView[], nowMs: number): ViewsByContent {
  const found = new Map<string, ReplicaView[]>();
  for (const view of views) {
    const held = findEntry(view.object.entries, wanted);
    const entry = held !== undefined && isLasting(held, nowMs) ? held : undefined;
    if (entry === undefined && !covers(seenBy(view), wanted.actor, wanted.number)) continue;
    const text = entry && encodeObject({ entries: [entry], context: noContext }).toString('latin1');
    const shown = text ?? gone;
    found.set(shown, [...(found.get(shown) ?? []), view]);
  }
  return found;
}

type ViewsByContent = ReadonlyMap<string, readonly ReplicaView[]>;
const gone = 'gone';

/** `before` is the previous read of the same replicas. */
function isContradiction(now: ViewsByContent, before: ViewsByContent): boolean {
  const texts = [...now.keys()].filter((text) => text !== gone);
  if (texts.length > 1) return true;
  const holders = now.get(texts[0] ?? gone) ?? [];
  const without = before.get(gone) ?? [];
  if (texts.length === 0 || !now.has(gone)) return false;
  return holders.some((holder) => without.some((other) => hasSeenAllOf(holder, other)));
}

export function judgeKey(
  before: readonly ReplicaView[],
  now: readonly ReplicaView[],
  replicas: number,
  nowMs: number,
): KeyVerdict {
  if (new Set(now.map(({ object }) => hashOfObject(noKey, object, nowMs))).size < 2) return { state: 'equal' };
  const entries = new Map<string, Entry>();
  for (const { object } of now) {
    for (const entry of object.entries) if (isLasting(entry, nowMs)) entries.set(nameOfEntry(entry), entry);
  }
  const odd = new Set<NodeId>();
  let isDamaged = false;
  for (const entry of entries.values()) {
    const shown = showings(entry, now, nowMs);
    if (shown.size < 2 || !isContradiction(shown, showings(entry, before, nowMs))) continue;
    isDamaged = true;
    const sides = [...shown.values()].sort((one, other) => other.length - one.length);
    if (2 * (sides[0]?.length ?? 0) <= replicas) continue;
    for (const { node } of sides.slice(1).flat()) odd.add(node);
  }
  return isDamaged ? { state: 'damaged', odd: [...odd].sort() } : { state: 'open' };
}

/** The nodes that still have not seen an entry that another replica held in the earlier read. */
export function lateOnes(before: readonly ReplicaView[], now: readonly ReplicaView[]): readonly NodeId[] {
  const entries = before.flatMap(({ object }) => object.entries);
  const isLate = (view: ReplicaView): boolean => {
    const seen = seenBy(view);
    return entries.some(
      (entry) => !covers(seen, entry.actor, entry.number) && findEntry(view.object.entries, entry) === undefined,
    );
  };
  return now.filter(isLate).map(({ node }) => node);
}
