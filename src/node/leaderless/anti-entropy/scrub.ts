/**
 * Scrub: one comparison of the replicas of a shard. It walks through the keys range by range and compares digests. Keys
 * whose digests differ are read repeatedly from all replicas until their verdict is certain (`key-verdict.ts`).
 */
import { type BucketId, type Clock, emptyBytes, type NodeId, pause, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { MapBucket, ReplicaDifference } from '../../../protocol/wire/index.js';
import type { ReadCoordinator, ReplicaView } from '../coordinator/reads.js';
import type { HybridClock } from '../nodes/hybrid-clock.js';
import type { ObjectKey } from '../replicas/object-key.js';
import { hashOfObject } from './key-digest.js';
import { judgeKey, type KeyVerdict, lateOnes } from './key-verdict.js';
import type { DigestDetail, KeyRange, PeerDigest, RangeDigest, RangeDigests } from './range-digests.js';

/** The size of a range: large enough to need few requests, and small enough for a quick response. */
const maxRangeBytes = 2 * 1024 * 1024;
/**
 * A peer may read this many times more bytes of a range than the replica that it is compared with. If it has even more,
 * the range is shortened.
 */
const slack = 2;
/** The number of differing keys that are checked together. Most of them turn out to be equal. */
const maxSuspects = 64;
const lookAgainMs = 400;
/** The check gives up after this many consecutive reads that decided no key. */
const maxUndecidedReads = 8;
/** The scrub stops after this many damaged keys, which is enough for a diagnosis. */
const maxShown = 8;

export type ScrubParts = {
  readonly clock: Clock;
  readonly times: Pick<HybridClock, 'latestMs'>;
  readonly digests: Pick<RangeDigests, 'whole' | 'of' | 'isWhole'>;
  readonly reads: Pick<ReadCoordinator, 'views'>;
  /** The existing leaderless buckets. */
  readonly buckets: () => readonly MapBucket[];
  readonly isStopped: () => boolean;
};

type Compared = {
  /** The replicas that could not be compared: unreachable, incomplete or far behind. */
  readonly missing: readonly NodeId[];
  /** The replicas that contradict a majority. */
  readonly odd: readonly NodeId[];
  readonly difference?: ReplicaDifference;
};

/** A key whose digests differ, with the first and the latest read of its replicas. */
type Suspect = {
  readonly key: ObjectKey;
  first: readonly ReplicaView[];
  last: readonly ReplicaView[];
  verdict: KeyVerdict;
};

export class Scrub {
  private readonly missing = new Set<NodeId>();
  private readonly odd = new Set<NodeId>();
  private readonly damaged: Suspect[] = [];
  /** The replica that the rest are compared with. It is the local one, unless that is incomplete. */
  private reference: NodeId;

  constructor(
    private readonly parts: ScrubParts,
    private readonly shardId: ShardId,
    nodeId: NodeId,
    private readonly replicas: readonly NodeId[],
  ) {
    this.reference = nodeId;
  }

  async run(): Promise<Compared> {
    const { buckets } = this.parts;
    await this.findReference();
    let suspects: ObjectKey[] = [];
    for (const { id: bucketId } of buckets()) {
      for (let after = emptyBytes; this.isGoingOn; ) {
        const found = await this.compareRange(bucketId, after);
        if (found === undefined) break;
        for (const key of found.differing) suspects.push({ bucketId, key: Buffer.from(key, 'latin1') });
        while (suspects.length >= maxSuspects) await this.judge(suspects.splice(0, maxSuspects));
        if (found.upTo.length === 0) break;
        after = found.upTo;
      }
    }
    for (; suspects.length > 0 && this.isGoingOn; suspects = suspects.slice(maxSuspects)) {
      await this.judge(suspects.slice(0, maxSuspects));
    }
    return this.result();
  }

  private async findReference(): Promise<void> {
    for (const node of [this.reference, ...this.others]) {
      this.reference = node;
      if (await this.parts.digests.isWhole(node, this.shardId)) return;
      this.missing.add(node);
    }
  }

  /**
   * The scrub stops if the reference is damaged or missing, since it then proves nothing about the other replicas, or
   * if enough damaged keys are known.
   */
  private get isGoingOn(): boolean {
    const isGood = !this.odd.has(this.reference) && !this.missing.has(this.reference);
    return isGood && this.damaged.length < maxShown && !this.parts.isStopped();
  }

  /**
   * The replicas that are still compared with the reference. A damaged one is left out, because it gets a full sync
   * anyway.
   */
  private get others(): readonly NodeId[] {
    return this.replicas.filter((node) => node !== this.reference && !this.missing.has(node) && !this.odd.has(node));
  }

  private async compareRange(
    bucketId: BucketId,
    after: Buffer,
  ): Promise<{ readonly differing: ReadonlySet<string>; readonly upTo: Buffer } | undefined> {
    const { digests } = this.parts;
    const keyRange: KeyRange = { shardId: this.shardId, bucketId, after, upTo: emptyBytes, maxBytes: maxRangeBytes };
    const own = await digests.whole(this.reference, keyRange);
    if (own === undefined) {
      // Every comparison is against the reference replica, so without it no replica has been compared.
      for (const node of this.replicas) this.missing.add(node);
      return undefined;
    }
    const wide = { ...keyRange, upTo: own.upTo, maxBytes: slack * maxRangeBytes };
    const told = await this.askAll(this.others, wide, 'sum');
    const upTo = [...told.values()].map((one) => one.upTo).reduce(earlier, own.upTo);
    const isCut = !upTo.equals(own.upTo);
    const unequal = [...told].filter(([, { sum }]) => isCut || sum !== own.sum).map(([node]) => node);
    const differing = new Set<string>();
    if (unequal.length === 0) return { differing, upTo };
    const narrow = { ...wide, upTo };
    const mine = isCut ? await digests.whole(this.reference, narrow) : own;
    if (mine !== undefined) {
      for (const node of unequal) await this.findDiffering(node, narrow, mine, (key) => differing.add(key));
    }
    return { differing, upTo };
  }

  /** Finds the groups whose digests differ, then the differing keys in those groups. */
  private async findDiffering(
    node: NodeId,
    keyRange: KeyRange,
    own: RangeDigest,
    found: (key: string) => void,
  ): Promise<void> {
    const sums = (await this.askAll([node], keyRange, 'sums')).get(node)?.sums ?? [];
    let groups = sums.flatMap((sum, at) => (sum === own.groups[at]?.sum ? [] : [at]));
    while (groups.length > 0) {
      const told = (await this.askAll([node], keyRange, groups)).get(node)?.hashes;
      if (told === undefined || told.size === 0) return;
      for (const [at, hashes] of told) {
        for (const key of differingKeys(own.groups[at]?.hashes ?? new Map(), hashes)) found(key);
      }
      groups = groups.filter((at) => !told.has(at));
    }
  }

  /** A node that returns no digest counts as missing for the rest of the scrub. */
  private async askAll(
    nodes: readonly NodeId[],
    keyRange: KeyRange,
    detail: DigestDetail,
  ): Promise<ReadonlyMap<NodeId, PeerDigest>> {
    const told = new Map<NodeId, PeerDigest>();
    const ask = async (node: NodeId): Promise<void> => {
      const digest = await this.parts.digests.of(node, keyRange, detail);
      if (digest === undefined) this.missing.add(node);
      else told.set(node, digest);
    };
    await Promise.all(nodes.map(ask));
    return told;
  }

  /** Reads the keys repeatedly until each is equal or certainly damaged, or the reads stop making progress. */
  private async judge(keys: readonly ObjectKey[]): Promise<void> {
    const { clock, isStopped } = this.parts;
    let open: Suspect[] = keys.map((key) => ({ key, first: [], last: [], verdict: { state: 'open' } }));
    for (let vain = 0; vain < maxUndecidedReads && open.length > 0 && !isStopped(); vain++) {
      const views = await Promise.all(open.map(({ key }) => this.parts.reads.views(key)));
      const nodes = [this.reference, ...this.others];
      const left = open.filter((suspect, at) => !this.isSettled(suspect, views[at] as readonly ReplicaView[], nodes));
      if (left.length < open.length) vain = -1;
      open = left;
      if (open.length > 0) await pause(clock, lookAgainMs);
    }
    // A replica that did not respond, or still lags, counts as missing. A key that differs only because it is written
    // constantly blames no replica.
    for (const { first, last } of open) {
      for (const node of this.others) if (!last.some((view) => view.node === node)) this.missing.add(node);
      for (const node of lateOnes(first, last)) this.missing.add(node);
    }
  }

  /**
   * Whether the key's verdict is final, judged by the replicas on `nodes`. Damage counts only after two successive
   * reads agree on it.
   */
  private isSettled(suspect: Suspect, views: readonly ReplicaView[], nodes: readonly NodeId[]): boolean {
    const { times, buckets } = this.parts;
    const isThere = buckets().some(({ id }) => id === suspect.key.bucketId);
    const compared = views.filter(({ node }) => nodes.includes(node));
    const before = suspect.verdict;
    const now = judgeKey(suspect.last, compared, this.replicas.length, times.latestMs);
    if (suspect.first.length === 0) suspect.first = compared;
    suspect.last = compared;
    suspect.verdict = now;
    if (!isThere || (now.state === 'equal' && compared.length === nodes.length)) return true;
    if (now.state !== 'damaged' || before.state !== 'damaged' || now.odd.join() !== before.odd.join()) return false;
    for (const node of now.odd) this.odd.add(node);
    if (this.damaged.length < maxShown) this.damaged.push(suspect);
    return true;
  }

  private get sound(): NodeId[] {
    return this.replicas.filter((node) => !this.odd.has(node) && !this.missing.has(node));
  }

  private result(): Compared {
    const [missing, odd] = [[...this.missing].sort(), [...this.odd].sort()];
    const [first] = this.damaged;
    if (first === undefined) return { missing, odd };
    const difference = {
      sides: odd.length > 0 ? [this.sound.sort(), odd] : sidesOf(first.last, this.parts.times.latestMs),
      isDecided: odd.length > 0,
      buckets: [...new Set(this.damaged.map(({ key }) => key.bucketId))].sort((one, other) => one - other),
      arcs: this.damaged.map(({ key }) => arcOf(key)).sort(([one], [other]) => one - other),
    };
    return { missing: missing.filter((node) => !odd.includes(node)), odd, difference };
  }
}

/** The earlier of two range ends. An empty buffer means the end of the bucket. */
const earlier = (one: Buffer, other: Buffer): Buffer =>
  one.length > 0 && (other.length === 0 || Buffer.compare(one, other) < 0) ? one : other;

function differingKeys(own: ReadonlyMap<string, bigint>, theirs: ReadonlyMap<string, bigint>): readonly string[] {
  const keys = new Set([...own.keys(), ...theirs.keys()]);
  return [...keys].filter((key) => own.get(key) !== theirs.get(key));
}

const arcOf = ({ key }: ObjectKey): readonly [start: number, end: number] => [ringHash(key), ringHash(key) + 1];

/** Groups the nodes by their version of a key, the largest group first. */
function sidesOf(views: readonly ReplicaView[], nowMs: number): readonly (readonly NodeId[])[] {
  const sides = new Map<bigint, NodeId[]>();
  for (const { node, object } of [...views].sort((one, other) => (one.node < other.node ? -1 : 1))) {
    const hash = hashOfObject(emptyBytes, object, nowMs);
    sides.set(hash, [...(sides.get(hash) ?? []), node]);
  }
  return [...sides.values()].sort((one, other) => other.length - one.length);
}
