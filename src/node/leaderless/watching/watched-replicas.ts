/**
 * The data source for watches on leaderless buckets. It returns either the keys that changed since the watcher's
 * version vectors, or a page of a full listing. Any node can serve a watch: it reads its own replicas, and asks peers
 * for the other shards.
 *
 * Invariants:
 * 1. Every dot that a response reports as seen is reflected in that response or an earlier one, and is on disk.
 * 2. If some dots since the watcher's position are no longer in memory, the response sets `needsFullListing`.
 */

import {
  append,
  type BucketId,
  type ByteReader,
  type ByteWriter,
  emptyBytes,
  keyAfter,
  type NodeId,
  prefixEnd,
  type ShardId,
} from '../../../base/index.js';
import { WildcardFilter } from '../../../protocol/wire/index.js';
import { PageBudget } from '../../../storage/state-machine/index.js';
import { scanKeyRange } from '../anti-entropy/key-ranges.js';
import type { LeaderlessContext } from '../context.js';
import { type CrdtObject, decodeObject, encodeObject } from '../crdt/crdt-object.js';
import { readVersionVector, type VersionVector, writeVersionVector } from '../crdt/version-vector.js';
import { PeerRequest } from '../nodes/peers.js';
import { keyNameOf, type ObjectKey } from '../replicas/object-key.js';
import type { LayoutArcs } from '../replicas/shard-layout.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { LostDotDetector, type SeenShard } from './lost-dots.js';

export type WatchedKeys = {
  readonly bucketId: BucketId;
  readonly prefix: Buffer;
  readonly isExact: boolean;
  readonly filter?: WildcardFilter | undefined;
};
export type KeyWithObject = { readonly key: Buffer; readonly object: CrdtObject };

type WatchedShardState = {
  readonly shardId: ShardId;
  readonly seen: VersionVector;
  readonly needsFullListing: boolean;
};

export type WatchReadResult = {
  /** Unordered for changes, and sorted by key for a listing. */
  readonly keys: readonly KeyWithObject[];
  /** The shards that a reachable node could serve. */
  readonly shards: readonly WatchedShardState[];
  /** For a listing: the key after which the next page starts; undefined on the last page. */
  readonly resumeAfter: Buffer | undefined;
  /** For changes: further shards of this node were left for the next request. */
  readonly hasMore?: boolean;
};

const timeoutMs = 1000;
const maxKeys = 1000;
const maxBytes = 256 * 1024;
/**
 * An upper bound on the encoded size of a shard header, of an actor with its number, or of the lengths of a key and its
 * object.
 */
const headerBytes = 16;
const emptyResult: WatchReadResult = { keys: [], shards: [], resumeAfter: undefined };

/**
 * A watcher's position: its version vector for each shard. `after` is set during a full listing, and is the last key
 * that the watcher has received.
 */
export type WatcherPosition = {
  readonly keys: WatchedKeys;
  readonly shards: readonly { readonly shardId: ShardId; readonly seen: VersionVector }[];
  readonly after: Buffer | undefined;
};

export class WatchedReplicas {
  private readonly lostDotDetector: LostDotDetector;
  /** The cluster's time, by which expired values are hidden. */
  readonly wallMs = (): number => this.deps.clock.wallMs();

  constructor(private readonly deps: LeaderlessContext) {
    this.lostDotDetector = new LostDotDetector(deps);
    deps.peers.registerHandler(PeerRequest.WatchChanges, (_, request, respond) => {
      this.readLocal(readPosition(request), deps.peers.maxBytes).then(
        (result) => respond((writer) => writeWatchResult(writer, result)),
        deps.onFatal,
      );
    });
  }

  /**
   * Registers the callback for every local change to a leaderless key. It is called just before the object is updated.
   */
  onKeyChange(onChange: (bucketId: BucketId, key: Buffer) => void): void {
    this.deps.localReplicas.onDot = (_, { bucketId, key }) => onChange(bucketId, key);
  }

  /** The shards of this node's leaderless data. A later split does not change the returned object. */
  get arcs(): Pick<LayoutArcs, 'shards' | 'shardAt' | 'foundingCount'> {
    return this.deps.layout.arcs;
  }

  /** Whether this node has a complete replica of the shard. Changes of other shards must be polled from peers. */
  hasCompleteReplica(shardId: ShardId): boolean {
    return this.deps.preferenceList.isReplica(shardId) && this.deps.localReplicas.isComplete(shardId);
  }

  /**
   * Whether some of these dots no longer exist on any node; undefined if a node that may have them does not respond.
   */
  hasLostDots(shards: readonly SeenShard[]): Promise<boolean | undefined> {
    return this.lostDotDetector.hasLostDots(shards);
  }

  /** `admit` is awaited before changed keys are read on this node, and may reject. */
  async read({ keys, shards, after }: WatcherPosition, admit?: () => Promise<void>): Promise<WatchReadResult> {
    const byNode = new Map<NodeId, WatcherPosition['shards'][number][]>();
    for (const shard of shards) {
      const node = this.nodeFor(shard.shardId);
      const nodeShards = byNode.get(node);
      if (nodeShards === undefined) byNode.set(node, [shard]);
      else nodeShards.push(shard);
    }
    const results = await Promise.all(
      [...byNode].map(([node, nodeShards]) => {
        const position = { keys, shards: nodeShards, after };
        return node === this.deps.preferenceList.nodeId
          ? this.readLocal(position, undefined, admit)
          : this.readRemote(node, position);
      }),
    );
    return after === undefined
      ? this.fetchForgottenFromPeers(keys, shards, joinResults(results))
      : mergedPages(results);
  }

  /**
   * Asks other replicas for the shards whose changes were forgotten. A node that has just restarted remembers few dots,
   * but a peer may have them.
   */
  private async fetchForgottenFromPeers(
    keys: WatchedKeys,
    shards: WatcherPosition['shards'],
    result: WatchReadResult,
  ): Promise<WatchReadResult> {
    const { preferenceList, peers } = this.deps;
    const forgottenShards = new Set(
      result.shards.flatMap(({ shardId, needsFullListing }) => (needsFullListing ? shardId : [])),
    );
    if (forgottenShards.size === 0) return result;
    const recovered = new Map<ShardId, WatchReadResult>();
    for (const node of preferenceList.otherNodes.filter((peer) => !peers.isUnreachable(peer))) {
      const shardsToAsk = shards.filter(
        ({ shardId }) =>
          forgottenShards.has(shardId) && !recovered.has(shardId) && preferenceList.isReplica(shardId, node),
      );
      if (shardsToAsk.length === 0) continue;
      const response = await this.readRemote(node, { keys, shards: shardsToAsk, after: undefined });
      for (const shard of response.shards) {
        const shardKeys = response.keys.filter(({ key }) => preferenceList.shardOf({ key }) === shard.shardId);
        if (!shard.needsFullListing)
          recovered.set(shard.shardId, { keys: shardKeys, shards: [shard], resumeAfter: undefined });
      }
    }
    const keptShards = result.shards.filter(({ shardId }) => !recovered.has(shardId));
    const keptKeys = result.keys.filter(({ key }) => !recovered.has(preferenceList.shardOf({ key })));
    return joinResults([{ ...result, keys: keptKeys, shards: keptShards }, ...recovered.values()]);
  }

  private nodeFor(shardId: ShardId): NodeId {
    const { preferenceList, peers } = this.deps;
    if (this.hasCompleteReplica(shardId)) return preferenceList.nodeId;
    const peerNodes = preferenceList.replicasOf(shardId).filter((node) => node !== preferenceList.nodeId);
    return peerNodes.find((node) => !peers.isUnreachable(node)) ?? peerNodes[0] ?? preferenceList.nodeId;
  }

  private readRemote(node: NodeId, position: WatcherPosition): Promise<WatchReadResult> {
    return new Promise((resolve) =>
      this.deps.peers.sendRequest(
        node,
        PeerRequest.WatchChanges,
        (writer) => writePosition(writer, position),
        (response) => resolve(typeof response === 'string' ? emptyResult : readWatchResult(response)),
        timeoutMs,
      ),
    );
  }

  /**
   * Serves the request from the local replicas. `capacityBytes` is the capacity of the response message, if a peer is
   * asking.
   */
  private async readLocal(
    position: WatcherPosition,
    capacityBytes?: number,
    admit?: () => Promise<void>,
  ): Promise<WatchReadResult> {
    const shards = position.shards.filter(({ shardId }) => this.hasCompleteReplica(shardId));
    const result = await (position.after === undefined
      ? this.readChanges(position.keys, shards, capacityBytes, admit)
      : this.readListingPage({ ...position, shards }));
    // Data is returned only once it is durable in the log.
    const isDurable = shards.every(({ shardId }) => this.deps.localReplicas.get(shardId)?.isDurable !== false);
    if (!isDurable) await new Promise<void>((resolve) => this.deps.journal.afterDurable(resolve));
    return result;
  }

  /**
   * A shard whose changes do not fit is reported as `needsFullListing`, so that the watcher gets a full listing in pages.
   */
  private async readChanges(
    keys: WatchedKeys,
    requestedShards: WatcherPosition['shards'],
    capacityBytes: number | undefined,
    admit?: () => Promise<void>,
  ): Promise<WatchReadResult> {
    const { localReplicas, preferenceList } = this.deps;
    const changedObjects: KeyWithObject[] = [];
    const shards: WatchedShardState[] = [];
    const headerCount = requestedShards.reduce(
      (sum, { shardId }) => sum + 2 + (localReplicas.get(shardId)?.state.clock.base.size ?? 0),
      0,
    );
    const maxShardBytes = 2 * this.deps.peers.maxBytes;
    let remainingBytes =
      capacityBytes === undefined ? maxShardBytes : Math.max(0, capacityBytes - headerCount * headerBytes);
    for (const { shardId, seen } of requestedShards) {
      // The page for a local watcher is full.
      if (capacityBytes === undefined && remainingBytes <= maxShardBytes / 2)
        return { keys: changedObjects, shards, resumeAfter: undefined, hasMore: true };
      const replica = localReplicas.get(shardId);
      const changes =
        replica === undefined ? { keys: [], seen, needsFullListing: false } : changedKeysOf(replica, keys, seen);
      // A half also has dots of the other halves' keys, which it does not report.
      const changedKeys = changes.keys.filter((key) => preferenceList.shardOf(key) === shardId);
      if (changedKeys.length > 0) await admit?.();
      // The replica may have been removed during the wait. It would then report its keys as deleted, or never respond.
      if (localReplicas.get(shardId) !== replica || !this.hasCompleteReplica(shardId)) continue;
      const loaded =
        replica === undefined
          ? noKeys
          : await readKeys(replica, changedKeys, capacityBytes === undefined ? maxShardBytes : remainingBytes);
      append(changedObjects, loaded?.keys ?? []);
      remainingBytes -= loaded?.bytes ?? 0;
      shards.push({ shardId, seen: changes.seen, needsFullListing: changes.needsFullListing || loaded === undefined });
    }
    return { keys: changedObjects, shards, resumeAfter: undefined };
  }

  /** Reads one page of a full listing. The clocks are taken first, so that the page reflects every dot in them. */
  private async readListingPage({
    keys: { bucketId, prefix, isExact, filter },
    shards: requestedShards,
    after = emptyBytes,
  }: WatcherPosition): Promise<WatchReadResult> {
    const { localReplicas, preferenceList, store } = this.deps;
    const shards = requestedShards.map(({ shardId }) => {
      const seen: VersionVector = localReplicas.get(shardId)?.state.clock.base ?? new Map();
      return { shardId, seen, needsFullListing: false };
    });
    if (shards.length === 0) return emptyResult;
    const shardIds = new Set(shards.map(({ shardId }) => shardId));
    const accept = (key: Buffer): boolean =>
      filter?.matches(key) !== false && shardIds.has(preferenceList.shardOf({ key }));
    const page = await scanKeyRange(store, bucketId, after, accept, {
      ...(filter && { budget: new PageBudget() }),
      keys: maxKeys,
      bytes: maxBytes,
      keysOnly: false,
      gte: prefix,
      lt: isExact ? keyAfter(prefix) : prefixEnd(prefix),
    });
    const keys = page.pairs.map(({ key, value }) => ({
      key: Buffer.from(key),
      object: decodeObject(Buffer.from(value)),
    }));
    return { keys, shards, resumeAfter: page.more ? Buffer.from(page.resumeAfter) : undefined };
  }
}

type ChangedKeys = {
  readonly keys: readonly ObjectKey[];
  readonly seen: VersionVector;
  readonly needsFullListing: boolean;
};

/** Finds the watched keys that were written by dots beyond `watcherSeen`. */
function changedKeysOf(
  { state, dotKeyMap }: StoredReplica,
  { bucketId, prefix, isExact, filter }: WatchedKeys,
  watcherSeen: VersionVector,
): ChangedKeys {
  const seen = state.clock.base;
  let missingDots = 0;
  for (const [actor, counter] of seen) missingDots += Math.max(0, counter - (watcherSeen.get(actor) ?? 0));
  if (missingDots === 0) return { keys: [], seen, needsFullListing: false };
  const keys = new Map<string, ObjectKey>();
  dotKeyMap.forEachInMemory((actor, counter, dotKey) => {
    if (counter <= (watcherSeen.get(actor) ?? 0) || counter > (seen.get(actor) ?? 0)) return;
    missingDots--;
    if (dotKey.bucketId !== bucketId) return;
    const isSelected = isExact ? dotKey.key.equals(prefix) : dotKey.key.subarray(0, prefix.length).equals(prefix);
    if (isSelected && filter?.matches(dotKey.key) !== false)
      keys.set(keyNameOf(dotKey), { bucketId, key: Buffer.from(dotKey.key) });
  });
  return { keys: [...keys.values()], seen, needsFullListing: missingDots > 0 };
}

const bytesOf = ({ key, object }: KeyWithObject): number => headerBytes + key.length + encodeObject(object).length;

const readKey = (replica: StoredReplica, key: ObjectKey): Promise<KeyWithObject> =>
  new Promise((resolve) => replica.readObject(key, (object) => resolve({ key: key.key, object })));

const noKeys = { keys: [], bytes: 0 };

/** Reads the objects of the keys. Stops and returns undefined if there are too many, or they exceed `maxBytes`. */
async function readKeys(
  replica: StoredReplica,
  keys: readonly ObjectKey[],
  maxBytes: number,
): Promise<{ readonly keys: readonly KeyWithObject[]; readonly bytes: number } | undefined> {
  if (keys.length > maxKeys) return undefined;
  const objects: KeyWithObject[] = [];
  let bytes = 0;
  for (const key of keys) {
    const keyWithObject = await readKey(replica, key);
    bytes += bytesOf(keyWithObject);
    if (bytes > maxBytes) return undefined;
    objects.push(keyWithObject);
  }
  return { keys: objects, bytes };
}

const joinResults = (results: readonly WatchReadResult[]): WatchReadResult => ({
  keys: results.flatMap(({ keys }) => keys),
  shards: results.flatMap(({ shards }) => shards),
  resumeAfter: undefined,
  hasMore: results.some(({ hasMore }) => hasMore),
});

/** Merges the pages of several nodes, up to where the shortest one ends. */
function mergedPages(results: readonly WatchReadResult[]): WatchReadResult {
  const ends = results.flatMap(({ resumeAfter }) => resumeAfter ?? []).sort(Buffer.compare);
  const [resumeAfter] = ends;
  const keys = results.flatMap((page) => page.keys).sort((a, b) => Buffer.compare(a.key, b.key));
  const pageKeys = resumeAfter === undefined ? keys : keys.filter(({ key }) => Buffer.compare(key, resumeAfter) <= 0);
  return { keys: pageKeys, shards: results.flatMap(({ shards }) => shards), resumeAfter };
}

/** In place of the flag `isExact`: a filter follows. */
const filterFlag = 2;

function writePosition(writer: ByteWriter, { keys, shards, after }: WatcherPosition): void {
  writer.varint(keys.bucketId);
  writer.lengthPrefixed(keys.prefix);
  writer.u8(keys.filter === undefined ? Number(keys.isExact) : filterFlag);
  if (keys.filter !== undefined) writer.lengthPrefixed(Buffer.from(keys.filter.text));
  writer.u8(after === undefined ? 0 : 1);
  writer.lengthPrefixed(after ?? emptyBytes);
  writer.varint(shards.length);
  for (const { shardId, seen } of shards) {
    writer.varint(shardId);
    writeVersionVector(writer, seen);
  }
}

function readPosition(reader: ByteReader): WatcherPosition {
  const bucketId = reader.varint() as BucketId;
  const prefix = Buffer.from(reader.lengthPrefixed());
  const kind = reader.u8();
  const filter = kind === filterFlag ? WildcardFilter.parse(reader.lengthPrefixed().toString()) : undefined;
  const keys = { bucketId, prefix, isExact: kind === 1, filter };
  const isPage = reader.u8() === 1;
  const after = Buffer.from(reader.lengthPrefixed());
  const shards: { shardId: ShardId; seen: VersionVector }[] = [];
  for (let remaining = reader.itemCount(2); remaining > 0; remaining--) {
    shards.push({ shardId: reader.varint() as ShardId, seen: readVersionVector(reader) });
  }
  return { keys, shards, after: isPage ? after : undefined };
}

export function writeWatchResult(writer: ByteWriter, { keys, shards, resumeAfter }: WatchReadResult): void {
  writer.varint(shards.length);
  for (const { shardId, seen, needsFullListing } of shards) {
    writer.varint(shardId);
    writeVersionVector(writer, seen);
    writer.u8(needsFullListing ? 1 : 0);
  }
  writer.u8(resumeAfter === undefined ? 0 : 1);
  writer.lengthPrefixed(resumeAfter ?? emptyBytes);
  writer.varint(keys.length);
  for (const { key, object } of keys) {
    writer.lengthPrefixed(key);
    writer.lengthPrefixed(encodeObject(object));
  }
}

export function readWatchResult(reader: ByteReader): WatchReadResult {
  const shards: WatchedShardState[] = [];
  for (let remaining = reader.itemCount(3); remaining > 0; remaining--) {
    shards.push({
      shardId: reader.varint() as ShardId,
      seen: readVersionVector(reader),
      needsFullListing: reader.u8() === 1,
    });
  }
  const hasMore = reader.u8() === 1;
  const resumeAfter = Buffer.from(reader.lengthPrefixed());
  const keys: KeyWithObject[] = [];
  for (let remaining = reader.itemCount(2); remaining > 0; remaining--) {
    const key = Buffer.from(reader.lengthPrefixed());
    keys.push({ key, object: decodeObject(Buffer.from(reader.lengthPrefixed())) });
  }
  return { keys, shards, resumeAfter: hasMore ? resumeAfter : undefined };
}
