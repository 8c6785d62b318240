/**
 * The gossiped record of one member, and how two records of it merge.
 *
 * Invariants:
 * 1. `mergeRecords` is a semilattice join: commutative, associative, idempotent, and never below either side. Updates
 *    may therefore arrive in any order, twice, and by any route, and nodes that received the same updates agree.
 * 2. A record of an earlier incarnation (`life`) has no effect on a later one, and that includes its facts.
 * 3. Only the member itself raises its `life`, `refutation`, `heartbeat` and `factsVersion`.
 */

import type { NodeId } from '../../../base/index.js';
import type { NodeFacts } from '../../../protocol/wire/index.js';

/**
 * The states in ascending precedence. For the same `life` and `refutation`, the later state in this list wins.
 * - `unknown`: the member is expected but has not been heard from.
 * - `suspect`: it failed a probe, and has time to refute that.
 * - `dead`: it did not refute in time. It may still do so, or restart.
 * - `left`: it announced its shutdown.
 */
export const memberStates = ['unknown', 'alive', 'suspect', 'dead', 'left'] as const;
export type MemberState = (typeof memberStates)[number];

export type MemberRecord = {
  readonly nodeId: NodeId;
  /** The incarnation of the member, which rises at every start. 0 means that it was never heard from. */
  readonly life: number;
  /**
   * Rises within one `life` whenever the member refutes gossip about itself. The SWIM paper calls this the incarnation
   * number.
   */
  readonly refutation: number;
  readonly state: MemberState;
  /** For a suspect: the nodes whose own probes of it failed, sorted, at most `maxAccusers`. */
  readonly accusers: readonly NodeId[];
  /** Rises in each of the member's protocol periods. */
  readonly heartbeat: number;
  /** The version of the member's `NodeFacts` (such as its zone and weight), or 0 if the record has none. */
  readonly factsVersion: number;
  readonly facts: NodeFacts | undefined;
};

/** More accusers than this do not shorten a suspicion further. */
export const maxAccusers = 4;

const rankOf = (state: MemberState): number => memberStates.indexOf(state);

/** Positive when `a` overrides `b`: by life, then refutation, then rank of state. */
export const comparePrecedence = (a: MemberRecord, b: MemberRecord): number =>
  a.life - b.life || a.refutation - b.refutation || rankOf(a.state) - rankOf(b.state);

/** Whether the member is no longer expected to respond. */
export const isDeadOrLeft = (state: MemberState): boolean => state === 'dead' || state === 'left';

/** Returns the first `maxAccusers` ids of the sorted union. Keeping the smallest ids makes the merge associative. */
function mergeAccusers(a: readonly NodeId[], b: readonly NodeId[]): readonly NodeId[] {
  const missing = b.filter((nodeId) => !a.includes(nodeId));
  if (missing.length === 0) return a;
  const merged = [...a, ...missing].sort().slice(0, maxAccusers);
  return merged.every((nodeId, index) => nodeId === a[index]) ? a : merged;
}

/**
 * Whether `a`'s facts override `b`'s. Different facts under one version are a bug in their owner, but all nodes still
 * pick the same.
 */
function hasNewerMetadata(a: MemberRecord, b: MemberRecord): boolean {
  if (a.factsVersion !== b.factsVersion) return a.factsVersion > b.factsVersion;
  return JSON.stringify(a.facts ?? null) > JSON.stringify(b.facts ?? null);
}

/** Merges two records of one member. Returns `a` itself if `b` adds nothing. */
export function mergeRecords(a: MemberRecord, b: MemberRecord): MemberRecord {
  if (a.life !== b.life) return a.life > b.life ? a : b;
  const precedence = comparePrecedence(a, b);
  const { refutation, state } = precedence >= 0 ? a : b;
  const accusers = precedence === 0 ? mergeAccusers(a.accusers, b.accusers) : (precedence > 0 ? a : b).accusers;
  const heartbeat = Math.max(a.heartbeat, b.heartbeat);
  const { factsVersion, facts } = hasNewerMetadata(b, a) ? b : a;
  if (precedence >= 0 && accusers === a.accusers && heartbeat === a.heartbeat && facts === a.facts) return a;
  return { nodeId: a.nodeId, life: a.life, refutation, state, accusers, heartbeat, factsVersion, facts };
}
