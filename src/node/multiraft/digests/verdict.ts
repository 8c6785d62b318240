/** Pure functions that decide from the digests of a shard's replicas which replicas have diverged, and where. */
import type { BucketId, NodeId, ReplicaId } from '../../../base/index.js';
import type { DigestResponse, HashText, ReplicaDifference } from '../../../protocol/wire/index.js';
import { type Arc, MerkleTree } from '../../../storage/state-machine/index.js';

/** The maximum number of differing ring ranges reported. An operator needs no more to investigate. */
const maxReportedArcs = 8;

export type ComparedReplica = {
  readonly id: ReplicaId;
  /** The node that hosts the replica, if known. */
  readonly node: NodeId | undefined;
  /** Undefined if the replica did not respond. */
  readonly response: DigestResponse | undefined;
};

export type DigestVerdict = {
  /** The replicas grouped by equal digest, largest group first. */
  readonly sides: readonly (readonly ComparedReplica[])[];
  /** The replicas that could not be compared. */
  readonly missing: readonly ComparedReplica[];
  /** The replicas whose digest differs from one shared by a majority of all voters. */
  readonly outvoted: readonly ComparedReplica[];
};

/** `replicas` must list every voter of the shard. */
export function compareDigests(replicas: readonly ComparedReplica[]): DigestVerdict {
  const replicasByRoot = new Map<HashText, ComparedReplica[]>();
  for (const replica of replicas) {
    const { state, root } = replica.response ?? {};
    if (state !== 'ready' || root === undefined) continue;
    const side = replicasByRoot.get(root);
    if (side === undefined) replicasByRoot.set(root, [replica]);
    else side.push(replica);
  }
  const sides = [...replicasByRoot.values()].sort((a, b) => b.length - a.length);
  const comparedReplicas = new Set(sides.flat());
  const isDecided = 2 * (sides[0]?.length ?? 0) > replicas.length;
  return {
    sides,
    missing: replicas.filter((replica) => !comparedReplicas.has(replica)),
    outvoted: isDecided ? sides.slice(1).flat() : [],
  };
}

/**
 * Locates the differences, using the full digest of one replica per side. Returns undefined if there are fewer than two
 * sides.
 */
export function differenceOf({ sides, outvoted }: DigestVerdict, arc: Arc): ReplicaDifference | undefined {
  const [firstDigest, ...otherDigests] = sides.map(([replica]) => replica?.response ?? {});
  if (firstDigest === undefined || otherDigests.length === 0) return undefined;
  const buckets = new Set<BucketId>();
  const arcsByStart = new Map<number, Arc>();
  for (const otherDigest of otherDigests) {
    for (const id of differingBuckets(firstDigest, otherDigest)) buckets.add(id);
    for (const differingArc of differingArcs(firstDigest, otherDigest, arc))
      arcsByStart.set(differingArc.start, differingArc);
  }
  const arcs = [...arcsByStart.values()].sort((a, b) => a.start - b.start).slice(0, maxReportedArcs);
  return {
    sides: sides.map((side) => side.flatMap(({ node }) => node ?? []).sort()),
    isDecided: outvoted.length > 0,
    buckets: [...buckets].sort((a, b) => a - b),
    arcs: arcs.map(({ start, end }) => [start, end]),
  };
}

function differingBuckets(left: Partial<DigestResponse>, right: Partial<DigestResponse>): readonly BucketId[] {
  const [leftHashes, rightHashes] = [new Map(left.buckets), new Map(right.buckets)];
  return [...new Set([...leftHashes.keys(), ...rightHashes.keys()])].filter(
    (id) => leftHashes.get(id) !== rightHashes.get(id),
  );
}

function differingArcs(left: Partial<DigestResponse>, right: Partial<DigestResponse>, arc: Arc): readonly Arc[] {
  const [leaves, rightLeaves] = [left.leaves, right.leaves].map((text = '') => Buffer.from(text, 'base64'));
  if (leaves === undefined || leaves.length === 0 || leaves.length !== rightLeaves?.length) return [arc];
  return MerkleTree.decode(arc, leaves).differences(MerkleTree.decode(arc, rightLeaves));
}
