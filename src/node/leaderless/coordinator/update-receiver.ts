/** The receiving side of replication and read repair: stores a peer's update batches, and responds once they are durable. */
import type { Clock } from '../../../base/index.js';
import { ByteReader } from '../crdt/bytes.js';
import { type HybridClock, maxUpdateAgeMs } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, notKept, PeerRequest, type RequestHandler } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { Journal, Urgency } from '../replicas/journal.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import { readUpdateBatch } from '../replicas/update-batch.js';

/** The limits on requests that wait for this node to split. Anti-entropy makes up for those that are refused or dropped. */
const [maxEarly, maxEarlyMs] = [256, 2000];

export type UpdateReceiverParts = {
  readonly clock: Clock;
  readonly copies: ReplicaSet;
  readonly journal: Journal;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly times: HybridClock;
};

type Request = Parameters<RequestHandler>;

export class UpdateReceiver {
  /**
   * The requests of nodes that have made a split which this node has yet to make. Their dots belong to one half, and
   * the other half would inherit them with gaps.
   */
  private early: { readonly atMs: number; readonly retry: () => void }[] = [];

  constructor(private readonly parts: UpdateReceiverParts) {
    parts.peers.answer(PeerRequest.Keep, (...request) => this.keep(request, 'now'));
    parts.peers.answer(PeerRequest.KeepInTime, (...request) => this.keep(request, 'later'));
  }

  onSplit(): void {
    for (const { retry } of this.early.splice(0)) retry();
  }

  private wait(request: Request, hurry: Urgency): void {
    const [, , , { refuse }] = request;
    const nowMs = this.parts.clock.nowMs();
    this.early = this.early.filter(({ atMs }) => nowMs - atMs < maxEarlyMs);
    if (this.early.length >= maxEarly) refuse();
    else this.early.push({ atMs: nowMs, retry: () => this.keep(request, hurry) });
  }

  private keep(request: Request, hurry: Urgency): void {
    const { copies, journal, places, times } = this.parts;
    const [from, reader, answer, { shardCount }] = request;
    if (shardCount > places.shardCount) {
      this.wait(request, hurry);
      return;
    }
    // A batch that was delayed this long is rejected: its sender may have lost the writes since, and tombstone
    // collection assumes that it never arrives. A time of 0 means that the writes are on the sender's disk.
    const sentMs = reader.long();
    if (sentMs > 0 && times.ageMs(from, sentMs) > maxUpdateAgeMs) {
      // The rejection is sent because the sender may still be waiting: a batch also seems old if the sender's clock
      // was set back.
      answer((writer) => writer.u8(notKept));
      return;
    }
    // One response acknowledges all batches of the message.
    let open = 1;
    const finish = (): void => {
      if (--open === 0) journal.afterDurable(() => answer(() => {}), hurry);
    };
    while (reader.hasMore) {
      const encoded = reader.piece();
      const updateBatch = readUpdateBatch(new ByteReader(encoded));
      for (const { object } of updateBatch.items) {
        for (const { timeUs } of object?.entries ?? []) if (timeUs > 0) times.see(timeUs);
      }
      open++;
      copies.deliver(updateBatch, encoded, shardCount, finish, hurry);
    }
    finish();
  }
}
