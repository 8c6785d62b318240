/**
 * The sending side of anti-entropy and of hinted handoff: answers the requests of `sync-client.ts` with the objects
 * that a peer lacks.
 */
import { type BucketId, emptyBytes, type NodeId, type ShardId } from '../../../base/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { type CrdtObject, decodeObject } from '../crdt/crdt-object.js';
import { NodeClock } from '../crdt/node-clock.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { Journal } from '../replicas/journal.js';
import { keyOfName, nameOf, type ObjectKey } from '../replicas/object-key.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { encodeUpdateBatch, type UpdateBatch, type UpdateBatchItem } from '../replicas/update-batch.js';
import { scanKeyRange } from './key-ranges.js';

const maxRangeKeys = 2000;
const maxResponseBytes = 256 * 1024;
/** The maximum number of sent keys that a session remembers. Further objects may be sent more than once. */
const maxRemembered = 200_000;

export type SyncServerParts = {
  readonly copies: ReplicaSet;
  readonly journal: Journal;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly store: StateMachine;
  readonly onFatal: (error: unknown) => void;
};

type Answer = (write: (writer: ByteWriter) => void) => void;

/** The state of one peer's sync of one shard. */
type Session = {
  readonly number: number;
  readonly shardId: ShardId;
  /** The step of the last request. A request with a higher step proves that the peer received the last response. */
  step: number;
  /** The local node clock at the start of the session. */
  readonly clock: NodeClock;
  /**
   * The objects already sent, by key name. Each object reflected all chunks of the dot-key map before the index stored
   * here.
   */
  readonly sent: Map<string, number>;
};

export class SyncServer {
  private readonly sessions = new Map<string, Session>();

  constructor(private readonly parts: SyncServerParts) {
    const { peers, onFatal } = parts;
    peers.answer(PeerRequest.Missing, (from, request, answer) => {
      this.onMissing(from, request, answer).catch(onFatal);
    });
    peers.answer(PeerRequest.Stretch, (_, request, answer) => {
      this.onRange(request, answer).catch(onFatal);
    });
  }

  private get maxBytes(): number {
    return Math.min(maxResponseBytes, this.parts.peers.maxBytes / 2);
  }

  private async onMissing(from: NodeId, request: ByteReader, answer: Answer): Promise<void> {
    const shardId = request.count() as ShardId;
    const number = request.count();
    const step = request.count();
    let at = request.count();
    const theirs = NodeClock.read(request);
    const copy = this.parts.copies.get(shardId);
    if (copy === undefined) return;
    const session = this.sessionOf(from, number, copy);
    // Ignores a duplicate request. A second response would omit the objects of the first, which may have been lost.
    if (step <= session.step) return;
    session.step = step;
    const wanted = new Map<string, Wanted>();
    const repeated = new Map<string, Wanted>();
    let bytes = 0;
    for (;;) {
      const found = await copy.eventsFrom(at);
      if (found === undefined) break;
      const { chunk, index } = found;
      chunk.each((actor, event, key) => {
        if (theirs.has(actor, event)) return;
        const name = nameOf(key);
        const isShown = (session.sent.get(name) ?? 0) > index;
        const into = isShown ? repeated : wanted;
        const known = into.get(name);
        if (known === undefined) into.set(name, { index, events: [actor, event] });
        else known.events.push(actor, event);
        bytes += known === undefined && !isShown ? usualObjectBytes : usualDotBytes;
      });
      at = index + 1;
      if (bytes >= this.maxBytes) break;
    }
    const isEnd = wanted.size + repeated.size === 0;
    const isForgotten = isEnd && !theirs.includes(session.clock);
    if (isEnd) this.sessions.delete(`${from} ${shardId}`);
    const updateBatch = isEnd ? undefined : await this.batchOf(copy, wanted, repeated);
    for (const name of updateBatch?.sent ?? [])
      if (session.sent.size < maxRemembered) session.sent.set(name, updateBatch?.openIndex ?? 0);
    this.parts.journal.afterDurable(() =>
      answer((writer) => {
        writer.count(isEnd ? 0 : (updateBatch?.next ?? at));
        writer.u8(isForgotten ? 1 : 0);
        writer.piece(updateBatch?.encoded ?? emptyBytes);
      }),
    );
  }

  private sessionOf(from: NodeId, number: number, copy: StoredReplica): Session {
    const name = `${from} ${copy.shardId}`;
    const known = this.sessions.get(name);
    if (known?.number === number) return known;
    const { shardId } = copy;
    const session = { number, shardId, step: 0, clock: copy.copy.clock.copy(), sent: new Map<string, number>() };
    this.sessions.set(name, session);
    return session;
  }

  /** Builds an update batch from the objects as they are at one moment, with as many as fit into a message. */
  private batchOf(
    copy: StoredReplica,
    wanted: ReadonlyMap<string, Wanted>,
    repeated: ReadonlyMap<string, Wanted>,
  ): Promise<Packed> {
    const keys = [...wanted].map(([name, { events, index }]) => ({ name, key: keyOfName(name), events, index }));
    const shown: UpdateBatchItem[] = [...repeated].map(([name, { events }]) => ({
      key: keyOfName(name),
      events,
      object: undefined,
    }));
    return new Promise((resolve) =>
      copy.do(
        keys.flatMap(({ key }) => (this.owns(copy, key) ? key : [])),
        () => {
          const items = [...shown];
          const sent: string[] = [];
          let next: number | undefined;
          let bytes = 0;
          for (const { name, key, events, index } of keys) {
            // The dot is from before a split, and its key belongs to another half.
            if (!this.owns(copy, key)) {
              items.push({ key, events, object: undefined });
              continue;
            }
            const object = copy.objectOf(key);
            const size = encodedBytes(object);
            if (sent.length > 0 && bytes + size > this.maxBytes) {
              next = Math.min(next ?? index, index);
              continue;
            }
            bytes += size;
            sent.push(name);
            items.push({ key, events, object });
          }
          const { shardId } = copy;
          resolve({
            encoded: encodeUpdateBatch({ shardId, seen: copy.copy.clock.base, items }),
            sent,
            next,
            openIndex: copy.events.openIndex,
          });
        },
      ),
    );
  }

  private owns({ shardId }: StoredReplica, key: ObjectKey): boolean {
    return this.parts.places.shardOf(key) === shardId;
  }

  private async onRange(request: ByteReader, answer: Answer): Promise<void> {
    const { copies, places, store, journal } = this.parts;
    const shards: ShardId[] = [];
    for (let left = request.countOf(1); left > 0; left--) shards.push(request.count() as ShardId);
    const bucketId = request.count() as BucketId;
    const after = Buffer.from(request.piece());
    if (bucketId === 0) {
      const clocks = shards.map((shardId) => copies.get(shardId)?.copy.clock.copy());
      journal.afterDurable(() =>
        answer((writer) => {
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
        { shardId, seen: copies.get(shardId)?.copy.clock.base ?? new Map(), items: [] },
      ]),
    );
    const accept = (key: Buffer): boolean => updateBatches.has(places.shardOf({ key }));
    const page = await scanKeyRange(store, bucketId, after, accept, {
      keys: maxRangeKeys,
      bytes: this.maxBytes,
      keysOnly: false,
    });
    for (const { key, value } of page.pairs) {
      const object = decodeObject(value);
      updateBatches.get(places.shardOf({ key }))?.items.push({ key: { bucketId, key }, events: [], object });
    }
    journal.afterDurable(() =>
      answer((writer) => {
        writer.piece(page.more ? page.resumeAfter : emptyBytes);
        for (const updateBatch of updateBatches.values()) writer.piece(encodeUpdateBatch(updateBatch));
      }),
    );
  }
}

/**
 * The dots of one key that the peer lacks, and the index of the first chunk of the dot-key map that has one of them.
 */
type Wanted = { readonly index: number; readonly events: number[] };

/**
 * An encoded update batch. `next` is the first chunk of the dot-key map that still has unsent objects, or undefined if
 * all fitted.
 */
type Packed = {
  readonly encoded: Buffer;
  readonly sent: readonly string[];
  readonly next: number | undefined;
  /** The objects reflect all chunks of the dot-key map before this index. */
  readonly openIndex: number;
};

/** A generous estimate of the encoded size. */
const encodedBytes = ({ entries }: CrdtObject): number =>
  entries.reduce((sum, { value, field, member }) => sum + value.length + field.length + member.length + 48, 64);

const usualObjectBytes = 512;
const usualDotBytes = 24;
