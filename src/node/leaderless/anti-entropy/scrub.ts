/**
 * Compares the copies of one shard, once: all go through it together, stretch by stretch, and compare hashes. Where these differ it goes on key
 * by key (`key-verdict.ts`), and looks again until it is certain.
 */
import { type BucketId, type Clock, emptyBytes, type NodeId, pause, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { MapBucket, ReplicaDifference } from '../../../protocol/wire/index.js';
import type { CopyView, ReadCoordinator } from '../coordinator/reads.js';
import type { HybridClock } from '../nodes/hybrid-clock.js';
import type { ObjectKey } from '../replicas/object-key.js';
import { hashOfObject } from './key-digest.js';
import { judgeKey, type KeyVerdict, lateOnes } from './key-verdict.js';
import type { KeyRange, RangeDigest, RangeDigests, Told, Wish } from './range-digests.js';

/** Few questions for many keys; and none that takes long to answer. */
const maxStretchBytes = 2 * 1024 * 1024;
/** Others may have more there than the copy here: then the stretch ends earlier. */
const slack = 2;
/** Keys that are looked at together: most of them turn out to be equal. */
const maxSuspects = 64;
const lookAgainMs = 400;
/** Looks after which none of the keys has turned out to be anything. */
const maxVainLooks = 8;
/** Of keys that differ for good; whoever looks for them needs no more. */
const maxShown = 8;

export type ScrubParts = {
  readonly clock: Clock;
  readonly times: Pick<HybridClock, 'latestMs'>;
  readonly digests: Pick<RangeDigests, 'whole' | 'of' | 'isWhole'>;
  readonly reads: Pick<ReadCoordinator, 'views'>;
  /** Leaderless ones there are. */
  readonly buckets: () => readonly MapBucket[];
  readonly isStopped: () => boolean;
};

export type Compared = {
  /** Copies that are away, not whole, or far behind. */
  readonly missing: readonly NodeId[];
  /** Copies that contradict a majority. */
  readonly odd: readonly NodeId[];
  readonly difference?: ReplicaDifference;
};

/** A key that differs, and what its copies showed when it was looked at first, and last. */
type Suspect = { readonly key: ObjectKey; first: readonly CopyView[]; last: readonly CopyView[]; verdict: KeyVerdict };

export class Scrub {
  private readonly missing = new Set<NodeId>();
  private readonly odd = new Set<NodeId>();
  private readonly damaged: Suspect[] = [];
  /** The copy that the others are compared with: that of this node, unless it is not whole. */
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
        const found = await this.compareStretch(bucketId, after);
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

  /** Where the reference is wrong it says nothing of the others; and where enough is known to differ the rest need not be looked at. */
  private get isGoingOn(): boolean {
    const isGood = !this.odd.has(this.reference) && !this.missing.has(this.reference);
    return isGood && this.damaged.length < maxShown && !this.parts.isStopped();
  }

  /** All but the reference. An odd one is filled anew, whatever else it has. */
  private get others(): readonly NodeId[] {
    return this.replicas.filter((node) => node !== this.reference && !this.missing.has(node) && !this.odd.has(node));
  }

  private async compareStretch(
    bucketId: BucketId,
    after: Buffer,
  ): Promise<{ readonly differing: ReadonlySet<string>; readonly upTo: Buffer } | undefined> {
    const { digests } = this.parts;
    const stretch: KeyRange = { shardId: this.shardId, bucketId, after, upTo: emptyBytes, maxBytes: maxStretchBytes };
    const own = await digests.whole(this.reference, stretch);
    if (own === undefined) {
      // Nobody else has compared the others either.
      for (const node of this.replicas) this.missing.add(node);
      return undefined;
    }
    const wide = { ...stretch, upTo: own.upTo, maxBytes: slack * maxStretchBytes };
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

  /** First the groups whose sums differ, then the keys in them. */
  private async findDiffering(
    node: NodeId,
    stretch: KeyRange,
    own: RangeDigest,
    found: (key: string) => void,
  ): Promise<void> {
    const sums = (await this.askAll([node], stretch, 'sums')).get(node)?.sums ?? [];
    let groups = sums.flatMap((sum, at) => (sum === own.groups[at]?.sum ? [] : [at]));
    while (groups.length > 0) {
      const told = (await this.askAll([node], stretch, groups)).get(node)?.hashes;
      if (told === undefined || told.size === 0) return;
      for (const [at, hashes] of told) {
        for (const key of differingKeys(own.groups[at]?.hashes ?? new Map(), hashes)) found(key);
      }
      groups = groups.filter((at) => !told.has(at));
    }
  }

  /** Whoever does not answer is missing from now on. */
  private async askAll(nodes: readonly NodeId[], stretch: KeyRange, wish: Wish): Promise<ReadonlyMap<NodeId, Told>> {
    const told = new Map<NodeId, Told>();
    const ask = async (node: NodeId): Promise<void> => {
      const digest = await this.parts.digests.of(node, stretch, wish);
      if (digest === undefined) this.missing.add(node);
      else told.set(node, digest);
    };
    await Promise.all(nodes.map(ask));
    return told;
  }

  /** Looks at the keys again and again, until each is equal or certain to be damaged, or nothing more comes of it. */
  private async judge(keys: readonly ObjectKey[]): Promise<void> {
    const { clock, isStopped } = this.parts;
    let open: Suspect[] = keys.map((key) => ({ key, first: [], last: [], verdict: { state: 'open' } }));
    for (let vain = 0; vain < maxVainLooks && open.length > 0 && !isStopped(); vain++) {
      const views = await Promise.all(open.map(({ key }) => this.parts.reads.views(key)));
      const nodes = [this.reference, ...this.others];
      const left = open.filter((suspect, at) => !this.isSettled(suspect, views[at] as readonly CopyView[], nodes));
      if (left.length < open.length) vain = -1;
      open = left;
      if (open.length > 0) await pause(clock, lookAgainMs);
    }
    // Keys that are written all the time are none of these.
    for (const { first, last } of open) {
      for (const node of this.others) if (!last.some((view) => view.node === node)) this.missing.add(node);
      for (const node of lateOnes(first, last)) this.missing.add(node);
    }
  }

  /** Of what these nodes show. Damage counts once it was seen twice. */
  private isSettled(suspect: Suspect, views: readonly CopyView[], nodes: readonly NodeId[]): boolean {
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

/** The place that comes first; the empty one is the end. */
const earlier = (one: Buffer, other: Buffer): Buffer =>
  one.length > 0 && (other.length === 0 || Buffer.compare(one, other) < 0) ? one : other;

function differingKeys(own: ReadonlyMap<string, bigint>, theirs: ReadonlyMap<string, bigint>): readonly string[] {
  const keys = new Set([...own.keys(), ...theirs.keys()]);
  return [...keys].filter((key) => own.get(key) !== theirs.get(key));
}

const arcOf = ({ key }: ObjectKey): readonly [start: number, end: number] => [ringHash(key), ringHash(key) + 1];

/** Nodes whose copies show the same of a key, the most of them first. */
function sidesOf(views: readonly CopyView[], nowMs: number): readonly (readonly NodeId[])[] {
  const sides = new Map<bigint, NodeId[]>();
  for (const { node, object } of [...views].sort((one, other) => (one.node < other.node ? -1 : 1))) {
    const hash = hashOfObject(emptyBytes, object, nowMs);
    sides.set(hash, [...(sides.get(hash) ?? []), node]);
  }
  return [...sides.values()].sort((one, other) => other.length - one.length);
}
