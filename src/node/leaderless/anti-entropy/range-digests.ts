/**
 * Digests of a key range of a shard, computed locally or requested from peers, for the scrub. They form a three-level
 * Merkle tree, so that one differing key among thousands is cheap to find. Keys are grouped by their hash. The scrub
 * compares the digest of the whole range first, then that of each group, and single keys only in the groups that
 * differ.
 */
import {
  type BucketId,
  type Clock,
  emptyBytes,
  isRingraftError,
  type NodeId,
  type ShardId,
  TokenBucket,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { isUnreadable, type ShardRangeQuery, type StateMachine } from '../../../storage/state-machine/index.js';
import { type ByteReader, type ByteWriter, hashBytes } from '../crdt/bytes.js';
import { decodeObject } from '../crdt/crdt-object.js';
import { beforeAnyExpiryMs } from '../crdt/expiry.js';
import type { HybridClock } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { hashOfObject } from './key-digest.js';

const bytesPerSecond = 8 * 1024 * 1024;
const timeoutMs = 15_000;
/** The minimum size of a key and its hash in a response, apart from the key's own bytes. */
const minItemBytes = 10;
/**
 * With the usual thousands of keys in a range, the digests of all groups take about as much space as the keys of one
 * group.
 */
const groupCount = 128;
const allGroups: readonly number[] = Array.from({ length: groupCount }, (_, at) => at);
const groupOf = (key: Buffer): number => ringHash(key) % groupCount;
/** Sent in place of a bucket id to ask only whether the replica is complete. */
const noBucket = 0 as BucketId;

export type KeyRange = ShardRangeQuery & { readonly shardId: ShardId; readonly bucketId: BucketId };

/** Object digests by key. Keys are Latin-1 strings, one character per byte. */
type Hashes = ReadonlyMap<string, bigint>;

/** Each `sum` is the XOR of the digests of the keys that it covers. */
export type RangeDigest = {
  readonly sum: bigint;
  /** Where the range ends: see `ShardRangeResult`. */
  readonly upTo: Buffer;
  /** Indexed by group number. */
  readonly groups: readonly { readonly sum: bigint; readonly hashes: Hashes }[];
};

/** A peer's response: the digest of the range and, if requested, that of each group or the keys of some groups. */
export type PeerDigest = {
  readonly sum: bigint;
  readonly upTo: Buffer;
  readonly sums: readonly bigint[];
  /** Key digests by group: as many of the requested groups as fit into the response, and at least the first. */
  readonly hashes: ReadonlyMap<number, Hashes>;
};

export type DigestDetail = 'sum' | 'sums' | readonly number[];

export type RangeDigestsParts = {
  readonly clock: Clock;
  readonly copies: ReplicaSet;
  readonly peers: LeaderlessPeers;
  readonly places: Pick<PreferenceList, 'nodeId'>;
  readonly store: StateMachine;
  readonly times: Pick<HybridClock, 'latestMs'>;
  readonly onFatal: (error: unknown) => void;
};

export class RangeDigests {
  private readonly pace: TokenBucket;

  constructor(private readonly parts: RangeDigestsParts) {
    this.pace = new TokenBucket(parts.clock, bytesPerSecond);
    parts.peers.answer(PeerRequest.Compare, (_, request, answer) => {
      this.onRequest(request, answer).catch(parts.onFatal);
    });
  }

  stop(): void {
    this.pace.close();
  }

  /**
   * The full digest of a range on `node`; a peer has to send every key. Returns undefined if the replica is incomplete
   * or unreadable, or the node does not respond.
   */
  async whole(node: NodeId, keyRange: KeyRange): Promise<RangeDigest | undefined> {
    if (node === this.parts.places.nodeId) return this.own(keyRange);
    const groups = allGroups.map(() => ({ sum: 0n, hashes: new Map<string, bigint>() as Hashes }));
    let { upTo } = keyRange;
    for (let left = allGroups; left.length > 0; ) {
      const told = await this.of(node, { ...keyRange, upTo }, left);
      if (told === undefined || told.hashes.size === 0) return undefined;
      // The remaining groups must cover the same range as the first response.
      upTo = told.upTo;
      for (const [at, hashes] of told.hashes) groups[at] = { sum: sumOf(hashes.values()), hashes };
      left = left.filter((at) => !told.hashes.has(at));
    }
    return { sum: sumOf(groups.map(({ sum }) => sum)), upTo, groups };
  }

  private async own({ shardId, bucketId, ...query }: KeyRange): Promise<RangeDigest | undefined> {
    const { store, copies, times } = this.parts;
    const copy = copies.get(shardId);
    if (copy?.isWhole !== true) return undefined;
    if (bucketId === noBucket) return { sum: 0n, groups: [], upTo: emptyBytes };
    try {
      const { pairs, upTo, bytes } = await store.stretch(shardId, bucketId, query);
      const { latestMs } = times;
      const groups = allGroups.map(() => ({ sum: 0n, hashes: new Map<string, bigint>() }));
      for (const { key, value } of pairs) {
        const hash = this.hashOf(copy, bucketId, key, value, latestMs);
        const group = groups[groupOf(key)];
        if (hash === 0n || group === undefined) continue;
        group.hashes.set(key.toString('latin1'), hash);
        group.sum ^= hash;
      }
      await this.pace.take(bytes);
      return { sum: sumOf(groups.map(({ sum }) => sum)), upTo, groups };
    } catch (error) {
      // The replica has been marked as damaged, or has been removed meanwhile.
      if (isUnreadable(error) || isRingraftError(error, 'WRONG_SHARD')) return undefined;
      throw error;
    }
  }

  /** As a side effect, strips causal contexts that are no longer needed, such as those of deleted keys. */
  private hashOf(copy: StoredReplica, bucketId: BucketId, key: Buffer, value: Buffer, latestMs: number): bigint {
    const object = decodeObject(value);
    if (object.entries.length === 0 || object.context.size > 0)
      copy.tidy({ bucketId, key }, beforeAnyExpiryMs, () => {});
    return hashOfObject(key, object, latestMs);
  }

  /**
   * Requests a digest from a peer. Returns undefined if its replica is incomplete or unreadable, or it does not
   * respond.
   */
  of(node: NodeId, keyRange: KeyRange, detail: DigestDetail): Promise<PeerDigest | undefined> {
    const write = (writer: ByteWriter): void => {
      writer.count(keyRange.shardId);
      writer.count(keyRange.bucketId);
      writer.piece(keyRange.after);
      writer.piece(keyRange.upTo);
      writer.count(keyRange.maxBytes);
      writeDetail(writer, detail);
    };
    return new Promise((resolve) =>
      this.parts.peers.ask(
        node,
        PeerRequest.Compare,
        write,
        (answer) => resolve(typeof answer === 'string' || answer.u8() === 0 ? undefined : readDigest(answer)),
        timeoutMs,
      ),
    );
  }

  /** Whether the node responds and its replica is complete. */
  async isWhole(node: NodeId, shardId: ShardId): Promise<boolean> {
    if (node === this.parts.places.nodeId) return this.parts.copies.get(shardId)?.isWhole === true;
    const nothing = { shardId, bucketId: noBucket, after: emptyBytes, upTo: emptyBytes, maxBytes: 0 };
    return (await this.of(node, nothing, 'sum')) !== undefined;
  }

  private async onRequest(request: ByteReader, answer: (write: (writer: ByteWriter) => void) => void): Promise<void> {
    const keyRange: KeyRange = {
      shardId: request.count() as ShardId,
      bucketId: request.count() as BucketId,
      after: Buffer.from(request.piece()),
      upTo: Buffer.from(request.piece()),
      maxBytes: request.count(),
    };
    const detail = readDetail(request);
    const digest = await this.own(keyRange);
    answer((writer) => {
      writer.u8(digest === undefined ? 0 : 1);
      if (digest !== undefined) writeDigest(writer, digest, detail, this.parts.peers.maxBytes);
    });
  }
}

function sumOf(hashes: Iterable<bigint>): bigint {
  let sum = 0n;
  for (const hash of hashes) sum ^= hash;
  return sum;
}

const details = { sum: 0, sums: 1, keys: 2 } as const;

function writeDetail(writer: ByteWriter, detail: DigestDetail): void {
  writer.u8(typeof detail === 'string' ? details[detail] : details.keys);
  if (typeof detail === 'string') return;
  writer.count(detail.length);
  for (const group of detail) writer.count(group);
}

function readDetail(reader: ByteReader): DigestDetail {
  const detail = reader.u8();
  if (detail !== details.keys) return detail === details.sums ? 'sums' : 'sum';
  const groups: number[] = [];
  for (let left = reader.countOf(1); left > 0; left--) groups.push(reader.count());
  return groups;
}

function writeDigest(
  writer: ByteWriter,
  { sum, upTo, groups }: RangeDigest,
  detail: DigestDetail,
  maxBytes: number,
): void {
  writer.hash(sum);
  writer.piece(upTo);
  writer.count(detail === 'sums' ? groups.length : 0);
  if (detail === 'sums') for (const group of groups) writer.hash(group.sum);
  if (typeof detail === 'string') return;
  for (const at of detail) {
    const { hashes } = groups[at] ?? { hashes: new Map<string, bigint>() };
    let bytes = 0;
    for (const key of hashes.keys()) bytes += key.length + minItemBytes;
    if (at !== detail[0] && writer.length + bytes > maxBytes) return;
    writer.count(at);
    writer.count(hashes.size);
    for (const [key, hash] of hashes) {
      writer.latin1(key);
      writer.hash(hash);
    }
  }
}

function readDigest(reader: ByteReader): PeerDigest {
  const sum = reader.hash();
  const upTo = Buffer.from(reader.piece());
  const sums: bigint[] = [];
  for (let left = reader.countOf(hashBytes); left > 0; left--) sums.push(reader.hash());
  const hashes = new Map<number, Hashes>();
  while (reader.hasMore) {
    const group = new Map<string, bigint>();
    hashes.set(reader.count(), group);
    for (let left = reader.countOf(minItemBytes - 1); left > 0; left--) group.set(reader.latin1(), reader.hash());
  }
  return { sum, upTo, sums, hashes };
}
