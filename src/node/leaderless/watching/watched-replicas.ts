/**
 * The data source for watches on leaderless buckets. It returns either the keys that changed since the watcher's
 * version vectors, or a page of a full listing. Any node can serve a watch: it reads its own replicas, and asks peers
 * for the other shards.
 *
 * Invariants:
 * 1. Every dot that a response reports as seen is reflected in that response or an earlier one, and is on disk.
 * 2. If some dots since the watcher's position are no longer in memory, the response sets `isForgotten`.
 */
import {
  append,
  type BucketId,
  type Clock,
  emptyBytes,
  keyAfter,
  type NodeId,
  prefixEnd,
  type ShardId,
} from '../../../base/index.js';
import { WildcardFilter } from '../../../protocol/wire/index.js';
import { PageBudget, type StateMachine } from '../../../storage/state-machine/index.js';
import { scanKeyRange } from '../anti-entropy/key-ranges.js';
import type { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { type CrdtObject, decodeObject, encodeObject } from '../crdt/crdt-object.js';
import { readContext, type VersionVector, writeContext } from '../crdt/version-vector.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { Journal } from '../replicas/journal.js';
import { nameOf, type ObjectKey } from '../replicas/object-key.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { Arcs } from '../replicas/shard-layout.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { LostDots, type SeenShard } from './lost-dots.js';

export type WatchedKeys = {
  readonly bucketId: BucketId;
  readonly prefix: Buffer;
  readonly isExact: boolean;
  readonly filter?: WildcardFilter | undefined;
};
export type FoundKey = { readonly key: Buffer; readonly object: CrdtObject };

export type FoundShard = {
  readonly shardId: ShardId;
  readonly seen: VersionVector;
  readonly isForgotten: boolean;
};

export type Found = {
  /** Unordered for changes, and sorted by key for a listing. */
  readonly keys: readonly FoundKey[];
  /** The shards that a reachable node could serve. */
  readonly shards: readonly FoundShard[];
  /** For a listing: the key after which the next page starts; undefined on the last page. */
  readonly last: Buffer | undefined;
  /** For changes: further shards of this node were left for the next request. */
  readonly hasMore?: boolean;
};

export type WatchedReplicasParts = {
  readonly clock: Clock;
  readonly store: StateMachine;
  readonly copies: ReplicaSet;
  readonly journal: Journal;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly layout: { readonly arcs: Arcs };
  readonly onFatal: (error: unknown) => void;
};

const timeoutMs = 1000;
const maxKeys = 1000;
const maxBytes = 256 * 1024;
/**
 * An upper bound on the encoded size of a shard header, of an actor with its number, or of the lengths of a key and its
 * object.
 */
const headBytes = 16;
const nothing: Found = { keys: [], shards: [], last: undefined };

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
  private readonly lostEvents: LostDots;
  /** The cluster's time, by which expired values are hidden. */
  readonly wallMs = (): number => this.parts.clock.wallMs();

  constructor(private readonly parts: WatchedReplicasParts) {
    this.lostEvents = new LostDots(parts);
    parts.peers.answer(PeerRequest.Watched, (_, request, answer) => {
      this.here(readAsked(request), parts.peers.maxBytes).then(
        (found) => answer((writer) => writeFound(writer, found)),
        parts.onFatal,
      );
    });
  }

  /**
   * Registers the callback for every local change to a leaderless key. It is called just before the object is updated.
   */
  follow(onChange: (bucketId: BucketId, key: Buffer) => void): void {
    this.parts.copies.onEvent = (_, { bucketId, key }) => onChange(bucketId, key);
  }

  /** The shards of this node's leaderless data. A later split does not change the returned object. */
  get arcs(): Pick<Arcs, 'shards' | 'shardAt' | 'foundingCount'> {
    return this.parts.layout.arcs;
  }

  /** Whether this node has a complete replica of the shard. Changes of other shards must be polled from peers. */
  isHere(shardId: ShardId): boolean {
    return this.parts.places.isReplica(shardId) && this.parts.copies.isComplete(shardId);
  }

  /**
   * Whether some of these dots no longer exist on any node; undefined if a node that may have them does not respond.
   */
  hasLost(shards: readonly SeenShard[]): Promise<boolean | undefined> {
    return this.lostEvents.areAmong(shards);
  }

  /** `admit` is awaited before changed keys are read on this node, and may reject. */
  async find({ keys, shards, after }: WatcherPosition, admit?: () => Promise<void>): Promise<Found> {
    const byNode = new Map<NodeId, WatcherPosition['shards'][number][]>();
    for (const shard of shards) {
      const node = this.nodeFor(shard.shardId);
      const others = byNode.get(node);
      if (others === undefined) byNode.set(node, [shard]);
      else others.push(shard);
    }
    const all = await Promise.all(
      [...byNode].map(([node, some]) => {
        const asked = { keys, shards: some, after };
        return node === this.parts.places.nodeId ? this.here(asked, undefined, admit) : this.ask(node, asked);
      }),
    );
    return after === undefined ? this.recalled(keys, shards, joinedFound(all)) : mergedPages(all);
  }

  /**
   * Asks other replicas for the shards whose changes were forgotten. A node that has just restarted remembers few dots,
   * but a peer may have them.
   */
  private async recalled(keys: WatchedKeys, shards: WatcherPosition['shards'], found: Found): Promise<Found> {
    const { places, peers } = this.parts;
    const forgotten = new Set(found.shards.flatMap(({ shardId, isForgotten }) => (isForgotten ? shardId : [])));
    if (forgotten.size === 0) return found;
    const recalled = new Map<ShardId, Found>();
    for (const node of places.others.filter((each) => !peers.isAway(each))) {
      const asked = shards.filter(
        ({ shardId }) => forgotten.has(shardId) && !recalled.has(shardId) && places.isReplica(shardId, node),
      );
      if (asked.length === 0) continue;
      const answer = await this.ask(node, { keys, shards: asked, after: undefined });
      for (const shard of answer.shards) {
        const of = answer.keys.filter(({ key }) => places.shardOf({ key }) === shard.shardId);
        if (!shard.isForgotten) recalled.set(shard.shardId, { keys: of, shards: [shard], last: undefined });
      }
    }
    const others = found.shards.filter(({ shardId }) => !recalled.has(shardId));
    const kept = found.keys.filter(({ key }) => !recalled.has(places.shardOf({ key })));
    return joinedFound([{ ...found, keys: kept, shards: others }, ...recalled.values()]);
  }

  private nodeFor(shardId: ShardId): NodeId {
    const { places, peers } = this.parts;
    if (this.isHere(shardId)) return places.nodeId;
    const others = places.replicasOf(shardId).filter((node) => node !== places.nodeId);
    return others.find((node) => !peers.isAway(node)) ?? others[0] ?? places.nodeId;
  }

  private ask(node: NodeId, asked: WatcherPosition): Promise<Found> {
    return new Promise((resolve) =>
      this.parts.peers.ask(
        node,
        PeerRequest.Watched,
        (writer) => writeAsked(writer, asked),
        (answer) => resolve(typeof answer === 'string' ? nothing : readFound(answer)),
        timeoutMs,
      ),
    );
  }

  /**
   * Serves the request from the local replicas. `capacityBytes` is the capacity of the response message, if a peer is
   * asking.
   */
  private async here(asked: WatcherPosition, capacityBytes?: number, admit?: () => Promise<void>): Promise<Found> {
    const shards = asked.shards.filter(({ shardId }) => this.isHere(shardId));
    const found = await (asked.after === undefined
      ? this.changes(asked.keys, shards, capacityBytes, admit)
      : this.page({ ...asked, shards }));
    // Data is returned only once it is durable in the log.
    const isDurable = shards.every(({ shardId }) => this.parts.copies.get(shardId)?.isDurable !== false);
    if (!isDurable) await new Promise<void>((resolve) => this.parts.journal.afterDurable(resolve));
    return found;
  }

  /**
   * A shard whose changes do not fit is reported as `isForgotten`, so that the watcher gets a full listing in pages.
   */
  private async changes(
    keys: WatchedKeys,
    asked: WatcherPosition['shards'],
    capacityBytes: number | undefined,
    admit?: () => Promise<void>,
  ): Promise<Found> {
    const { copies, places } = this.parts;
    const found: FoundKey[] = [];
    const shards: FoundShard[] = [];
    const heads = asked.reduce((sum, { shardId }) => sum + 2 + (copies.get(shardId)?.copy.clock.base.size ?? 0), 0);
    const maxShardBytes = 2 * this.parts.peers.maxBytes;
    let leftBytes = capacityBytes === undefined ? maxShardBytes : Math.max(0, capacityBytes - heads * headBytes);
    for (const { shardId, seen } of asked) {
      // The page for a local watcher is full.
      if (capacityBytes === undefined && leftBytes <= maxShardBytes / 2)
        return { keys: found, shards, last: undefined, hasMore: true };
      const copy = copies.get(shardId);
      const news = copy === undefined ? { keys: [], seen, isForgotten: false } : newsOf(copy, keys, seen);
      // A half also has dots of the other halves' keys, which it does not report.
      const changed = news.keys.filter((key) => places.shardOf(key) === shardId);
      if (changed.length > 0) await admit?.();
      // The replica may have been removed during the wait. It would then report its keys as deleted, or never respond.
      if (copies.get(shardId) !== copy || !this.isHere(shardId)) continue;
      const some =
        copy === undefined
          ? noKeys
          : await lookAll(copy, changed, capacityBytes === undefined ? maxShardBytes : leftBytes);
      append(found, some?.keys ?? []);
      leftBytes -= some?.bytes ?? 0;
      shards.push({ shardId, seen: news.seen, isForgotten: news.isForgotten || some === undefined });
    }
    return { keys: found, shards, last: undefined };
  }

  /** Reads one page of a full listing. The clocks are taken first, so that the page reflects every dot in them. */
  private async page({
    keys: { bucketId, prefix, isExact, filter },
    shards: asked,
    after = emptyBytes,
  }: WatcherPosition): Promise<Found> {
    const { copies, places, store } = this.parts;
    const shards = asked.map(({ shardId }) => {
      const seen: VersionVector = copies.get(shardId)?.copy.clock.base ?? new Map();
      return { shardId, seen, isForgotten: false };
    });
    if (shards.length === 0) return nothing;
    const wanted = new Set(shards.map(({ shardId }) => shardId));
    const accept = (key: Buffer): boolean => filter?.matches(key) !== false && wanted.has(places.shardOf({ key }));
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
    return { keys, shards, last: page.more ? Buffer.from(page.resumeAfter) : undefined };
  }
}

type ChangedKeys = { readonly keys: readonly ObjectKey[]; readonly seen: VersionVector; readonly isForgotten: boolean };

/** Finds the watched keys that were written by dots beyond `known`. */
function newsOf(
  { copy, events }: StoredReplica,
  { bucketId, prefix, isExact, filter }: WatchedKeys,
  known: VersionVector,
): ChangedKeys {
  const seen = copy.clock.base;
  let missing = 0;
  for (const [actor, number] of seen) missing += Math.max(0, number - (known.get(actor) ?? 0));
  if (missing === 0) return { keys: [], seen, isForgotten: false };
  const keys = new Map<string, ObjectKey>();
  events.eachKnown((actor, number, of) => {
    if (number <= (known.get(actor) ?? 0) || number > (seen.get(actor) ?? 0)) return;
    missing--;
    if (of.bucketId !== bucketId) return;
    const isSelected = isExact ? of.key.equals(prefix) : of.key.subarray(0, prefix.length).equals(prefix);
    if (isSelected && filter?.matches(of.key) !== false) keys.set(nameOf(of), { bucketId, key: Buffer.from(of.key) });
  });
  return { keys: [...keys.values()], seen, isForgotten: missing > 0 };
}

const bytesOf = ({ key, object }: FoundKey): number => headBytes + key.length + encodeObject(object).length;

const look = (copy: StoredReplica, key: ObjectKey): Promise<FoundKey> =>
  new Promise((resolve) => copy.look(key, (object) => resolve({ key: key.key, object })));

const noKeys = { keys: [], bytes: 0 };

/** Reads the objects of the keys. Stops and returns undefined if there are too many, or they exceed `maxBytes`. */
async function lookAll(
  copy: StoredReplica,
  keys: readonly ObjectKey[],
  maxBytes: number,
): Promise<{ readonly keys: readonly FoundKey[]; readonly bytes: number } | undefined> {
  if (keys.length > maxKeys) return undefined;
  const found: FoundKey[] = [];
  let bytes = 0;
  for (const key of keys) {
    const one = await look(copy, key);
    bytes += bytesOf(one);
    if (bytes > maxBytes) return undefined;
    found.push(one);
  }
  return { keys: found, bytes };
}

const joinedFound = (all: readonly Found[]): Found => ({
  keys: all.flatMap(({ keys }) => keys),
  shards: all.flatMap(({ shards }) => shards),
  last: undefined,
  hasMore: all.some(({ hasMore }) => hasMore),
});

/** Merges the pages of several nodes, up to where the shortest one ends. */
function mergedPages(all: readonly Found[]): Found {
  const ends = all.flatMap(({ last }) => last ?? []).sort(Buffer.compare);
  const [last] = ends;
  const keys = all.flatMap((page) => page.keys).sort((one, other) => Buffer.compare(one.key, other.key));
  const told = last === undefined ? keys : keys.filter(({ key }) => Buffer.compare(key, last) <= 0);
  return { keys: told, shards: all.flatMap(({ shards }) => shards), last };
}

/** In place of the flag `isExact`: a filter follows. From feature level 15. */
const withFilter = 2;

function writeAsked(writer: ByteWriter, { keys, shards, after }: WatcherPosition): void {
  writer.count(keys.bucketId);
  writer.piece(keys.prefix);
  writer.u8(keys.filter === undefined ? Number(keys.isExact) : withFilter);
  if (keys.filter !== undefined) writer.piece(Buffer.from(keys.filter.text));
  writer.u8(after === undefined ? 0 : 1);
  writer.piece(after ?? emptyBytes);
  writer.count(shards.length);
  for (const { shardId, seen } of shards) {
    writer.count(shardId);
    writeContext(writer, seen);
  }
}

function readAsked(reader: ByteReader): WatcherPosition {
  const bucketId = reader.count() as BucketId;
  const prefix = Buffer.from(reader.piece());
  const kind = reader.u8();
  const filter = kind === withFilter ? WildcardFilter.ofText(reader.piece().toString()) : undefined;
  const keys = { bucketId, prefix, isExact: kind === 1, filter };
  const isPage = reader.u8() === 1;
  const after = Buffer.from(reader.piece());
  const shards: { shardId: ShardId; seen: VersionVector }[] = [];
  for (let left = reader.countOf(2); left > 0; left--) {
    shards.push({ shardId: reader.count() as ShardId, seen: readContext(reader) });
  }
  return { keys, shards, after: isPage ? after : undefined };
}

export function writeFound(writer: ByteWriter, { keys, shards, last }: Found): void {
  writer.count(shards.length);
  for (const { shardId, seen, isForgotten } of shards) {
    writer.count(shardId);
    writeContext(writer, seen);
    writer.u8(isForgotten ? 1 : 0);
  }
  writer.u8(last === undefined ? 0 : 1);
  writer.piece(last ?? emptyBytes);
  writer.count(keys.length);
  for (const { key, object } of keys) {
    writer.piece(key);
    writer.piece(encodeObject(object));
  }
}

export function readFound(reader: ByteReader): Found {
  const shards: FoundShard[] = [];
  for (let left = reader.countOf(3); left > 0; left--) {
    shards.push({ shardId: reader.count() as ShardId, seen: readContext(reader), isForgotten: reader.u8() === 1 });
  }
  const isMore = reader.u8() === 1;
  const last = Buffer.from(reader.piece());
  const keys: FoundKey[] = [];
  for (let left = reader.countOf(2); left > 0; left--) {
    const key = Buffer.from(reader.piece());
    keys.push({ key, object: decodeObject(Buffer.from(reader.piece())) });
  }
  return { keys, shards, last: isMore ? last : undefined };
}
