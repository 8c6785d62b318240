/**
 * Reads a whole leaderless bucket for a backup, merged from every node. Unlike a quorum read it asks all nodes, because
 * a fallback replica may hold writes that no replica has yet.
 */
import { type BucketId, type NodeId, pause, RingraftError, type ShardId } from '../../../base/index.js';
import type { MapShard } from '../../../protocol/wire/index.js';
import { scanKeyRange } from '../anti-entropy/key-ranges.js';
import { type CrdtObject, decodeObject, merged, noObject } from '../crdt/crdt-object.js';
import { joined, noContext, type VersionVector } from '../crdt/version-vector.js';
import { type Failure, PeerRequest } from '../nodes/peers.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { type Found, type FoundKey, readFound, type WatchedReplicasParts, writeFound } from './watched-replicas.js';

const timeoutMs = 2000;
/** While nodes split their replicas, a page is requested again this often, at this interval. */
const [maxAttempts, retryMs] = [20, 100];
const maxKeys = 1000;
const maxBytes = 256 * 1024;

export type BackupReaderParts = WatchedReplicasParts & {
  readonly maps: { readonly current: { readonly shards: readonly MapShard[] } };
};

export type Gathered = {
  /** Sorted by key. */
  readonly keys: readonly FoundKey[];
  /** The key after which the next page starts; undefined on the last page. */
  readonly last: Buffer | undefined;
  /** The nodes that did not respond. Writes that only they have are missing. */
  readonly silent: readonly NodeId[];
};

/** One node's page. */
type Page = { readonly objects: ReadonlyMap<string, CrdtObject>; readonly seen: ReadonlyMap<ShardId, VersionVector> };

const nameOf = (key: Buffer): string => key.toString('latin1');

export class BackupReader {
  /** The nodes that did not respond for the last page. */
  private silent: readonly NodeId[] = [];

  constructor(private readonly parts: BackupReaderParts) {
    parts.peers.answer(PeerRequest.Gathered, (_, request, answer) => {
      const bucketId = request.count() as BucketId;
      const after = Buffer.from(request.piece());
      this.here(bucketId, after).then((found) => answer((writer) => writeFound(writer, found)), parts.onFatal);
    });
  }

  /**
   * Reads the page of keys that follow `after`. An empty `after` starts at the first key. Rejects with TIMEOUT if this
   * node keeps another layout than half of the nodes that respond, so that the caller asks another node.
   */
  async gather(bucketId: BucketId, after: Buffer, attempt = 1): Promise<Gathered> {
    const { places, peers, clock } = this.parts;
    const { others, shardCount } = places;
    // A backup waits for an unreachable node once, and not for each page.
    const isStillSilent = (node: NodeId): boolean =>
      after.length > 0 && this.silent.includes(node) && peers.isAway(node);
    const own = this.here(bucketId, after);
    const answers = await Promise.all(
      others.map(async (node) => (isStillSilent(node) ? 'silent' : this.ask(node, bucketId, after))),
    );
    const found = [await own, ...answers.filter((answer) => typeof answer !== 'string')];
    const outdated = answers.filter((answer) => answer === 'outdated').length;
    if (shardCount !== places.shardCount || (outdated > 0 && attempt < maxAttempts)) {
      await pause(clock, retryMs);
      return this.gather(bucketId, after, attempt + 1);
    }
    if (outdated >= found.length) {
      throw new RingraftError(
        'TIMEOUT',
        `a shard split has not finished on all nodes: ${places.nodeId} disagrees with ${outdated} of the others; retry when it has`,
      );
    }
    const [last] = found.flatMap((page) => page.last ?? []).sort(Buffer.compare);
    const pages = found.map(
      ({ keys, shards }): Page => ({
        objects: new Map(keys.map(({ key, object }) => [nameOf(key), object])),
        seen: new Map(shards.map(({ shardId, seen }) => [shardId, seen])),
      }),
    );
    // The merged page ends where the shortest page of any node ends.
    const end = last === undefined ? undefined : nameOf(last);
    const names = new Set(pages.flatMap(({ objects }) => [...objects.keys()]));
    const told = [...names]
      .filter((name) => end === undefined || name <= end)
      .sort((one, other) => (one < other ? -1 : 1));
    const silent = others.filter((_, at) => typeof answers[at] === 'string');
    this.silent = silent;
    // Node clocks do not apply to a bucket that was created as shared.
    const isSaidByClocks = places.shared.get(bucketId) !== 'always';
    return { keys: told.map((name) => this.mergedKey(name, pages, isSaidByClocks)), last, silent };
  }

  private mergedKey(name: string, pages: readonly Page[], isSaidByClocks: boolean): FoundKey {
    const key = Buffer.from(name, 'latin1');
    const shardId = this.parts.places.shardOf({ key });
    let object = noObject;
    let seen: VersionVector = noContext;
    for (const page of pages) {
      const known = page.seen.get(shardId);
      if (known === undefined) continue;
      const theirs = isSaidByClocks ? known : noContext;
      object = merged(object, seen, page.objects.get(name) ?? noObject, theirs);
      seen = joined(seen, theirs);
    }
    return { key, object };
  }

  private async here(bucketId: BucketId, after: Buffer): Promise<Found> {
    const { copies, journal, maps, store } = this.parts;
    const held = maps.current.shards.flatMap(
      ({ id }): StoredReplica | readonly StoredReplica[] => copies.get(id) ?? [],
    );
    const shards = held.map(({ shardId, copy }) => ({ shardId, seen: copy.clock.base, isForgotten: false }));
    const limits = { keys: maxKeys, bytes: maxBytes, keysOnly: false };
    const page = await scanKeyRange(store, bucketId, after, () => true, limits);
    // Data is returned only once it is durable in the log.
    if (held.some((copy) => copy.isDurable === false)) await new Promise<void>((done) => journal.afterDurable(done));
    const keys = page.pairs.map(({ key, value }) => ({
      key: Buffer.from(key),
      object: decodeObject(Buffer.from(value)),
    }));
    return { keys, shards, last: page.more ? Buffer.from(page.resumeAfter) : undefined };
  }

  private ask(node: NodeId, bucketId: BucketId, after: Buffer): Promise<Found | Failure> {
    return new Promise((resolve) =>
      this.parts.peers.ask(
        node,
        PeerRequest.Gathered,
        (writer) => {
          writer.count(bucketId);
          writer.piece(after);
        },
        (answer) => resolve(typeof answer === 'string' ? answer : readFound(answer)),
        timeoutMs,
      ),
    );
  }
}
