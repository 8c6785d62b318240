/**
 * Receives the requests for changes that nodes with watchers send to the leader of some shards, and opens a subscription
 * for each (`subscriptions.ts`). A request carries its sender's position, so no state is kept between requests.
 *
 * Invariant: a read from storage that the node has no capacity for gets an empty response. The sender retries after a
 * pause.
 */
import { defaultWorkLimits, WorkQueue } from '../../../base/index.js';
import type { BusMessage, BusRuntime, BusSubscription } from '../../../protocol/transport/index.js';
import {
  type ChangeFeedQuery,
  type ChangeFeedResponse,
  type ChangesQuery,
  changesSubject,
  decodeChangesRequest,
  encodeChangesResponse,
  parseStreamCredit,
  type ResetReason,
  StreamSender,
  streamHeader,
  type VersionsQuery,
} from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import { ChangePages, type ChangePagesDeps } from './change-pages.js';
import { LedShards, type LedShardsDeps } from './led-shards.js';
import { readRemovalPage } from './removal-pages.js';
import { type SendChanges, Subscriptions } from './subscriptions.js';
import { VersionPages, type VersionPagesDeps } from './version-pages.js';

const readLimits = { ...defaultWorkLimits, maxRunning: 4 };
/** A read from storage that has not started by then would reach its sender too late. */
const readTimeoutMs = 500;
/** How long the values of changes are still kept in memory after the last request, in case a watcher returns. */
const valueRetentionMs = 60_000;
const versionSweepIntervalMs = 1000;
/** The encoded size of a shard that another node leads, without that node's name. */
const notLedShardBytes = 5;
/** Reserved for leader hints, and for the first change without its value, which is always sent with its failover log. */
const responseOverheadBytes = 16 * 1024;
const resetCounters = {
  expired: 'watchResetsExpired',
  replaced: 'watchResetsReplaced',
  diverged: 'watchResetsDiverged',
} as const;

type OnResponse = (response: ChangeFeedResponse) => void;

export type ChangeServerDeps = Pick<BusRuntime, 'bus' | 'logger'> &
  LedShardsDeps & {
    readonly options: Pick<HostOptions, 'cluster' | 'nodeId'>;
    readonly store: StateMachine;
  };

export class ChangeServer {
  private busSubscription: BusSubscription | undefined;
  private readonly ledShards: LedShards;
  private readonly subscriptions: Subscriptions;
  private readonly pageDeps: ChangePagesDeps & VersionPagesDeps;
  private readonly removalReads: WorkQueue;
  private lastShardedRequestMs = Number.NEGATIVE_INFINITY;
  private lastVersionSweepMs = 0;
  readonly counters = {
    changeQuestions: 0,
    changeQuestionsRefused: 0,
    watchReadsRefused: 0,
    watchPagesCut: 0,
    watchResetsExpired: 0,
    watchResetsReplaced: 0,
    watchResetsDiverged: 0,
  };

  constructor(private readonly deps: ChangeServerDeps) {
    const ledShards = new LedShards(deps);
    const onRefused = (): void => void this.counters.changeQuestionsRefused++;
    const subscriptions = new Subscriptions({ ...deps, ledShards, onRefused });
    const versionReads = new WorkQueue(deps.clock, 'reads of versions', readLimits);
    this.ledShards = ledShards;
    this.subscriptions = subscriptions;
    this.pageDeps = {
      ...deps,
      ledShards,
      subscriptions,
      queueVersionRead: (read) => this.queueRead(versionReads, read),
    };
    this.removalReads = new WorkQueue(deps.clock, 'reads of deleted keys', readLimits);
  }

  start(): void {
    const { bus, options } = this.deps;
    const subject = changesSubject(options.cluster, options.nodeId);
    this.busSubscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  stop(): void {
    this.busSubscription?.unsubscribe();
  }

  private receive({ payload, replyTo, headers }: BusMessage): void {
    if (replyTo === undefined) return;
    const { bus, logger, options } = this.deps;
    let query: ChangeFeedQuery;
    try {
      query = decodeChangesRequest(payload);
    } catch {
      logger.warn(
        {},
        'dropped a malformed request for changes: if this recurs, check what else publishes on the subjects of the cluster',
      );
      return;
    }
    const creditBytes = parseStreamCredit(headers);
    if (creditBytes === undefined) {
      this.handleRequest(query, (response) => bus.publish('client', replyTo, encodeChangesResponse(response)));
      return;
    }
    const sender = new StreamSender(creditBytes, options.nodeId, bus.newInbox());
    this.serve(query, (page, mayContinue) => {
      const pagePayload = encodeChangesResponse(page);
      const nextHeader = mayContinue ? sender.nextHeader(pagePayload.length) : undefined;
      bus.publish('client', replyTo, pagePayload, { headers: { [streamHeader]: nextHeader ?? sender.lastHeader() } });
      return nextHeader !== undefined;
    });
  }

  /**
   * Handles a request without NATS, as for this node's own watchers. With `onPushed` it is a stream that needs no credit:
   * `onPushed` gets all responses but the last.
   */
  handleRequest(query: ChangeFeedQuery, onLast: OnResponse, onPushed?: OnResponse): void {
    this.serve(query, (page, mayContinue) => {
      const isPushed = mayContinue && onPushed !== undefined;
      (isPushed ? onPushed : onLast)(page);
      return isPushed;
    });
  }

  private serve(query: ChangeFeedQuery, send: SendChanges): void {
    this.counters.changeQuestions++;
    if (query.type !== 'versions') {
      this.lastShardedRequestMs = this.deps.clock.nowMs();
      this.deps.store.setKeepsChangeValues(true);
    }
    if (query.type === 'changes') this.subscribeToChanges(query, send);
    else if (query.type === 'versions') this.subscribeToVersions(query, send);
    else {
      const read = () => readRemovalPage(this.pageDeps, query, this.capacityBytesFor(1));
      void this.queueRead(this.removalReads, read).then((page) => send(page, false));
    }
  }

  private subscribeToChanges(query: ChangesQuery, send: SendChanges): void {
    const { pageDeps, subscriptions } = this;
    const capacityBytes = this.capacityBytesFor(query.shards.length);
    if (!query.isFresh) subscriptions.open(new ChangePages(pageDeps, query, capacityBytes), query.waitMs, send);
    else {
      this.ledShards.confirm(query.shards, (confirmedShards) =>
        subscriptions.open(new ChangePages(pageDeps, query, capacityBytes, confirmedShards), 0, send),
      );
    }
  }

  private subscribeToVersions(query: VersionsQuery, send: SendChanges): void {
    const pages = new VersionPages(this.pageDeps, query, this.capacityBytesFor(1));
    if (!pages.needsConfirmation) this.subscriptions.open(pages, query.waitMs, send);
    else {
      this.ledShards.confirm(pages.shardIds, (confirmedShards) => {
        pages.isConfirmed = confirmedShards.size > 0;
        this.subscriptions.open(pages, query.waitMs, send);
      });
    }
  }

  /** The space for changes in one message. */
  private capacityBytesFor(shardCount: number): number {
    return this.deps.bus.maxPayloadBytes - responseOverheadBytes - notLedShardBytes * shardCount;
  }

  private queueRead(queue: WorkQueue, read: () => Promise<ChangeFeedResponse>): Promise<ChangeFeedResponse> {
    return new Promise((resolve) =>
      queue.add({
        deadlineMs: this.deps.clock.nowMs() + readTimeoutMs,
        run: (turn) => resolve(read().finally(() => turn.end())),
        refuse: () => {
          this.counters.changeQuestionsRefused++;
          resolve({ shards: [], notLed: [], leaders: [] });
        },
      }),
    );
  }

  /** Counts the resets sent to this node's watchers. */
  countResets(reason: ResetReason, watchers: number): void {
    this.counters[resetCounters[reason]] += watchers;
  }

  /** Counts a watch request of this node that reached a limit. */
  countLimitHit(name: 'watchReadsRefused' | 'watchPagesCut'): void {
    this.counters[name]++;
  }

  onApplied({ shardId }: RaftGroup): void {
    this.subscriptions.onApplied(shardId);
  }

  onRole({ shardId }: RaftGroup): void {
    this.subscriptions.recheck(shardId);
  }

  /** The new map may have split a subscribed shard. */
  onMap(): void {
    if (!this.deps.localMap.hasSplits) return;
    this.subscriptions.recheckAll();
    this.deps.groups.scheduleTurn();
  }

  flush(): void {
    this.subscriptions.flush();
  }

  onTick(nowMs: number): void {
    const { store } = this.deps;
    this.subscriptions.onTick(nowMs);
    if (nowMs - this.lastShardedRequestMs > valueRetentionMs) store.setKeepsChangeValues(false);
    if (Math.abs(nowMs - this.lastVersionSweepMs) < versionSweepIntervalMs) return;
    this.lastVersionSweepMs = nowMs;
    store.versionReader.sweep(nowMs);
  }
}
