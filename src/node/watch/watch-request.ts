/**
 * Serves one watch request on a bucket with leaders, from its resume token to the response.
 *
 * Invariants:
 * 1. Every change up to a token's `since` has been sent, in this response or an earlier one, except for keys that
 *    changed again up to `ahead`.
 * 2. The changes of a key never go back in time. A response has the newest change of each key that this node knows, and
 *    is built only once the node knows every change that the watcher may already have.
 * 3. `isCaughtUp` is reported only if nothing is missing up to `since` and nothing newer was sent. The watcher then has
 *    a point-in-time state of each shard.
 */
import { append, hasCode, RingraftError, unavailableCodes, withDeadline } from '../../base/index.js';
import { KeyChange, type ShardChange, type ShardChanges } from '../../protocol/wire/index.js';
import type { Change } from '../../storage/state-machine/index.js';
import { Backfill } from './backfill.js';
import { changeOf, type ShardFeed } from './bucket-feed.js';
import { Cursor, type CursorQuery, type WatchRequestParts } from './cursor.js';
import { isSelected } from './prefix-index.js';
import type { WatchAnswer } from './response-format.js';

/** How long a response with events is held back so that it can also report `isCaughtUp`. */
const caughtUpWaitMs = 50;
/** How long a response waits for a value that has to be read. */
const readWaitMs = 100;
/** How long a response waits for the leaders to report their revisions. */
const reachWaitMs = 500;

/** A page up to this size is built without waiting for admission (`ReadAdmission`). */
const maxUnadmittedBytes = 16 * 1024;
/**
 * The limit on the values that one request keeps from the leaders' responses. Further values are dropped, and read
 * again if the page has space for them.
 */
const maxKeptValueBytes = 1024 * 1024;
/** The size of an event apart from its key and value. */
const eventBytes = 40;

/** The next step for a request that has no response yet. */
type Next = 'look again' | 'wait';

/** The outcome of adding a change to the response. `later` means that the shard's leader is not responding. */
type Outcome = 'told' | 'no room' | 'later';

export class WatchRequest {
  readonly cursor: Cursor;
  private readonly backfill: Backfill;
  /** For a fresh request: the indexes of the shards whose leaders have not reported their revisions yet. */
  private unreached: readonly number[] = [];
  private reaching: Promise<void> | undefined;
  /** A shard needed data from its leader, and the leader was unreachable. */
  private isWithoutLeader = false;
  /** The last call of `news` skipped a shard. */
  private hasSkippedShard = false;
  /** A leader had more changes than fitted into its response. */
  private hasMore = false;
  private keptValueBytes = 0;
  /** The deadline for the current read of a value. */
  private readDeadlineMs = 0;

  constructor(parts: WatchRequestParts, query: CursorQuery) {
    this.cursor = new Cursor(parts, query);
    this.backfill = new Backfill(this.cursor);
  }

  /** Returns undefined if the request has joined the waiting watchers. */
  async answer(): Promise<WatchAnswer | undefined> {
    const found = await this.findAnswer();
    const answer = found && (await this.cursor.named(found));
    const isPartial = answer?.isCaughtUp === false && this.cursor.holdDeadline.lacksLeader;
    return isPartial ? { ...answer, lacksLeader: true } : answer;
  }

  private async findAnswer(): Promise<WatchAnswer | undefined> {
    const { unsure, query, proof, isNew } = this.cursor;
    const needsProof = isNew || unsure.length > 0 || query.isStrict === true;
    if (needsProof && !proof.isComplete && !(await this.prove(true))) throw this.noLeader(proof.unproven);
    if (unsure.length > 0 && !(await this.cursor.reachNow(unsure))) throw this.noLeader(unsure);
    if (this.cursor.isNew && !(await this.backfill.begin())) throw this.noLeader();
    if (query.isFromNow === true) await this.skipExisting();
    const { holdDeadline } = this.cursor;
    // From here on there is a resume token to respond with, so the request may end early without an error.
    holdDeadline.mayGiveUp = true;
    const { isFresh, events } = query;
    if (isFresh) {
      this.unreached = this.cursor.places;
      // A fresh request gets a response even if nothing has changed.
      this.cursor.forgetTold();
    }
    for (;;) {
      if (!proof.isComplete) await this.prove(this.cursor.reading !== undefined);
      if (this.cursor.reading !== undefined && !(proof.isComplete && (await this.catchUp()))) {
        return this.cursor.told(false);
      }
      // Events of other shards do not wait for a slow leader.
      if (this.unreached.length > 0 && events.count === 0) await this.reachSoon();
      const answer = await this.live();
      if (answer === 'wait') return undefined;
      if (answer !== 'look again') return answer;
    }
  }

  /** Runs the backfill. Returns false if it is unfinished, or the request had to end early. */
  private async catchUp(): Promise<boolean> {
    const { query, holdDeadline } = this.cursor;
    const read = this.backfill.read();
    // An abandoned scan still puts load on the shards that have leaders, so it keeps its admission slot. An abandoned
    // read of one key only waits, and must not hold up other keys.
    if (!query.selection.isExact) query.turns.keepFor(read);
    return (await holdDeadline.unlessGivenUp(read)) === true;
  }

  /** Starts the watch after everything that was committed when the request arrived. */
  private async skipExisting(): Promise<void> {
    const { cursor } = this;
    if (!(await cursor.reachNow())) throw this.noLeader();
    cursor.startLive(cursor.ahead);
  }

  /**
   * Validates the token, and starts a backfill if it belongs to another history. Returns false while some claims are
   * unproven.
   */
  private async prove(isUrgent: boolean): Promise<boolean> {
    if ((await this.cursor.isRefuted(isUrgent)) && !(await this.backfill.begin())) throw this.noLeader();
    return this.cursor.proof.isComplete;
  }

  /**
   * Asks the leaders for their revisions, but waits only briefly, so that the caller can check for changes meanwhile.
   */
  private async reachSoon(): Promise<void> {
    this.cursor.query.turns.release();
    this.reaching ??= this.cursor.reach(this.unreached).then((silent) => {
      this.unreached = silent;
      this.reaching = undefined;
    });
    await withDeadline(this.cursor.parts.clock, Math.min(reachWaitMs, this.cursor.leftMs), this.reaching, undefined);
  }

  private noLeader(asked: readonly number[] = []): RingraftError {
    const { feed } = this.cursor;
    const silent = this.cursor.shards
      .filter((shard, at) => !feed.isHeard(shard) || asked.includes(at))
      .map(({ shardId }) => shardId);
    return new RingraftError(
      'NO_LEADER',
      `no leader is responding for ${silent.length === 1 ? 'shard' : 'shards'} ${silent.join(', ')}; check that the nodes are up`,
    );
  }

  /** Adds the live changes to the response. */
  private async live(): Promise<WatchAnswer | Next> {
    const { feed } = this.cursor;
    const { events, turns } = this.cursor.query;
    const { answers } = feed;
    const news = await this.news();
    if (news === undefined) {
      if ((await this.prove(true)) && (await this.backfill.begin())) return 'look again';
      return this.cursor.told(false);
    }
    if (this.isCostly(news)) await turns.take('values');
    const isWhole = await this.tell(news);
    if (!isWhole) return this.cursor.told(false);
    if (this.hasMore) return this.cursor.told(false);
    if (events.count === 0) turns.release();
    return this.conclude(answers);
  }

  /**
   * Whether sending the changes needs reads or much memory. Reads of a shard without a leader do not count, because
   * they would occupy an admission slot for nothing.
   */
  private isCostly(news: readonly ShardUpdate[]): boolean {
    let bytes = 0;
    for (const [at, { changes }] of news.entries()) {
      for (const change of changes) {
        bytes += eventBytes + change.key.length + (change.value?.length ?? 0);
        if (bytes > maxUnadmittedBytes) return true;
        if (lacksValue(change) && !this.cursor.feed.isLost(this.cursor.shards[at] as ShardFeed)) return true;
      }
    }
    return false;
  }

  /**
   * Decides, once all known changes are added, whether to respond, look again or wait. `answers` is the feed's count
   * from before the changes were collected.
   */
  private async conclude(answers: number): Promise<WatchAnswer | Next> {
    const { feed } = this.cursor;
    const { events } = this.cursor.query;
    const isSure = this.unreached.length === 0 && !this.isWithoutLeader;
    const isCurrent =
      isSure &&
      this.cursor.proof.isComplete &&
      this.cursor.shards.every((shard, at) => {
        const since = this.cursor.since[at] as number;
        return feed.isHeard(shard) && shard.revision >= since && (this.cursor.ahead[at] as number) <= since;
      });
    // The skipped shard became known, or its claim proven, while the other shards were processed.
    if (isCurrent && this.hasSkippedShard) return 'look again';
    const { leftMs } = this.cursor;
    const hasSomething = events.count > 0 || this.cursor.isReset;
    if (isCurrent && (hasSomething || !this.cursor.isTold)) return this.cursor.told(true);
    if (leftMs === 0) return this.cursor.told(isCurrent);
    if (!isCurrent) {
      if (hasSomething && !(await this.isSoonCurrent())) return this.cursor.told(false);
      if (!hasSomething) await (isSure ? feed.nextNews(leftMs, answers) : this.cursor.rest());
      return 'look again';
    }
    // A waiting request is woken only by future changes, so it must not wait if any have arrived since they were last
    // collected.
    if (!this.cursor.shards.every(({ revision }, at) => revision === this.cursor.since[at])) return 'look again';
    this.cursor.query.onWait();
    return 'wait';
  }

  private caughtUpByMs: number | undefined;

  private async isSoonCurrent(): Promise<boolean> {
    const { clock, watch } = this.cursor.parts;
    this.caughtUpByMs ??= clock.nowMs() + caughtUpWaitMs;
    const leftMs = Math.min(this.cursor.leftMs, this.caughtUpByMs - clock.nowMs());
    if (leftMs <= 0) return false;
    await watch.feed.nextNews(leftMs);
    return true;
  }

  /**
   * For each shard, the changes after the cursor and the revision up to which they are complete. Returns undefined if a
   * backfill is needed.
   */
  private async news(): Promise<readonly ShardUpdate[] | undefined> {
    const { feed } = this.cursor;
    const all: ShardUpdate[] = [];
    const forgotten: number[] = [];
    this.isWithoutLeader = false;
    this.hasSkippedShard = false;
    this.hasMore = false;
    for (const [at, shard] of this.cursor.shards.entries()) {
      const since = this.cursor.since[at] as number;
      // Skips a shard that the feed does not know yet, whose feed is behind the token, or whose claim is unproven.
      if (!shard.isKnown || shard.revision < (this.cursor.ahead[at] as number) || !this.cursor.proof.isProven(at)) {
        this.hasSkippedShard = true;
        all.push({ revision: since, changes: [] });
        continue;
      }
      const known = feed.since(shard, since);
      if (known === undefined) forgotten.push(at);
      all.push({ revision: known === undefined ? since : shard.revision, changes: this.selected(known ?? []) });
    }
    return forgotten.length === 0 || (await this.askFor(forgotten, all)) ? all : undefined;
  }

  private selected<One extends { readonly key: Buffer }>(changes: readonly One[]): readonly One[] {
    const { selection } = this.cursor.query;
    return changes.length === 0 ? changes : changes.filter(({ key }) => isSelected(selection, key));
  }

  /**
   * Fetches from the leaders the changes that this node no longer has. Returns false if a leader no longer has them
   * either.
   */
  private async askFor(places: readonly number[], all: ShardUpdate[]): Promise<boolean> {
    const open = new Map(places.map((at) => [at, this.cursor.since[at] as number]));
    const found = new Map(places.map((at): [number, Change[]] => [at, []]));
    await this.cursor.query.turns.take('changes');
    const heard = this.cursor.shards.map(({ revision }) => revision);
    while (open.size > 0) {
      const told = await this.cursor.changesAfter(open);
      for (const [at, revision] of [...open]) {
        const one = told.get(at);
        if (one !== 'later' && one?.isForgotten === true) return false;
        open.delete(at);
        if (!this.isUsable(one, revision, at)) continue;
        const changes = found.get(at) as Change[];
        append(
          changes,
          this.selected(one.changes).map((change) => this.kept(change)),
        );
        // Fetching continues up to `ahead` only for a watcher that may already have changes up to there. Doing so for
        // other watchers would make each page cost as much as their whole lag.
        if (this.cursor.mayHaveAhead && one.revision < (this.cursor.ahead[at] as number)) open.set(at, one.revision);
        else {
          // A leader of release 0.2 does not report that it has truncated its response.
          this.hasMore ||= one.hasMore === true || (one.revision > revision && one.revision < (heard[at] as number));
          all[at] = { revision: one.revision, changes };
        }
      }
    }
    return true;
  }

  /** Whether a leader's response for a shard can be used; if not, records why. `revision` is the one in the request. */
  private isUsable(one: ShardChanges | 'later' | undefined, revision: number, at: number): one is ShardChanges {
    const ahead = this.cursor.ahead[at] as number;
    if (one === 'later') this.hasMore = true;
    // A new leader may be behind what the watcher has received, and would send an older change of a key.
    else if (one === undefined || (one.revision < ahead && one.revision <= revision)) this.isWithoutLeader = true;
    else return true;
    return false;
  }

  private kept(change: ShardChange): Change {
    this.keptValueBytes += change.value.length;
    const isDropped = change.value.length > 0 && this.keptValueBytes > maxKeptValueBytes;
    return changeOf(isDropped ? { ...change, lacksValue: true } : change);
  }

  /** Adds the newest change of each key to the response. Returns false if not all fit. */
  private async tell(news: readonly ShardUpdate[]): Promise<boolean> {
    this.readDeadlineMs = this.cursor.parts.clock.nowMs() + readWaitMs;
    for (const [at, { revision, changes }] of news.entries()) {
      // Fast path, since most shards have no change for a given watcher.
      if (changes.length === 0) {
        this.cursor.advance(at, revision);
        continue;
      }
      const newest = new Map<string, Change>();
      for (const change of changes) {
        const name = change.key.toString('latin1');
        // Reinserting keeps the map in the order of each key's newest change.
        newest.delete(name);
        newest.set(name, change);
      }
      const outcome = await this.tellAll(newest.values(), at);
      if (outcome === 'told') {
        this.cursor.advance(at, revision);
        continue;
      }
      // Older changes of keys that changed again were skipped, so the watcher has to reach this revision.
      this.cursor.mustReach(at, revision);
      if (outcome === 'no room') return false;
      // The changes of other shards do not wait for this one.
      this.isWithoutLeader = true;
    }
    return true;
  }

  /** Adds the changes of one shard until one cannot be added. */
  private async tellAll(changes: Iterable<Change>, at: number): Promise<Outcome> {
    const { turns, events } = this.cursor.query;
    for (const change of changes) {
      if (lacksValue(change) && events.count > 0 && turns.isSpent()) {
        turns.cut();
        return 'no room';
      }
      const outcome = await this.tellOne(change, at);
      if (outcome !== 'told') return outcome;
      this.cursor.advance(at, change.revision);
    }
    return 'told';
  }

  private async isReadSoon({ key, revision }: Change): Promise<boolean> {
    const { clock, watch } = this.cursor.parts;
    const read = watch.read(key, revision).then(
      () => true,
      (error: unknown) => {
        if (hasCode(error, unavailableCodes)) return false;
        throw error;
      },
    );
    const isRead = await withDeadline(clock, Math.max(0, this.readDeadlineMs - clock.nowMs()), read, false);
    // Each successful read extends the deadline, because it shows that the leader is responding.
    if (isRead) this.readDeadlineMs = clock.nowMs() + readWaitMs;
    return isRead;
  }

  private async tellOne(change: Change, at: number): Promise<Outcome> {
    const add = (told: Change): Outcome => (this.cursor.add(told) ? 'told' : 'no room');
    if (!lacksValue(change)) return add(change);
    if (!(await this.isReadSoon(change))) return 'later';
    const found = await this.cursor.parts.watch.read(change.key, change.revision);
    if (found === undefined) {
      // The key has expired, or was deleted. A deletion is sent later, and the watcher is not caught up until then.
      if ((await this.cursor.reach([at])).length > 0) return 'later';
      return change.expiresAtMs > 0 ? add({ ...change, kind: KeyChange.Expire }) : 'told';
    }
    // If the key has changed again, the newer value is not sent out of order: it follows with its own change.
    if (found.revision === change.revision) return add({ ...change, ...found });
    this.cursor.mustReach(at, found.revision);
    return 'told';
  }
}

/** Whether the change is a put whose value was too large to be kept with it. */
const lacksValue = ({ kind, value }: Change): boolean => kind === KeyChange.Put && value === undefined;

type ShardUpdate = { readonly revision: number; readonly changes: readonly Change[] };
