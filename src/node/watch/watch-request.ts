/**
 * One request of a watcher, from its token to the answer.
 *
 * Invariants:
 * 1. What a token says is known was told, in this answer or before: every change up to `since`, but for keys that changed again up to `ahead`.
 * 2. Of a key nothing is told that is older than what was told before: an answer is made of the newest change that this node knows of each
 *    key, and only once it knows every change that the watcher may have.
 * 3. `isCaughtUp` is said only where nothing is missing up to `since`, and nothing newer was told: the watcher then has the state of each
 *    shard as it was at one moment.
 */
import { append, RingraftError, type Timer } from '../../base/index.js';
import { KeyChange, type ShardChange, type ShardChanges } from '../../protocol/wire/index.js';
import type { Change } from '../../storage/state-machine/index.js';
import { Backfill } from './backfill.js';
import { changeOf, type ShardFeed } from './bucket-feed.js';
import { isPassing } from './bucket-watch.js';
import { Cursor, type StandingQuestion, type WatchAnswer, type WatchRequestParts } from './cursor.js';
import { isSelected } from './prefix-index.js';

/** Somebody who has something to hear is not kept waiting for the sign that it is all. */
const signPatienceMs = 50;
/** Nor for values that have to be read. */
const readPatienceMs = 100;
/** Nor for leaders that take long to say how far they are. */
const reachPatienceMs = 500;

/** A smaller page is made without a turn. */
const maxUnadmittedBytes = 16 * 1024;
/** Of the changes that leaders send for one request. Further values are dropped, and read if the page has room for them. */
const maxKeptValueBytes = 1024 * 1024;
/** Of an event, beside its key and value. */
const eventBytes = 40;

/** What to do about a request that is not answered yet. */
type Next = 'look again' | 'wait';

/** What became of a change that there is to tell. `later`: the shard's leader does not answer now. */
type Fate = 'told' | 'no room' | 'later';

export class WatchRequest {
  private readonly standing: Cursor;
  private readonly catchingUp: Backfill;
  /** Places of shards whose leaders have not said yet how far the answer has to be. */
  private unreached: readonly number[] = [];
  private reaching: Promise<void> | undefined;
  /** Something of a shard is not known here, and its leader was not to be had. */
  private isWithoutLeader = false;
  /** The last look at the news left a shard out. */
  private hasSkippedShard = false;
  /** A leader had more changes than its response had room for. */
  private hasMore = false;
  private keptValueBytes = 0;
  /** For values that have to be read. */
  private patientUntilMs = 0;

  constructor(parts: WatchRequestParts, question: StandingQuestion) {
    this.standing = new Cursor(parts, question);
    this.catchingUp = new Backfill(this.standing);
  }

  /** undefined: the watcher waits. */
  async answer(): Promise<WatchAnswer | undefined> {
    const found = await this.findAnswer();
    const answer = found && (await this.standing.named(found));
    const isPartial = answer?.isCaughtUp === false && this.standing.patience.lacksLeader;
    return isPartial ? { ...answer, lacksLeader: true } : answer;
  }

  private async findAnswer(): Promise<WatchAnswer | undefined> {
    const { unsure, question, proof, isNew } = this.standing;
    const needsProof = isNew || unsure.length > 0 || question.isStrict === true;
    if (needsProof && !proof.isComplete && !(await this.prove(true))) throw this.noLeader(proof.unproven);
    if (unsure.length > 0 && !(await this.standing.reachNow(unsure))) throw this.noLeader(unsure);
    if (this.standing.isNew && !(await this.catchingUp.begin())) throw this.noLeader();
    if (question.isFromNow === true) await this.skipExisting();
    const { patience } = this.standing;
    // From here on there is a token to answer with.
    patience.mayGiveUp = true;
    const { isFresh, events } = question;
    if (isFresh) {
      this.unreached = this.standing.places;
      // To hear that nothing is new is an answer, too.
      this.standing.isTold = false;
    }
    for (;;) {
      if (!proof.isComplete) await this.prove(this.standing.reading !== undefined);
      if (this.standing.reading !== undefined && !(proof.isComplete && (await this.catchUp()))) {
        return this.standing.told(false);
      }
      // What there is to tell of other shards does not wait for a leader.
      if (this.unreached.length > 0 && events.count === 0) await this.reachSoon();
      const answer = await this.live();
      if (answer === 'wait') return undefined;
      if (answer !== 'look again') return answer;
    }
  }

  /** False: there is more to read, or the request was given up. */
  private async catchUp(): Promise<boolean> {
    const { question, patience } = this.standing;
    const read = this.catchingUp.read();
    // A scan loads the shards that have leaders even after it was given up. The read of one key only waits, and must not hold up other keys.
    if (!question.selection.isExact) question.turns.keepFor(read);
    return (await patience.unlessGivenUp(read)) === true;
  }

  /** The watch begins after everything that was committed when the request came. */
  private async skipExisting(): Promise<void> {
    const { standing } = this;
    if (!(await standing.reachNow())) throw this.noLeader();
    standing.since = [...standing.ahead];
    standing.reading = undefined;
    standing.isNew = false;
  }

  /** A token of another history begins anew. False: some of its claims are still open. */
  private async prove(isUrgent: boolean): Promise<boolean> {
    if ((await this.standing.isRefuted(isUrgent)) && !(await this.catchingUp.begin())) throw this.noLeader();
    return this.standing.proof.isComplete;
  }

  /** Asks the leaders how far they are. They may take their time, and then it is looked meanwhile whether there is news. */
  private async reachSoon(): Promise<void> {
    this.standing.question.turns.release();
    this.reaching ??= this.standing.reach(this.unreached).then((silent) => {
      this.unreached = silent;
      this.reaching = undefined;
    });
    let timer: Timer | undefined;
    const late = new Promise<void>((resolve) => {
      timer = this.standing.parts.clock.after(Math.min(reachPatienceMs, this.standing.leftMs), resolve);
    });
    await Promise.race([this.reaching, late]);
    timer?.cancel();
  }

  private noLeader(asked: readonly number[] = []): RingraftError {
    const { feed } = this.standing.parts.watch;
    const silent = this.standing.shards
      .filter((shard, at) => !feed.isHeard(shard) || asked.includes(at))
      .map(({ shardId }) => shardId);
    return new RingraftError('NO_LEADER', `no node that leads shard ${silent.join(', ')} answers`);
  }

  /** Tells what is new. */
  private async live(): Promise<WatchAnswer | Next> {
    const { feed } = this.standing.parts.watch;
    const { events, turns } = this.standing.question;
    const { answers } = feed;
    const news = await this.news();
    if (news === undefined) {
      if ((await this.prove(true)) && (await this.catchingUp.begin())) return 'look again';
      return this.standing.told(false);
    }
    if (this.isCostly(news)) await turns.take('values');
    const isWhole = await this.tell(news);
    if (!isWhole) return this.standing.told(false);
    if (this.hasMore) return this.standing.told(false);
    if (events.count === 0) turns.release();
    return this.conclude(answers);
  }

  /** Whether telling them takes reads, or much memory. A shard without a leader is not counted: its reads would hold a turn for nothing. */
  private isCostly(news: readonly News[]): boolean {
    let bytes = 0;
    for (const [at, { changes }] of news.entries()) {
      for (const change of changes) {
        bytes += eventBytes + change.key.length + (change.value?.length ?? 0);
        if (bytes > maxUnadmittedBytes) return true;
        if (lacksValue(change) && !this.standing.parts.watch.feed.isLost(this.standing.shards[at] as ShardFeed))
          return true;
      }
    }
    return false;
  }

  /** All news is told. `answers`: how many the feed had before it was looked at. */
  private async conclude(answers: number): Promise<WatchAnswer | Next> {
    const { feed } = this.standing.parts.watch;
    const { events } = this.standing.question;
    const isSure = this.unreached.length === 0 && !this.isWithoutLeader;
    const isCurrent =
      isSure &&
      this.standing.proof.isComplete &&
      this.standing.shards.every((shard, at) => {
        const since = this.standing.since[at] as number;
        return feed.isHeard(shard) && shard.revision >= since && (this.standing.ahead[at] as number) <= since;
      });
    // That shard became known, or proven, while the others were told.
    if (isCurrent && this.hasSkippedShard) return 'look again';
    const { leftMs } = this.standing;
    const hasSomething = events.count > 0 || this.standing.isReset;
    if (isCurrent && (hasSomething || !this.standing.isTold)) return this.standing.told(true);
    if (leftMs === 0) return this.standing.told(isCurrent);
    if (!isCurrent) {
      if (hasSomething && !(await this.isSoonCurrent())) return this.standing.told(false);
      if (!hasSomething) await (isSure ? feed.nextNews(leftMs, answers) : this.standing.rest());
      return 'look again';
    }
    // From here on it hears of every change, so none may have come since it looked.
    if (!this.standing.shards.every(({ revision }, at) => revision === this.standing.since[at])) return 'look again';
    this.standing.question.onWait();
    return 'wait';
  }

  private signMs: number | undefined;

  private async isSoonCurrent(): Promise<boolean> {
    const { clock, watch } = this.standing.parts;
    this.signMs ??= clock.nowMs() + signPatienceMs;
    const leftMs = Math.min(this.standing.leftMs, this.signMs - clock.nowMs());
    if (leftMs <= 0) return false;
    await watch.feed.nextNews(leftMs);
    return true;
  }

  /** By shard, what changed after the place, and up to where that is all; undefined: somebody has to read for it. */
  private async news(): Promise<readonly News[] | undefined> {
    const { feed } = this.standing.parts.watch;
    const all: News[] = [];
    const forgotten: number[] = [];
    this.isWithoutLeader = false;
    this.hasSkippedShard = false;
    this.hasMore = false;
    for (const [at, shard] of this.standing.shards.entries()) {
      const since = this.standing.since[at] as number;
      // Another node was further, or nothing is known here yet.
      if (!shard.isKnown || shard.revision < (this.standing.ahead[at] as number) || !this.standing.proof.isProven(at)) {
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
    const { selection } = this.standing.question;
    return changes.length === 0 ? changes : changes.filter(({ key }) => isSelected(selection, key));
  }

  /** The leaders remember more: completes the news of these places. False: one of them does not. */
  private async askFor(places: readonly number[], all: News[]): Promise<boolean> {
    const open = new Map(places.map((at) => [at, this.standing.since[at] as number]));
    const found = new Map(places.map((at): [number, Change[]] => [at, []]));
    await this.standing.question.turns.take('changes');
    const heard = this.standing.shards.map(({ revision }) => revision);
    while (open.size > 0) {
      const told = await this.standing.changesAfter(open);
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
        // For other watchers one response is enough: otherwise each page would cost as much as the whole lag.
        if (this.standing.mayHaveAhead && one.revision < (this.standing.ahead[at] as number))
          open.set(at, one.revision);
        else {
          // A leader of release 0.2 does not say that it has cut its response short.
          this.hasMore ||= one.hasMore === true || (one.revision > revision && one.revision < (heard[at] as number));
          all[at] = { revision: one.revision, changes };
        }
      }
    }
    return true;
  }

  /** Notes why a leader's response for a shard cannot be used. `revision`: what was asked with. */
  private isUsable(one: ShardChanges | 'later' | undefined, revision: number, at: number): one is ShardChanges {
    const ahead = this.standing.ahead[at] as number;
    if (one === 'later') this.hasMore = true;
    // A new leader may know less than what was told: of a key that would be something older.
    else if (one === undefined || (one.revision < ahead && one.revision <= revision)) this.isWithoutLeader = true;
    else return true;
    return false;
  }

  private kept(change: ShardChange): Change {
    this.keptValueBytes += change.value.length;
    const isDropped = change.value.length > 0 && this.keptValueBytes > maxKeptValueBytes;
    return changeOf(isDropped ? { ...change, lacksValue: true } : change);
  }

  /** Of each key the newest change. False: there is no room for all. */
  private async tell(news: readonly News[]): Promise<boolean> {
    this.patientUntilMs = this.standing.parts.clock.nowMs() + readPatienceMs;
    for (const [at, { revision, changes }] of news.entries()) {
      // Nearly always: there are many shards, and many watchers.
      if (changes.length === 0) {
        this.standing.since[at] = Math.max(this.standing.since[at] as number, revision);
        continue;
      }
      const newest = new Map<string, Change>();
      for (const change of changes) {
        const name = change.key.toString('latin1');
        // In the order of the newest.
        newest.delete(name);
        newest.set(name, change);
      }
      const fate = await this.tellAll(newest.values(), at);
      if (fate === 'told') {
        this.standing.since[at] = Math.max(this.standing.since[at] as number, revision);
        continue;
      }
      // Of keys that changed again an older change was passed over.
      this.standing.ahead[at] = Math.max(this.standing.ahead[at] as number, revision);
      if (fate === 'no room') return false;
      // What there is to tell of other shards does not wait for this one.
      this.isWithoutLeader = true;
    }
    return true;
  }

  /** The changes of a shard, as far as that goes. */
  private async tellAll(changes: Iterable<Change>, at: number): Promise<Fate> {
    const { turns, events } = this.standing.question;
    for (const change of changes) {
      if (lacksValue(change) && events.count > 0 && turns.isSpent()) {
        turns.cut();
        return 'no room';
      }
      const fate = await this.tellOne(change, at);
      if (fate !== 'told') return fate;
      this.standing.since[at] = change.revision;
    }
    return 'told';
  }

  private async isReadSoon({ key, revision }: Change): Promise<boolean> {
    const { clock, watch } = this.standing.parts;
    const read = watch.read(key, revision).then(
      () => true,
      (error: unknown) => {
        if (isPassing(error)) return false;
        throw error;
      },
    );
    let timer: Timer | undefined;
    const late = new Promise<boolean>((resolve) => {
      timer = clock.after(Math.max(0, this.patientUntilMs - clock.nowMs()), () => resolve(false));
    });
    try {
      const isRead = await Promise.race([read, late]);
      // Many are read one after the other: as long as they are, nobody waits for a leader.
      if (isRead) this.patientUntilMs = clock.nowMs() + readPatienceMs;
      return isRead;
    } finally {
      timer?.cancel();
    }
  }

  private async tellOne(change: Change, at: number): Promise<Fate> {
    const add = (told: Change): Fate => (this.standing.add(told) ? 'told' : 'no room');
    if (!lacksValue(change)) return add(change);
    if (!(await this.isReadSoon(change))) return 'later';
    const found = await this.standing.parts.watch.read(change.key, change.revision);
    if (found === undefined) {
      // Its time is over, or it was deleted, which is told later: until then not everything is told.
      if ((await this.standing.reach([at])).length > 0) return 'later';
      return change.expiresAtMs > 0 ? add({ ...change, kind: KeyChange.Expire }) : 'told';
    }
    // It changed again, which is told later as well: nobody is told of it before its time.
    if (found.revision === change.revision) return add({ ...change, ...found });
    this.standing.ahead[at] = Math.max(this.standing.ahead[at] as number, found.revision);
    return 'told';
  }
}

/** It was too long to be remembered. */
const lacksValue = ({ kind, value }: Change): boolean => kind === KeyChange.Put && value === undefined;

type News = { readonly revision: number; readonly changes: readonly Change[] };
