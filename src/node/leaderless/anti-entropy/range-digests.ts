/**
 * Digests of a key range of a shard, computed locally or requested from peers, for the scrub. They form a three-level
 * Merkle tree, so that one differing key among thousands is cheap to find. Keys are grouped by their hash. The scrub
 * compares the digest of the whole range first, then that of each group, and single keys only in the groups that
 * differ.
 */

import {
  type BucketId,
  type ByteReader,
  type ByteWriter,
  emptyBytes,
  hashBytes,
  isRingraftError,
  type NodeId,
  type ShardId,
  TokenBucket,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { isUnreadable, type ShardRangeQuery } from '../../../storage/state-machine/index.js';
import type { LeaderlessContext } from '../context.js';
import { decodeObject } from '../crdt/crdt-object.js';
import { beforeAnyExpiryMs } from '../crdt/expiry.js';
import { PeerRequest } from '../nodes/peers.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { hashOfObject } from './key-digest.js';

const scrubBytesPerSecond = 8 * 1024 * 1024;
const timeoutMs = 15_000;
/** The minimum size of a key and its hash in a response, apart from the key's own bytes. */
const minItemBytes = 10;
/**
 * With the usual thousands of keys in a range, the digests of all groups take about as much space as the keys of one
 * group.
 */
const keyGroupCount = 128;
const allKeyGroups: readonly number[] = Array.from({ length: keyGroupCount }, (_, groupIndex) => groupIndex);
const keyGroupOf = (key: Buffer): number => ringHash(key) % keyGroupCount;
/** Sent in place of a bucket id to ask only whether the replica is complete. */
const noBucket = 0 as BucketId;

export type DigestRange = ShardRangeQuery & { readonly shardId: ShardId; readonly bucketId: BucketId };

/** Object digests by key. Keys are Latin-1 strings, one character per byte. */
type KeyHashes = ReadonlyMap<string, bigint>;

/** Each `sum` is the XOR of the digests of the keys that it covers. */
export type RangeDigest = {
  readonly sum: bigint;
  /** Where the range ends: see `ShardRangeResult`. */
  readonly upTo: Buffer;
  /** Indexed by group number. */
  readonly groups: readonly { readonly sum: bigint; readonly hashes: KeyHashes }[];
};

/** A peer's response: the digest of the range and, if requested, that of each group or the keys of some groups. */
export type PeerDigest = {
  readonly sum: bigint;
  readonly upTo: Buffer;
  readonly sums: readonly bigint[];
  /** Key digests by group: as many of the requested groups as fit into the response, and at least the first. */
  readonly hashes: ReadonlyMap<number, KeyHashes>;
};

export type DigestDetail = 'sum' | 'sums' | readonly number[];

export class RangeDigests {
  private readonly rateLimiter: TokenBucket;

  constructor(private readonly deps: LeaderlessContext) {
    this.rateLimiter = new TokenBucket(deps.clock, scrubBytesPerSecond);
    deps.peers.registerHandler(PeerRequest.Digests, (_, request, respond) => {
      this.onRequest(request, respond).catch(deps.onFatal);
    });
  }

  stop(): void {
    this.rateLimiter.close();
  }

  /**
   * The full digest of a range on `node`; a peer has to send every key. Returns undefined if the replica is incomplete
   * or unreadable, or the node does not respond.
   */
  async fullDigest(node: NodeId, keyRange: DigestRange): Promise<RangeDigest | undefined> {
    if (node === this.deps.preferenceList.nodeId) return this.localDigest(keyRange);
    const groups = allKeyGroups.map(() => ({ sum: 0n, hashes: new Map<string, bigint>() as KeyHashes }));
    let { upTo } = keyRange;
    for (let remainingGroups = allKeyGroups; remainingGroups.length > 0;) {
      const peerDigest = await this.requestDigest(node, { ...keyRange, upTo }, remainingGroups);
      if (peerDigest === undefined || peerDigest.hashes.size === 0) return undefined;
      // The remaining groups must cover the same range as the first response.
      upTo = peerDigest.upTo;
      for (const [groupIndex, hashes] of peerDigest.hashes)
        groups[groupIndex] = { sum: xorOf(hashes.values()), hashes };
      remainingGroups = remainingGroups.filter((groupIndex) => !peerDigest.hashes.has(groupIndex));
    }
    return { sum: xorOf(groups.map(({ sum }) => sum)), upTo, groups };
  }

  private async localDigest({ shardId, bucketId, ...query }: DigestRange): Promise<RangeDigest | undefined> {
    const { store, localReplicas, hybridClock } = this.deps;
    const replica = localReplicas.get(shardId);
    if (replica?.isComplete !== true) return undefined;
    if (bucketId === noBucket) return { sum: 0n, groups: [], upTo: emptyBytes };
    try {
      const { pairs, upTo, bytes } = await store.readRingRange(shardId, bucketId, query);
      const { fastestWallClockMs } = hybridClock;
      const groups = allKeyGroups.map(() => ({ sum: 0n, hashes: new Map<string, bigint>() }));
      for (const { key, value } of pairs) {
        const hash = this.hashAndCompact(replica, bucketId, key, value, fastestWallClockMs);
        const group = groups[keyGroupOf(key)];
        if (hash === 0n || group === undefined) continue;
        group.hashes.set(key.toString('latin1'), hash);
        group.sum ^= hash;
      }
      await this.rateLimiter.acquire(bytes);
      return { sum: xorOf(groups.map(({ sum }) => sum)), upTo, groups };
    } catch (error) {
      // The replica has been marked as damaged, or has been removed meanwhile.
      if (isUnreadable(error) || isRingraftError(error, 'WRONG_SHARD')) return undefined;
      throw error;
    }
  }

  /** As a side effect, strips causal contexts that are no longer needed, such as those of deleted keys. */
  private hashAndCompact(
    replica: StoredReplica,
    bucketId: BucketId,
    key: Buffer,
    value: Buffer,
    latestMs: number,
  ): bigint {
    const object = decodeObject(value);
    if (object.entries.length === 0 || object.context.size > 0)
      replica.compact({ bucketId, key }, beforeAnyExpiryMs, () => {});
    return hashOfObject(key, object, latestMs);
  }

  /**
   * Requests a digest from a peer. Returns undefined if its replica is incomplete or unreadable, or it does not
   * respond.
   */
  requestDigest(node: NodeId, keyRange: DigestRange, detail: DigestDetail): Promise<PeerDigest | undefined> {
    const write = (writer: ByteWriter): void => {
      writer.varint(keyRange.shardId);
      writer.varint(keyRange.bucketId);
      writer.lengthPrefixed(keyRange.after);
      writer.lengthPrefixed(keyRange.upTo);
      writer.varint(keyRange.maxBytes);
      writeDetail(writer, detail);
    };
    return new Promise((resolve) =>
      this.deps.peers.sendRequest(
        node,
        PeerRequest.Digests,
        write,
        (response) => resolve(typeof response === 'string' || response.u8() === 0 ? undefined : readDigest(response)),
        timeoutMs,
      ),
    );
  }

  /** Whether the node responds and its replica is complete. */
  async isReplicaComplete(node: NodeId, shardId: ShardId): Promise<boolean> {
    if (node === this.deps.preferenceList.nodeId) return this.deps.localReplicas.get(shardId)?.isComplete === true;
    const emptyRange = { shardId, bucketId: noBucket, after: emptyBytes, upTo: emptyBytes, maxBytes: 0 };
    return (await this.requestDigest(node, emptyRange, 'sum')) !== undefined;
  }

  private async onRequest(request: ByteReader, respond: (write: (writer: ByteWriter) => void) => void): Promise<void> {
    const keyRange: DigestRange = {
      shardId: request.varint() as ShardId,
      bucketId: request.varint() as BucketId,
      after: Buffer.from(request.lengthPrefixed()),
      upTo: Buffer.from(request.lengthPrefixed()),
      maxBytes: request.varint(),
    };
    const detail = readDetail(request);
    const digest = await this.localDigest(keyRange);
    respond((writer) => {
      writer.u8(digest === undefined ? 0 : 1);
      if (digest !== undefined) writeDigest(writer, digest, detail, this.deps.peers.maxBytes);
    });
  }
}

function xorOf(hashes: Iterable<bigint>): bigint {
  let sum = 0n;
  for (const hash of hashes) sum ^= hash;
  return sum;
}

const detailCodes = { sum: 0, sums: 1, keys: 2 } as const;

function writeDetail(writer: ByteWriter, detail: DigestDetail): void {
  writer.u8(typeof detail === 'string' ? detailCodes[detail] : detailCodes.keys);
  if (typeof detail === 'string') return;
  writer.varint(detail.length);
  for (const group of detail) writer.varint(group);
}

function readDetail(reader: ByteReader): DigestDetail {
  const detail = reader.u8();
  if (detail !== detailCodes.keys) return detail === detailCodes.sums ? 'sums' : 'sum';
  const groups: number[] = [];
  for (let remaining = reader.itemCount(1); remaining > 0; remaining--) groups.push(reader.varint());
  return groups;
}

function writeDigest(
  writer: ByteWriter,
  { sum, upTo, groups }: RangeDigest,
  detail: DigestDetail,
  maxBytes: number,
): void {
  writer.hash(sum);
  writer.lengthPrefixed(upTo);
  writer.varint(detail === 'sums' ? groups.length : 0);
  if (detail === 'sums') for (const group of groups) writer.hash(group.sum);
  if (typeof detail === 'string') return;
  for (const groupIndex of detail) {
    const { hashes } = groups[groupIndex] ?? { hashes: new Map<string, bigint>() };
    let bytes = 0;
    for (const key of hashes.keys()) bytes += key.length + minItemBytes;
    if (groupIndex !== detail[0] && writer.length + bytes > maxBytes) return;
    writer.varint(groupIndex);
    writer.varint(hashes.size);
    for (const [key, hash] of hashes) {
      writer.latin1(key);
      writer.hash(hash);
    }
  }
}

function readDigest(reader: ByteReader): PeerDigest {
  const sum = reader.hash();
  const upTo = Buffer.from(reader.lengthPrefixed());
  const sums: bigint[] = [];
  for (let remaining = reader.itemCount(hashBytes); remaining > 0; remaining--) sums.push(reader.hash());
  const hashes = new Map<number, KeyHashes>();
  while (reader.hasMore) {
    const group = new Map<string, bigint>();
    hashes.set(reader.varint(), group);
    for (let remaining = reader.itemCount(minItemBytes - 1); remaining > 0; remaining--)
      group.set(reader.latin1(), reader.hash());
  }
  return { sum, upTo, sums, hashes };
}
