/**
 * Reads a whole leaderless bucket for a backup, merged from every node. Unlike a quorum read it asks all nodes, because
 * a fallback replica may hold writes that no replica has yet.
 */

import { type BucketId, type NodeId, pause, RingraftError, type ShardId } from '../../../base/index.js';
import { scanKeyRange } from '../anti-entropy/key-ranges.js';
import type { LeaderlessContext } from '../context.js';
import { type CrdtObject, decodeObject, emptyObject, mergeObjects } from '../crdt/crdt-object.js';
import { emptyVector, joinVectors, type VersionVector } from '../crdt/version-vector.js';
import { type PeerFailure, PeerRequest } from '../nodes/peers.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { type KeyWithObject, readWatchResult, type WatchReadResult, writeWatchResult } from './watched-replicas.js';

const timeoutMs = 2000;
/** While nodes split their replicas, a page is requested again this often, at this interval. */
const [maxAttempts, retryMs] = [20, 100];
const maxKeys = 1000;
const maxBytes = 256 * 1024;

export type LeaderlessBackupPage = {
  /** Sorted by key. */
  readonly keys: readonly KeyWithObject[];
  /** The key after which the next page starts; undefined on the last page. */
  readonly resumeAfter: Buffer | undefined;
  /** The nodes that did not respond. Writes that only they have are missing. */
  readonly silentNodes: readonly NodeId[];
};

/** One node's page. */
type NodePage = {
  readonly objects: ReadonlyMap<string, CrdtObject>;
  readonly seen: ReadonlyMap<ShardId, VersionVector>;
};

const nameOf = (key: Buffer): string => key.toString('latin1');

export class BackupReader {
  /** The nodes that did not respond for the last page. */
  private silentNodes: readonly NodeId[] = [];

  constructor(private readonly deps: LeaderlessContext) {
    deps.peers.registerHandler(PeerRequest.BackupPage, (_, request, respond) => {
      const bucketId = request.varint() as BucketId;
      const after = Buffer.from(request.lengthPrefixed());
      this.readLocal(bucketId, after).then(
        (localPage) => respond((writer) => writeWatchResult(writer, localPage)),
        deps.onFatal,
      );
    });
  }

  /**
   * Reads the page of keys that follow `after`. An empty `after` starts at the first key. Rejects with TIMEOUT if this
   * node keeps another layout than half of the nodes that respond, so that the caller asks another node.
   */
  async readPage(bucketId: BucketId, after: Buffer, attempt = 1): Promise<LeaderlessBackupPage> {
    const { preferenceList, peers, clock } = this.deps;
    const { otherNodes, shardCount } = preferenceList;
    // A backup waits for an unreachable node once, and not for each page.
    const isStillSilent = (node: NodeId): boolean =>
      after.length > 0 && this.silentNodes.includes(node) && peers.isUnreachable(node);
    const localPage = this.readLocal(bucketId, after);
    const responses = await Promise.all(
      otherNodes.map(async (node) => (isStillSilent(node) ? 'silent' : this.requestPage(node, bucketId, after))),
    );
    const nodePages = [await localPage, ...responses.filter((response) => typeof response !== 'string')];
    const outdatedCount = responses.filter((response) => response === 'outdated').length;
    if (shardCount !== preferenceList.shardCount || (outdatedCount > 0 && attempt < maxAttempts)) {
      await pause(clock, retryMs);
      return this.readPage(bucketId, after, attempt + 1);
    }
    if (outdatedCount >= nodePages.length) {
      throw new RingraftError(
        'TIMEOUT',
        `a shard split has not finished on all nodes: ${preferenceList.nodeId} disagrees with ${outdatedCount} of the others; retry when it has`,
      );
    }
    const [resumeAfter] = nodePages.flatMap((page) => page.resumeAfter ?? []).sort(Buffer.compare);
    const pages = nodePages.map(
      ({ keys, shards }): NodePage => ({
        objects: new Map(keys.map(({ key, object }) => [nameOf(key), object])),
        seen: new Map(shards.map(({ shardId, seen }) => [shardId, seen])),
      }),
    );
    // The merged page ends where the shortest page of any node ends.
    const end = resumeAfter === undefined ? undefined : nameOf(resumeAfter);
    const names = new Set(pages.flatMap(({ objects }) => [...objects.keys()]));
    const pageKeyNames = [...names].filter((name) => end === undefined || name <= end).sort((a, b) => (a < b ? -1 : 1));
    const silentNodes = otherNodes.filter((_, index) => typeof responses[index] === 'string');
    this.silentNodes = silentNodes;
    // Node clocks do not apply to a bucket that was created as shared.
    const clocksApply = preferenceList.shared.get(bucketId) !== 'always';
    return { keys: pageKeyNames.map((name) => this.mergedKey(name, pages, clocksApply)), resumeAfter, silentNodes };
  }

  private mergedKey(name: string, pages: readonly NodePage[], clocksApply: boolean): KeyWithObject {
    const key = Buffer.from(name, 'latin1');
    const shardId = this.deps.preferenceList.shardOf({ key });
    let object = emptyObject;
    let seen: VersionVector = emptyVector;
    for (const page of pages) {
      const pageSeen = page.seen.get(shardId);
      if (pageSeen === undefined) continue;
      const applicableSeen = clocksApply ? pageSeen : emptyVector;
      object = mergeObjects(object, seen, page.objects.get(name) ?? emptyObject, applicableSeen);
      seen = joinVectors(seen, applicableSeen);
    }
    return { key, object };
  }

  private async readLocal(bucketId: BucketId, after: Buffer): Promise<WatchReadResult> {
    const { localReplicas, journal, layout, store } = this.deps;
    const replicas = layout.current.shards.flatMap(
      ({ id }): StoredReplica | readonly StoredReplica[] => localReplicas.get(id) ?? [],
    );
    const shards = replicas.map(({ shardId, state }) => ({ shardId, seen: state.clock.base, needsFullListing: false }));
    const limits = { keys: maxKeys, bytes: maxBytes, keysOnly: false };
    const page = await scanKeyRange(store, bucketId, after, () => true, limits);
    // Data is returned only once it is durable in the log.
    if (replicas.some((replica) => replica.isDurable === false))
      await new Promise<void>((done) => journal.afterDurable(done));
    const keys = page.pairs.map(({ key, value }) => ({
      key: Buffer.from(key),
      object: decodeObject(Buffer.from(value)),
    }));
    return { keys, shards, resumeAfter: page.more ? Buffer.from(page.resumeAfter) : undefined };
  }

  private requestPage(node: NodeId, bucketId: BucketId, after: Buffer): Promise<WatchReadResult | PeerFailure> {
    return new Promise((resolve) =>
      this.deps.peers.sendRequest(
        node,
        PeerRequest.BackupPage,
        (writer) => {
          writer.varint(bucketId);
          writer.lengthPrefixed(after);
        },
        (response) => resolve(typeof response === 'string' ? response : readWatchResult(response)),
        timeoutMs,
      ),
    );
  }
}
