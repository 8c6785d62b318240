/**
 * Scrub: one comparison of the replicas of a shard. It walks through the keys range by range and compares digests. Keys
 * whose digests differ are read repeatedly from all replicas until their verdict is certain (`key-verdict.ts`).
 */

import { type BucketId, emptyBytes, type NodeId, pause, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { ReplicaDifference } from '../../../protocol/wire/index.js';
import type { LeaderlessContext } from '../context.js';
import type { KeyReplicaView, ReadCoordinator } from '../coordinator/reads.js';
import type { ObjectKey } from '../replicas/object-key.js';
import { hashOfObject } from './key-digest.js';
import { compareKeyReplicas, type KeyVerdict, laggingNodes } from './key-verdict.js';
import type { DigestDetail, DigestRange, PeerDigest, RangeDigest, RangeDigests } from './range-digests.js';

/** The size of a range: large enough to need few requests, and small enough for a quick response. */
const maxRangeBytes = 2 * 1024 * 1024;
/**
 * A peer may read this many times more bytes of a range than the replica that it is compared with. If it has even more,
 * the range is shortened.
 */
const peerRangeFactor = 2;
/** The number of differing keys that are checked together. Most of them turn out to be equal. */
const suspectKeyBatchSize = 64;
const rereadDelayMs = 400;
/** The check gives up after this many consecutive reads that decided no key. */
const maxUndecidedReads = 8;
/** The scrub stops after this many damaged keys, which is enough for a diagnosis. */
const maxDamagedKeys = 8;

export type ScrubDeps = LeaderlessContext & {
  readonly rangeDigests: Pick<RangeDigests, 'fullDigest' | 'requestDigest' | 'isReplicaComplete'>;
  readonly reads: Pick<ReadCoordinator, 'readAllReplicas'>;
  readonly isStopped: () => boolean;
};

type LeaderlessScrubResult = {
  /** The replicas that could not be compared: unreachable, incomplete or far behind. */
  readonly missing: readonly NodeId[];
  /** The replicas that contradict a majority. */
  readonly outliers: readonly NodeId[];
  readonly difference?: ReplicaDifference;
};

/** A key whose digests differ, with the first and the latest read of its replicas. */
type SuspectKey = {
  readonly key: ObjectKey;
  firstViews: readonly KeyReplicaView[];
  lastViews: readonly KeyReplicaView[];
  verdict: KeyVerdict;
};

export class Scrub {
  private readonly missing = new Set<NodeId>();
  private readonly outliers = new Set<NodeId>();
  private readonly damagedKeys: SuspectKey[] = [];
  /** The replica that the rest are compared with. It is the local one, unless that is incomplete. */
  private referenceNode: NodeId;

  constructor(
    private readonly deps: ScrubDeps,
    private readonly shardId: ShardId,
    nodeId: NodeId,
    private readonly replicas: readonly NodeId[],
  ) {
    this.referenceNode = nodeId;
  }

  async run(): Promise<LeaderlessScrubResult> {
    const { buckets } = this.deps;
    await this.chooseReferenceNode();
    let suspects: ObjectKey[] = [];
    for (const { id: bucketId } of buckets()) {
      for (let after = emptyBytes; this.shouldContinue;) {
        const comparison = await this.compareRange(bucketId, after);
        if (comparison === undefined) break;
        for (const key of comparison.differingKeySet) suspects.push({ bucketId, key: Buffer.from(key, 'latin1') });
        while (suspects.length >= suspectKeyBatchSize)
          await this.rereadSuspectKeys(suspects.splice(0, suspectKeyBatchSize));
        if (comparison.upTo.length === 0) break;
        after = comparison.upTo;
      }
    }
    for (; suspects.length > 0 && this.shouldContinue; suspects = suspects.slice(suspectKeyBatchSize)) {
      await this.rereadSuspectKeys(suspects.slice(0, suspectKeyBatchSize));
    }
    return this.result();
  }

  private async chooseReferenceNode(): Promise<void> {
    for (const node of [this.referenceNode, ...this.comparedNodes]) {
      this.referenceNode = node;
      if (await this.deps.rangeDigests.isReplicaComplete(node, this.shardId)) return;
      this.missing.add(node);
    }
  }

  /**
   * The scrub stops if the reference is damaged or missing, since it then proves nothing about the other replicas, or
   * if enough damaged keys are known.
   */
  private get shouldContinue(): boolean {
    const isReferenceUsable = !this.outliers.has(this.referenceNode) && !this.missing.has(this.referenceNode);
    return isReferenceUsable && this.damagedKeys.length < maxDamagedKeys && !this.deps.isStopped();
  }

  /**
   * The replicas that are still compared with the reference. A damaged one is left out, because it gets a full sync
   * anyway.
   */
  private get comparedNodes(): readonly NodeId[] {
    return this.replicas.filter(
      (node) => node !== this.referenceNode && !this.missing.has(node) && !this.outliers.has(node),
    );
  }

  private async compareRange(
    bucketId: BucketId,
    after: Buffer,
  ): Promise<{ readonly differingKeySet: ReadonlySet<string>; readonly upTo: Buffer } | undefined> {
    const { rangeDigests } = this.deps;
    const keyRange: DigestRange = { shardId: this.shardId, bucketId, after, upTo: emptyBytes, maxBytes: maxRangeBytes };
    const referenceDigest = await rangeDigests.fullDigest(this.referenceNode, keyRange);
    if (referenceDigest === undefined) {
      // Every comparison is against the reference replica, so without it no replica has been compared.
      for (const node of this.replicas) this.missing.add(node);
      return undefined;
    }
    const wideRange = { ...keyRange, upTo: referenceDigest.upTo, maxBytes: peerRangeFactor * maxRangeBytes };
    const peerDigests = await this.requestDigests(this.comparedNodes, wideRange, 'sum');
    const upTo = [...peerDigests.values()].map((digest) => digest.upTo).reduce(earlierEnd, referenceDigest.upTo);
    const isShortened = !upTo.equals(referenceDigest.upTo);
    const differingNodes = [...peerDigests]
      .filter(([, { sum }]) => isShortened || sum !== referenceDigest.sum)
      .map(([node]) => node);
    const differingKeySet = new Set<string>();
    if (differingNodes.length === 0) return { differingKeySet, upTo };
    const narrowRange = { ...wideRange, upTo };
    const narrowDigest = isShortened ? await rangeDigests.fullDigest(this.referenceNode, narrowRange) : referenceDigest;
    if (narrowDigest !== undefined) {
      for (const node of differingNodes)
        await this.findDifferingKeys(node, narrowRange, narrowDigest, (key) => differingKeySet.add(key));
    }
    return { differingKeySet, upTo };
  }

  /** Finds the groups whose digests differ, then the differing keys in those groups. */
  private async findDifferingKeys(
    node: NodeId,
    keyRange: DigestRange,
    referenceDigest: RangeDigest,
    onDiffering: (key: string) => void,
  ): Promise<void> {
    const sums = (await this.requestDigests([node], keyRange, 'sums')).get(node)?.sums ?? [];
    let groups = sums.flatMap((sum, index) => (sum === referenceDigest.groups[index]?.sum ? [] : [index]));
    while (groups.length > 0) {
      const peerHashes = (await this.requestDigests([node], keyRange, groups)).get(node)?.hashes;
      if (peerHashes === undefined || peerHashes.size === 0) return;
      for (const [index, hashes] of peerHashes) {
        for (const key of differingKeys(referenceDigest.groups[index]?.hashes ?? new Map(), hashes)) onDiffering(key);
      }
      groups = groups.filter((index) => !peerHashes.has(index));
    }
  }

  /** A node that returns no digest counts as missing for the rest of the scrub. */
  private async requestDigests(
    nodes: readonly NodeId[],
    keyRange: DigestRange,
    detail: DigestDetail,
  ): Promise<ReadonlyMap<NodeId, PeerDigest>> {
    const peerDigests = new Map<NodeId, PeerDigest>();
    const requestOne = async (node: NodeId): Promise<void> => {
      const digest = await this.deps.rangeDigests.requestDigest(node, keyRange, detail);
      if (digest === undefined) this.missing.add(node);
      else peerDigests.set(node, digest);
    };
    await Promise.all(nodes.map(requestOne));
    return peerDigests;
  }

  /** Reads the keys repeatedly until each is equal or certainly damaged, or the reads stop making progress. */
  private async rereadSuspectKeys(keys: readonly ObjectKey[]): Promise<void> {
    const { clock, isStopped } = this.deps;
    let undecided: SuspectKey[] = keys.map((key) => ({
      key,
      firstViews: [],
      lastViews: [],
      verdict: { state: 'open' },
    }));
    for (
      let fruitlessReads = 0;
      fruitlessReads < maxUndecidedReads && undecided.length > 0 && !isStopped();
      fruitlessReads++
    ) {
      const views = await Promise.all(undecided.map(({ key }) => this.deps.reads.readAllReplicas(key)));
      const nodes = [this.referenceNode, ...this.comparedNodes];
      const stillUndecided = undecided.filter(
        (suspect, index) => !this.isVerdictFinal(suspect, views[index] as readonly KeyReplicaView[], nodes),
      );
      if (stillUndecided.length < undecided.length) fruitlessReads = -1;
      undecided = stillUndecided;
      if (undecided.length > 0) await pause(clock, rereadDelayMs);
    }
    // A replica that did not respond, or still lags, counts as missing. A key that differs only because it is written
    // constantly blames no replica.
    for (const { firstViews, lastViews } of undecided) {
      for (const node of this.comparedNodes) if (!lastViews.some((view) => view.node === node)) this.missing.add(node);
      for (const node of laggingNodes(firstViews, lastViews)) this.missing.add(node);
    }
  }

  /**
   * Whether the key's verdict is final, judged by the replicas on `nodes`. Damage counts only after two successive
   * reads agree on it.
   */
  private isVerdictFinal(suspect: SuspectKey, views: readonly KeyReplicaView[], nodes: readonly NodeId[]): boolean {
    const { hybridClock, buckets } = this.deps;
    const bucketExists = buckets().some(({ id }) => id === suspect.key.bucketId);
    const comparedViews = views.filter(({ node }) => nodes.includes(node));
    const previousVerdict = suspect.verdict;
    const verdict = compareKeyReplicas(
      suspect.lastViews,
      comparedViews,
      this.replicas.length,
      hybridClock.fastestWallClockMs,
    );
    if (suspect.firstViews.length === 0) suspect.firstViews = comparedViews;
    suspect.lastViews = comparedViews;
    suspect.verdict = verdict;
    if (!bucketExists || (verdict.state === 'equal' && comparedViews.length === nodes.length)) return true;
    if (
      verdict.state !== 'damaged' ||
      previousVerdict.state !== 'damaged' ||
      verdict.outliers.join() !== previousVerdict.outliers.join()
    )
      return false;
    for (const node of verdict.outliers) this.outliers.add(node);
    if (this.damagedKeys.length < maxDamagedKeys) this.damagedKeys.push(suspect);
    return true;
  }

  private get intactNodes(): NodeId[] {
    return this.replicas.filter((node) => !this.outliers.has(node) && !this.missing.has(node));
  }

  private result(): LeaderlessScrubResult {
    const [missing, outliers] = [[...this.missing].sort(), [...this.outliers].sort()];
    const [firstDamaged] = this.damagedKeys;
    if (firstDamaged === undefined) return { missing, outliers };
    const difference = {
      sides:
        outliers.length > 0
          ? [this.intactNodes.sort(), outliers]
          : groupNodesByContent(firstDamaged.lastViews, this.deps.hybridClock.fastestWallClockMs),
      isDecided: outliers.length > 0,
      buckets: [...new Set(this.damagedKeys.map(({ key }) => key.bucketId))].sort((a, b) => a - b),
      arcs: this.damagedKeys.map(({ key }) => arcOf(key)).sort(([a], [b]) => a - b),
    };
    return { missing: missing.filter((node) => !outliers.includes(node)), outliers, difference };
  }
}

/** The earlier of two range ends. An empty buffer means the end of the bucket. */
const earlierEnd = (a: Buffer, b: Buffer): Buffer =>
  a.length > 0 && (b.length === 0 || Buffer.compare(a, b) < 0) ? a : b;

function differingKeys(
  referenceHashes: ReadonlyMap<string, bigint>,
  peerHashes: ReadonlyMap<string, bigint>,
): readonly string[] {
  const keys = new Set([...referenceHashes.keys(), ...peerHashes.keys()]);
  return [...keys].filter((key) => referenceHashes.get(key) !== peerHashes.get(key));
}

const arcOf = ({ key }: ObjectKey): readonly [start: number, end: number] => [ringHash(key), ringHash(key) + 1];

/** Groups the nodes by their version of a key, the largest group first. */
function groupNodesByContent(views: readonly KeyReplicaView[], nowMs: number): readonly (readonly NodeId[])[] {
  const sides = new Map<bigint, NodeId[]>();
  for (const { node, object } of [...views].sort((a, b) => (a.node < b.node ? -1 : 1))) {
    sides.getOrInsert(hashOfObject(emptyBytes, object, nowMs), []).push(node);
  }
  return [...sides.values()].sort((a, b) => b.length - a.length);
}
