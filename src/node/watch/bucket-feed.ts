/**
 * The change feed of one bucket, on a node that has watchers of it. On behalf of all those watchers, it keeps one request
 * open at each node that leads some of the shards. That leader pushes each change in the turn in which it applies it.
 *
 * Invariants:
 * 1. Once a shard is known, every change up to its `revision` has been passed to `onChanges` in order, or `onGap` has
 *    reported the missing ones.
 * 2. A revision never decreases. If a shard's revision goes back or its history diverges, the feed stops accepting
 *    changes and calls `onRewound`.
 * 3. When contact with a shard's leader is lost, `onLost` is called.
 */
import type { BucketId, Clock, NodeId, ShardId, Timer } from '../../base/index.js';
import {
  type ChangesAnswer,
  type ChangesRequest,
  FailoverLog,
  type ShardChange,
  type ShardChanges,
} from '../../protocol/wire/index.js';
import type { Change } from '../../storage/state-machine/index.js';
import type { ChangeRequests } from './change-requests.js';
import type { Leaders } from './leaders.js';
import { changesAfter, noneRecent, type Recent, type RecentChanges } from './recent-changes.js';

/** How long a leader holds a request. This also bounds the time to notice that the leader has died. */
const waitMs = 1000;
/** The retry delay when no leader is known, or the leader does not respond. */
const retryMs = 50;
/** A shard counts as lost after this long without a response from its leader, whatever happened to the requests. */
const maxSilenceMs = 2200;
/**
 * After a failed request, a shard counts as lost this much later. A leadership transfer takes less, and so does a retry
 * after one lost message.
 */
const graceMs = 600;

export type ShardFeed = {
  readonly shardId: ShardId;
  revision: number;
  /** False until the first response from the shard's leader has set `revision`. */
  isKnown: boolean;
  /** From this time on the shard counts as lost: it may have changes that this node does not receive. */
  lostMs: number;
  /** The shard's recent changes. They start afresh after a gap. */
  recent: Recent;
  /** The shard's failover log, as of `revision` or later. */
  failoverLog: FailoverLog;
  /** When a resume token was first found to be ahead of `revision`. */
  overtakenMs: number | undefined;
};

export type BucketFeedParts = {
  readonly clock: Clock;
  readonly questions: Pick<ChangeRequests, 'ask'>;
  readonly leaders: Leaders;
  readonly bucketId: BucketId;
  /** In ring order. */
  readonly shards: readonly ShardId[];
  /** The node's cache of recent changes. */
  readonly recent: RecentChanges;
  readonly onChanges: (shard: ShardFeed, changes: readonly Change[]) => void;
  /** Called when the changes after revision `known` are no longer in the leader's memory. */
  readonly onGap: (shard: ShardFeed, known: number) => void;
  /** Called when the feed's state belongs to a history that a shard no longer has. */
  readonly onRewound: () => void;
  readonly onLost: (shard: ShardFeed) => void;
};

export class BucketFeed {
  readonly shards: readonly ShardFeed[];
  private readonly byId: ReadonlyMap<ShardId, ShardFeed>;
  /** The latest request in flight to each node. The response to an older one is used too. */
  private readonly inFlight = new Map<NodeId, { readonly shards: readonly ShardFeed[] }>();
  /** For each shard, the node that its request in flight went to. */
  private readonly asked = new Map<ShardFeed, NodeId>();
  /** The shards whose leader has changed since they were polled. */
  private readonly moved = new Set<ShardFeed>();
  private timer: Timer | undefined;
  /** Fires when the next shard would count as lost. */
  private alarm: { readonly atMs: number; readonly timer: Timer } | undefined;
  private lookedMs = Number.NEGATIVE_INFINITY;
  private isStopped = false;
  private onKnown: (() => void)[] = [];
  /** Counts the wake-ups of `nextNews`: responses and lost shards. */
  answers = 0;
  /** See `onRewound`. */
  isRewound = false;

  constructor(private readonly parts: BucketFeedParts) {
    this.shards = parts.shards.map((shardId) => ({
      shardId,
      revision: 0,
      isKnown: false,
      lostMs: parts.clock.nowMs() + graceMs,
      recent: noneRecent(0),
      failoverLog: FailoverLog.initial,
      overtakenMs: undefined,
    }));
    this.byId = new Map(this.shards.map((shard) => [shard.shardId, shard]));
    this.lookBy(parts.clock.nowMs() + graceMs);
    this.pump();
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.alarm?.timer.cancel();
    this.tellNews();
  }

  private tellNews(): void {
    this.answers++;
    for (const done of this.onKnown.splice(0)) done();
  }

  /** Resolves when the feed's `answers` exceeds the given count, a shard is lost, or the timeout expires. */
  nextNews(forMs: number, answers = this.answers): Promise<void> {
    if (this.answers > answers) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = this.parts.clock.after(forMs, resolve);
      this.onKnown.push(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  /** Whether the shard's leader has responded recently. */
  isHeard(shard: ShardFeed): boolean {
    return shard.isKnown && !this.isRewound && !this.isLost(shard);
  }

  isLost({ lostMs }: ShardFeed): boolean {
    return this.parts.clock.nowMs() >= lostMs;
  }

  private lookBy(atMs: number): void {
    if (this.isStopped || atMs >= (this.alarm?.atMs ?? Number.POSITIVE_INFINITY)) return;
    const { clock } = this.parts;
    this.alarm?.timer.cancel();
    this.alarm = { atMs, timer: clock.after(Math.max(1, atMs - clock.nowMs()), () => this.lookForLost()) };
  }

  private lookForLost(): void {
    const nowMs = this.parts.clock.nowMs();
    const lost = this.shards.filter(({ lostMs }) => lostMs > this.lookedMs && lostMs <= nowMs);
    this.lookedMs = nowMs;
    this.alarm = undefined;
    for (const { lostMs } of this.shards) if (lostMs > nowMs) this.lookBy(lostMs);
    for (const shard of lost) this.parts.onLost(shard);
    if (lost.length > 0) this.tellNews();
  }

  private expect(shard: ShardFeed, lostMs: number): void {
    shard.lostMs = lostMs;
    this.lookBy(lostMs);
  }

  /** All changes of the bucket in the shard after `revision`, or undefined if some are no longer in memory. */
  since(shard: ShardFeed, revision: number): readonly Change[] | undefined {
    return changesAfter(shard.recent, revision);
  }

  /**
   * Asks the leaders to confirm their leadership and send all changes up to now. Returns the shards for which that
   * failed: the leader was not confirmed, or the changes did not fit into one response.
   */
  async confirm(shards: readonly ShardFeed[]): Promise<readonly ShardFeed[]> {
    const { leaders, questions, bucketId } = this.parts;
    const { byNode, others: open } = this.byLeader(shards);
    const ask = async (node: NodeId, led: readonly ShardFeed[]): Promise<void> => {
      const request = { ...requestFor(led), waitMs: 0, isFresh: true, removals: false, isOver: false, bucketId };
      const answer = await questions.ask(node, request);
      const confirmed = new Set(answer?.shards.map(({ shard }) => shard));
      const missed = new Set(this.takeAll(request, answer?.shards));
      const cut = new Set(answer?.shards.flatMap(({ shard, hasMore }) => (hasMore === true ? shard : [])));
      for (const shard of led) if (cut.has(shard.shardId)) missed.add(shard);
      for (const shard of led) {
        if (confirmed.has(shard.shardId) && !missed.has(shard)) continue;
        open.push(shard);
        if (missed.has(shard)) continue;
        const at = answer?.notLed.indexOf(shard.shardId) ?? -1;
        leaders.noteWrong(shard.shardId, node, (answer?.leaders[at] || undefined) as NodeId | undefined);
      }
    };
    await Promise.all([...byNode].map(([node, led]) => ask(node, led)));
    return open;
  }

  /** Groups shards by leader. `others` are those without a known leader. */
  private byLeader(shards: readonly ShardFeed[]): { byNode: Map<NodeId, ShardFeed[]>; others: ShardFeed[] } {
    const byNode = new Map<NodeId, ShardFeed[]>();
    const others: ShardFeed[] = [];
    for (const shard of shards) {
      const node = this.parts.leaders.of(shard.shardId);
      const led = node === undefined ? others : byNode.get(node);
      if (led !== undefined) led.push(shard);
      else byNode.set(node as NodeId, [shard]);
    }
    return { byNode, others };
  }

  /**
   * Called when the shard has a new leader. The feed switches to it without waiting for the old leader's response,
   * which never comes if that node is dead.
   */
  onLeader(shardId: ShardId): void {
    const shard = this.byId.get(shardId);
    if (shard === undefined || !this.asked.has(shard)) return;
    this.moved.add(shard);
    this.pumpLater();
  }

  private pump(): void {
    if (this.isStopped) return;
    for (const shard of this.moved) {
      if (this.asked.get(shard) !== this.parts.leaders.of(shard.shardId)) this.asked.delete(shard);
    }
    this.moved.clear();
    const { byNode, others } = this.byLeader(this.shards.filter((shard) => !this.asked.has(shard)));
    // The new request covers all shards that the node leads. Otherwise requests would multiply, each for fewer shards.
    for (const [node, shards] of byNode) void this.ask(node, [...this.askedOf(node), ...shards]);
    if (others.length > 0) this.pumpLater();
  }

  private askedOf(node: NodeId): readonly ShardFeed[] {
    return this.inFlight.get(node)?.shards.filter((shard) => this.asked.get(shard) === node) ?? [];
  }

  private pumpLater(): void {
    this.timer ??= this.parts.clock.after(retryMs, () => {
      this.timer = undefined;
      this.pump();
    });
  }

  private async ask(node: NodeId, shards: readonly ShardFeed[]): Promise<void> {
    const { questions, bucketId } = this.parts;
    const query = { shards };
    this.inFlight.set(node, query);
    for (const shard of shards) this.asked.set(shard, node);
    // A leader that has been silent is asked to respond at once, which shows sooner whether it is alive.
    const request = {
      ...requestFor(shards),

      waitMs: shards.every((shard) => this.canWait(shard)) ? waitMs : 0,
      isFresh: false,
      removals: false,
      isOver: false,
      bucketId,
    };
    const hear = (answer: ChangesAnswer): void => {
      this.takeAll(request, answer.shards);
      const heardUntilMs = this.parts.clock.nowMs() + maxSilenceMs;
      for (const shard of shards) if (!answer.notLed.includes(shard.shardId)) this.expect(shard, heardUntilMs);
    };
    const answer = await questions.ask(node, request, (pushed) => {
      if (this.isStopped) return;
      hear(pushed);
      this.tellNews();
    });
    if (this.isStopped) return;
    if (answer !== undefined) hear(answer);
    // If a later request to the node exists, it covers these shards too.
    const isLast = this.inFlight.get(node) === query;
    if (isLast) {
      // Only the shards still assigned to this node count. The request's other shards have been requested from another
      // node meanwhile.
      const asked = this.askedOf(node);
      this.inFlight.delete(node);
      this.noteLeaders(node, asked, answer);
      for (const shard of asked) this.asked.delete(shard);
    }
    this.tellNews();
    if (isLast) this.pump();
  }

  /** Whether a long poll would return before the shard counts as lost. */
  private canWait({ isKnown, lostMs }: ShardFeed): boolean {
    return isKnown && lostMs - this.parts.clock.nowMs() > waitMs + graceMs / 2;
  }

  private noteLeaders(
    node: NodeId,
    shards: readonly ShardFeed[],
    answer: { readonly notLed: readonly number[]; readonly leaders: readonly string[] } | undefined,
  ): void {
    const { leaders, clock } = this.parts;
    const nowMs = clock.nowMs();
    for (const shard of shards) {
      const at = answer === undefined ? -1 : answer.notLed.indexOf(shard.shardId);
      if (answer !== undefined && at < 0) {
        leaders.noteRight(shard.shardId, node);
        continue;
      }
      if (nowMs + graceMs < shard.lostMs) this.expect(shard, nowMs + graceMs);
      leaders.noteWrong(shard.shardId, node, (answer?.leaders[at] || undefined) as NodeId | undefined);
    }
  }

  /**
   * Applies a response. Returns the shards for which it would leave a gap, because the request was sent before their
   * revision was known.
   */
  private takeAll(
    { shards, since, isFresh }: Pick<ChangesRequest, 'shards' | 'since' | 'isFresh'>,
    all: readonly ShardChanges[] = [],
  ): readonly ShardFeed[] {
    const behind: ShardFeed[] = [];
    const missed = all.flatMap((told) => {
      const shard = this.byId.get(told.shard as ShardId);
      if (shard === undefined) return [];
      const known = (since[shards.indexOf(told.shard)] as number) - 1;
      const isFromHere = !shard.isKnown || known >= 0;
      if (told.revision < known) behind.push(shard);
      if (isFromHere) this.take(shard, told);
      return isFromHere || told.revision <= shard.revision ? [] : [shard];
    });
    // A leader is behind the feed. A new leader may not have applied everything yet, so only a confirmed one proves a
    // rollback.
    if (behind.length > 0 && isFresh) this.rewind();
    else if (behind.length > 0) void this.confirm(behind);
    return missed;
  }

  private rewind(): void {
    if (this.isRewound) return;
    this.isRewound = true;
    this.parts.onRewound();
  }

  /** Whether the failover log continues the history that the feed knows. */
  continues(shard: ShardFeed, log: FailoverLog): boolean {
    return !shard.isKnown || log.numberAt(shard.revision) === shard.failoverLog.numberAt(shard.revision);
  }

  private take(shard: ShardFeed, { revision, isForgotten, changes, failoverLog }: ShardChanges): void {
    if (this.isRewound) return;
    if (failoverLog !== undefined && failoverLog.length > 0 && revision >= shard.revision) {
      const log = FailoverLog.decode(failoverLog);
      if (!this.continues(shard, log)) {
        this.rewind();
        return;
      }
      shard.failoverLog = log;
    }
    if (revision > shard.revision) shard.overtakenMs = undefined;
    if (!shard.isKnown) {
      shard.isKnown = true;
      shard.revision = revision;
      shard.recent = noneRecent(revision);
      return;
    }
    if (revision <= shard.revision) return;
    const known = shard.revision;
    if (isForgotten) {
      shard.revision = revision;
      shard.recent = noneRecent(revision);
      this.parts.onGap(shard, known);
      return;
    }
    const news = changes.filter((change) => change.revision > known).map(changeOf);
    for (const change of news) this.parts.recent.add(shard.recent, change);
    shard.revision = revision;
    if (news.length > 0) this.parts.onChanges(shard, news);
  }
}

const requestFor = (shards: readonly ShardFeed[]): Pick<ChangesRequest, 'shards' | 'since' | 'failoverNumbers'> => ({
  shards: shards.map(({ shardId }) => shardId),
  since: shards.map(({ isKnown, revision }) => (isKnown ? revision + 1 : 0)),
  failoverNumbers: shards.map(({ failoverLog, revision }) => failoverLog.numberAt(revision) ?? 0),
});

/** Copies the key and value, so that the change does not retain the whole message. */
export const changeOf = ({
  revision,
  kind,
  bucketId,
  key,
  value,
  lacksValue,
  expiresAtMs,
  isLeased,
}: ShardChange): Change => ({
  revision,
  kind,
  bucketId: bucketId as BucketId,
  key: Buffer.from(key),
  value: lacksValue ? undefined : Buffer.from(value),
  expiresAtMs,
  ...(isLeased === true && { isLeased }),
});
