/** The receiving side of replication and read repair: stores a peer's update batches, and responds once they are durable. */
import type { LeaderlessContext } from '../context.js';
import { recordReaderOf } from '../crdt/record-reader.js';
import { maxUpdateAgeMs } from '../nodes/hybrid-clock.js';
import { notStoredCode, PeerRequest, type PeerRequestHandler } from '../nodes/peers.js';
import type { Urgency } from '../replicas/journal.js';
import { readUpdateBatch } from '../replicas/update-batch.js';

/** The limits on requests that wait for this node to split. Anti-entropy makes up for those that are refused or dropped. */
const [maxRequestsAwaitingSplit, maxSplitWaitMs] = [256, 2000];

type HandlerArgs = Parameters<PeerRequestHandler>;

export class UpdateReceiver {
  /**
   * The requests of nodes that have made a split which this node has yet to make. Their dots belong to one half, and
   * the other half would inherit them with gaps.
   */
  private requestsAwaitingSplit: { readonly atMs: number; readonly retry: () => void }[] = [];

  constructor(private readonly deps: LeaderlessContext) {
    deps.peers.registerHandler(PeerRequest.Store, (...request) => this.storeBatches(request, 'now'));
    deps.peers.registerHandler(PeerRequest.StoreDeferred, (...request) => this.storeBatches(request, 'later'));
  }

  onSplit(): void {
    for (const { retry } of this.requestsAwaitingSplit.splice(0)) retry();
  }

  private deferUntilSplit(request: HandlerArgs, urgency: Urgency): void {
    const [, , , { refuse }] = request;
    const nowMs = this.deps.clock.nowMs();
    this.requestsAwaitingSplit = this.requestsAwaitingSplit.filter(({ atMs }) => nowMs - atMs < maxSplitWaitMs);
    if (this.requestsAwaitingSplit.length >= maxRequestsAwaitingSplit) refuse();
    else this.requestsAwaitingSplit.push({ atMs: nowMs, retry: () => this.storeBatches(request, urgency) });
  }

  private storeBatches(request: HandlerArgs, urgency: Urgency): void {
    const { localReplicas, journal, preferenceList, hybridClock, acceptsUpdate } = this.deps;
    const [from, reader, respond, { shardCount }] = request;
    if (shardCount > preferenceList.shardCount) {
      this.deferUntilSplit(request, urgency);
      return;
    }
    // The sender gets no response. A write that needs this replica waits for its timeout, which slows its client down.
    if (!acceptsUpdate(reader.bytes.length)) return;
    // A batch that was delayed this long is rejected: its sender may have lost the writes since, and tombstone
    // collection assumes that it never arrives. A time of 0 means that the writes are on the sender's disk.
    const sentMs = reader.uint53();
    if (sentMs > 0 && hybridClock.messageAgeMs(from, sentMs) > maxUpdateAgeMs) {
      // The rejection is sent because the sender may still be waiting: a batch also seems old if the sender's clock
      // was set back.
      respond((writer) => writer.u8(notStoredCode));
      return;
    }
    // One response acknowledges all batches of the message.
    let pendingCount = 1;
    const finish = (): void => {
      if (--pendingCount === 0) journal.afterDurable(() => respond(() => {}), urgency);
    };
    while (reader.hasMore) {
      const encoded = reader.lengthPrefixed();
      const updateBatch = readUpdateBatch(recordReaderOf(encoded));
      for (const { object } of updateBatch.items) {
        for (const { timeUs } of object?.entries ?? []) if (timeUs > 0) hybridClock.observe(timeUs);
      }
      pendingCount++;
      localReplicas.applyUpdateBatch(updateBatch, encoded, shardCount, finish, urgency);
    }
    finish();
  }
}
