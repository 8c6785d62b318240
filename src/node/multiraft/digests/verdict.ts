/** Pure functions that decide from the digests of a shard's replicas which replicas have diverged, and where. */
import type { BucketId, NodeId, ReplicaId } from '../../../base/index.js';
import type { DigestAnswer, HashText, ReplicaDifference } from '../../../protocol/wire/index.js';
import { type Arc, MerkleTree } from '../../../storage/state-machine/index.js';

/** The maximum number of differing ring ranges reported. An operator needs no more to investigate. */
const maxArcs = 8;

export type ComparedReplica = {
  readonly id: ReplicaId;
  /** The node that hosts the replica, if known. */
  readonly node: NodeId | undefined;
  /** Undefined if the replica did not respond. */
  readonly answer: DigestAnswer | undefined;
};

export type Verdict = {
  /** The replicas grouped by equal digest, largest group first. */
  readonly sides: readonly (readonly ComparedReplica[])[];
  /** The replicas that could not be compared. */
  readonly missing: readonly ComparedReplica[];
  /** The replicas whose digest differs from one shared by a majority of all voters. */
  readonly outvoted: readonly ComparedReplica[];
};

/** `replicas` must list every voter of the shard. */
export function judgeReplicas(replicas: readonly ComparedReplica[]): Verdict {
  const byRoot = new Map<HashText, ComparedReplica[]>();
  for (const replica of replicas) {
    const { state, root } = replica.answer ?? {};
    if (state !== 'ready' || root === undefined) continue;
    const side = byRoot.get(root);
    if (side === undefined) byRoot.set(root, [replica]);
    else side.push(replica);
  }
  const sides = [...byRoot.values()].sort((one, other) => other.length - one.length);
  const compared = new Set(sides.flat());
  const isDecided = 2 * (sides[0]?.length ?? 0) > replicas.length;
  return {
    sides,
    missing: replicas.filter((replica) => !compared.has(replica)),
    outvoted: isDecided ? sides.slice(1).flat() : [],
  };
}

/**
 * Locates the differences, using the full digest of one replica per side. Returns undefined if there are fewer than two
 * sides.
 */
export function differenceOf({ sides, outvoted }: Verdict, arc: Arc): ReplicaDifference | undefined {
  const [first, ...others] = sides.map(([one]) => one?.answer ?? {});
  if (first === undefined || others.length === 0) return undefined;
  const buckets = new Set<BucketId>();
  const places = new Map<number, Arc>();
  for (const other of others) {
    for (const id of differingBuckets(first, other)) buckets.add(id);
    for (const place of differingArcs(first, other, arc)) places.set(place.start, place);
  }
  const arcs = [...places.values()].sort((one, other) => one.start - other.start).slice(0, maxArcs);
  return {
    sides: sides.map((side) => side.flatMap(({ node }) => node ?? []).sort()),
    isDecided: outvoted.length > 0,
    buckets: [...buckets].sort((one, other) => one - other),
    arcs: arcs.map(({ start, end }) => [start, end]),
  };
}

function differingBuckets(one: Partial<DigestAnswer>, other: Partial<DigestAnswer>): readonly BucketId[] {
  const [hashes, others] = [new Map(one.buckets), new Map(other.buckets)];
  return [...new Set([...hashes.keys(), ...others.keys()])].filter((id) => hashes.get(id) !== others.get(id));
}

function differingArcs(one: Partial<DigestAnswer>, other: Partial<DigestAnswer>, arc: Arc): readonly Arc[] {
  const [leaves, others] = [one.leaves, other.leaves].map((text = '') => Buffer.from(text, 'base64'));
  if (leaves === undefined || leaves.length === 0 || leaves.length !== others?.length) return [arc];
  return MerkleTree.decode(arc, leaves).differences(MerkleTree.decode(arc, others));
}
