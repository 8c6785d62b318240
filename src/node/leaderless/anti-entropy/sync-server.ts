/**
 * The sending side of anti-entropy and of hinted handoff: answers the requests of `sync-client.ts` with the objects
 * that a peer lacks.
 */

import {
  type BucketId,
  type ByteReader,
  type ByteWriter,
  emptyBytes,
  type NodeId,
  type ShardId,
} from '../../../base/index.js';
import type { LeaderlessContext } from '../context.js';
import { type CrdtObject, decodeObject } from '../crdt/crdt-object.js';
import { NodeClock } from '../crdt/node-clock.js';
import { PeerRequest } from '../nodes/peers.js';
import { keyNameOf, keyOfName, type ObjectKey } from '../replicas/object-key.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { encodeUpdateBatch, type UpdateBatch, type UpdateBatchItem } from '../replicas/update-batch.js';
import { scanKeyRange } from './key-ranges.js';

const maxRangeKeys = 2000;
const maxResponseBytes = 256 * 1024;
/** The maximum number of sent keys that a session remembers. Further objects may be sent more than once. */
const maxSentKeys = 200_000;

type Respond = (write: (writer: ByteWriter) => void) => void;

/** The state of one peer's sync of one shard. */
type SyncSession = {
  readonly sessionId: number;
  readonly shardId: ShardId;
  /** The step of the last request. A request with a higher step proves that the peer received the last response. */
  step: number;
  /** The local node clock at the start of the session. */
  readonly clock: NodeClock;
  /**
   * The objects already sent, by key name. Each object reflected all chunks of the dot-key map before the index stored
   * here.
   */
  readonly sentKeys: Map<string, number>;
};

export class SyncServer {
  private readonly sessions = new Map<string, SyncSession>();

  constructor(private readonly deps: LeaderlessContext) {
    const { peers, onFatal } = deps;
    peers.registerHandler(PeerRequest.MissingDots, (from, request, respond) => {
      this.serveMissingDots(from, request, respond).catch(onFatal);
    });
    peers.registerHandler(PeerRequest.FullSyncRange, (_, request, respond) => {
      this.serveFullSyncRange(request, respond).catch(onFatal);
    });
  }

  private get maxBytes(): number {
    return Math.min(maxResponseBytes, this.deps.peers.maxBytes / 2);
  }

  private async serveMissingDots(from: NodeId, request: ByteReader, respond: Respond): Promise<void> {
    const shardId = request.varint() as ShardId;
    const sessionId = request.varint();
    const step = request.varint();
    let chunkIndex = request.varint();
    const peerClock = NodeClock.read(request);
    const replica = this.deps.localReplicas.get(shardId);
    if (replica === undefined) return;
    const session = this.sessionOf(from, sessionId, replica);
    // Ignores a duplicate request. A second response would omit the objects of the first, which may have been lost.
    if (step <= session.step) return;
    session.step = step;
    const missingKeys = new Map<string, MissingKeyDots>();
    const alreadySentKeys = new Map<string, MissingKeyDots>();
    let bytes = 0;
    for (;;) {
      const nextChunk = await replica.dotChunkFrom(chunkIndex);
      if (nextChunk === undefined) break;
      const { chunk, index } = nextChunk;
      chunk.forEach((actor, counter, key) => {
        if (peerClock.has(actor, counter)) return;
        const name = keyNameOf(key);
        const wasSent = (session.sentKeys.get(name) ?? 0) > index;
        const targetMap = wasSent ? alreadySentKeys : missingKeys;
        const keyDots = targetMap.get(name);
        if (keyDots === undefined) targetMap.set(name, { index, dots: [actor, counter] });
        else keyDots.dots.push(actor, counter);
        bytes += keyDots === undefined && !wasSent ? typicalObjectBytes : typicalDotBytes;
      });
      chunkIndex = index + 1;
      if (bytes >= this.maxBytes) break;
    }
    const isEnd = missingKeys.size + alreadySentKeys.size === 0;
    const needsFullSync = isEnd && !peerClock.includes(session.clock);
    if (isEnd) this.sessions.delete(`${from} ${shardId}`);
    const updateBatch = isEnd ? undefined : await this.packBatch(replica, missingKeys, alreadySentKeys);
    for (const name of updateBatch?.sentKeys ?? [])
      if (session.sentKeys.size < maxSentKeys) session.sentKeys.set(name, updateBatch?.openIndex ?? 0);
    this.deps.journal.afterDurable(() =>
      respond((writer) => {
        writer.varint(isEnd ? 0 : (updateBatch?.nextChunkIndex ?? chunkIndex));
        writer.u8(needsFullSync ? 1 : 0);
        writer.lengthPrefixed(updateBatch?.encoded ?? emptyBytes);
      }),
    );
  }

  private sessionOf(from: NodeId, sessionId: number, replica: StoredReplica): SyncSession {
    const name = `${from} ${replica.shardId}`;
    const existingSession = this.sessions.get(name);
    if (existingSession?.sessionId === sessionId) return existingSession;
    const { shardId } = replica;
    const session = {
      sessionId,
      shardId,
      step: 0,
      clock: replica.state.clock.copy(),
      sentKeys: new Map<string, number>(),
    };
    this.sessions.set(name, session);
    return session;
  }

  /** Builds an update batch from the objects as they are at one moment, with as many as fit into a message. */
  private packBatch(
    replica: StoredReplica,
    missingKeys: ReadonlyMap<string, MissingKeyDots>,
    alreadySentKeys: ReadonlyMap<string, MissingKeyDots>,
  ): Promise<PackedBatch> {
    const keys = [...missingKeys].map(([name, { dots, index }]) => ({ name, key: keyOfName(name), dots, index }));
    const dotOnlyItems: UpdateBatchItem[] = [...alreadySentKeys].map(([name, { dots }]) => ({
      key: keyOfName(name),
      dots,
      object: undefined,
    }));
    return new Promise((resolve) =>
      replica.schedule(
        keys.flatMap(({ key }) => (this.ownsKey(replica, key) ? key : [])),
        () => {
          const items = [...dotOnlyItems];
          const sentKeys: string[] = [];
          let nextChunkIndex: number | undefined;
          let bytes = 0;
          for (const { name, key, dots, index } of keys) {
            // The dot is from before a split, and its key belongs to another half.
            if (!this.ownsKey(replica, key)) {
              items.push({ key, dots, object: undefined });
              continue;
            }
            const object = replica.objectOf(key);
            const size = estimateEncodedBytes(object);
            if (sentKeys.length > 0 && bytes + size > this.maxBytes) {
              nextChunkIndex = Math.min(nextChunkIndex ?? index, index);
              continue;
            }
            bytes += size;
            sentKeys.push(name);
            items.push({ key, dots, object });
          }
          const { shardId } = replica;
          resolve({
            encoded: encodeUpdateBatch({ shardId, seenDots: replica.state.clock.base, items }),
            sentKeys,
            nextChunkIndex,
            openIndex: replica.dotKeyMap.openChunkIndex,
          });
        },
      ),
    );
  }

  private ownsKey({ shardId }: StoredReplica, key: ObjectKey): boolean {
    return this.deps.preferenceList.shardOf(key) === shardId;
  }

  private async serveFullSyncRange(request: ByteReader, respond: Respond): Promise<void> {
    const { localReplicas, preferenceList, store, journal } = this.deps;
    const shards: ShardId[] = [];
    for (let remaining = request.itemCount(1); remaining > 0; remaining--) shards.push(request.varint() as ShardId);
    const bucketId = request.varint() as BucketId;
    const after = Buffer.from(request.lengthPrefixed());
    if (bucketId === 0) {
      const clocks = shards.map((shardId) => localReplicas.get(shardId)?.state.clock.copy());
      journal.afterDurable(() =>
        respond((writer) => {
          for (const clock of clocks) {
            writer.u8(clock === undefined ? 0 : 1);
            clock?.write(writer);
          }
        }),
      );
      return;
    }
    // The clocks are taken before the scan, so that the scanned objects are at least as new as the clocks.
    const updateBatches = new Map(
      shards.map((shardId): [ShardId, UpdateBatch & { items: UpdateBatchItem[] }] => [
        shardId,
        { shardId, seenDots: localReplicas.get(shardId)?.state.clock.base ?? new Map(), items: [] },
      ]),
    );
    const accept = (key: Buffer): boolean => updateBatches.has(preferenceList.shardOf({ key }));
    const page = await scanKeyRange(store, bucketId, after, accept, {
      keys: maxRangeKeys,
      bytes: this.maxBytes,
      keysOnly: false,
    });
    for (const { key, value } of page.pairs) {
      const object = decodeObject(value);
      updateBatches.get(preferenceList.shardOf({ key }))?.items.push({ key: { bucketId, key }, dots: [], object });
    }
    journal.afterDurable(() =>
      respond((writer) => {
        writer.lengthPrefixed(page.more ? page.resumeAfter : emptyBytes);
        for (const updateBatch of updateBatches.values()) writer.lengthPrefixed(encodeUpdateBatch(updateBatch));
      }),
    );
  }
}

/**
 * The dots of one key that the peer lacks, and the index of the first chunk of the dot-key map that has one of them.
 */
type MissingKeyDots = { readonly index: number; readonly dots: number[] };

/**
 * An encoded update batch. `nextChunkIndex` is the first chunk of the dot-key map that still has unsent objects, or undefined if
 * all fitted.
 */
type PackedBatch = {
  readonly encoded: Buffer;
  readonly sentKeys: readonly string[];
  readonly nextChunkIndex: number | undefined;
  /** The objects reflect all chunks of the dot-key map before this index. */
  readonly openIndex: number;
};

/** A generous estimate of the encoded size. */
const estimateEncodedBytes = ({ entries }: CrdtObject): number =>
  entries.reduce((sum, { value, field, member }) => sum + value.length + field.length + member.length + 48, 64);

const typicalObjectBytes = 512;
const typicalDotBytes = 24;
