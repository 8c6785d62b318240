/**
 * Where a watcher stands while one request of his is answered, and what is needed to get further: by what is known here he is told changes
 * (`watch-request.ts`), and where that is not enough all is read (`catching-up.ts`).
 */
import { type Clock, type NodeId, RingraftError, type ShardId } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import {
  type ChangeWord,
  changeWords,
  KeyChange,
  type MapBucket,
  type ResetReason,
  type ShardChanges,
} from '../../protocol/wire/index.js';
import type { Change } from '../../storage/state-machine/index.js';
import type { ShardFeed } from './bucket-feed.js';
import type { BucketWatch, ShardAt } from './bucket-watch.js';
import type { ChangeQuestions } from './change-questions.js';
import type { Leaders } from './leaders.js';
import { Patience } from './patience.js';
import type { Selection } from './prefix-index.js';
import type { ReadTurns } from './read-turns.js';
import { decodePlace, encodePlace, hasIdentity, type Identity, newestOf, type Reading } from './resume-token.js';
import { afterSplits } from './split-places.js';
import { TokenProof } from './token-proof.js';
import type { Woken } from './watcher-groups.js';

export type WatchEvent = {
  readonly op: ChangeWord;
  readonly key: Buffer;
  readonly value?: Buffer;
  /** 0 in leaderless buckets, which have none. */
  readonly revision: number;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAtMs: number;
  /** Of a leaderless bucket: all values, where several stand side by side. */
  readonly siblings?: readonly Buffer[];
  /** The put attached the key to a lease. */
  readonly isLeased?: true;
};

/** Takes the events of an answer, as many as fit, and makes a message of them. */
export type EventSink<Message = unknown> = {
  /** False: there is no room for it, and there are others. */
  add(event: WatchEvent): boolean;
  clear(): void;
  readonly count: number;
  finish(answer: WatchAnswer): Message;
};

/** How answers look. Those who wait for the same, and name the same of these, get the same message. */
export type Pages<Message = unknown> = {
  begin(): EventSink<Message>;
  /** Tokens name their history, from feature level 15 on. */
  readonly hasLineage?: boolean;
  /** A longer token could not be sent back. It names its cluster and bucket, but not the history of each shard. */
  readonly maxTokenLength?: number;
};

/** What an answer has beside its events. */
export type WatchAnswer = {
  readonly since: string;
  readonly isCaughtUp: boolean;
  readonly isReset: boolean;
  readonly resetReason?: ResetReason | undefined;
  /** Of an answer for another site: how the bucket merges. */
  readonly merge?: string;
  /** This node hears no leader of a watched shard, or no replica in a leaderless bucket. Another node may. */
  readonly lacksLeader?: boolean;
  /** With `lacksLeader`: some nodes that the watcher can ask instead. */
  readonly otherNodes?: readonly string[];
};

export type WatchQuestion<Message = unknown> = {
  readonly bucket: MapBucket;
  readonly selection: Selection;
  /** The last answer's; undefined: what there is comes first. */
  readonly since: string | undefined;
  readonly timeoutMs: number;
  /** What was committed when it was asked is in the answer before it says `isCaughtUp`. */
  readonly isFresh: boolean;
  /** Without `since`: the watcher wants no existing key, only later changes. */
  readonly isFromNow?: boolean | undefined;
  /** The watcher may hold the last copy: it gets no response but NO_LEADER until every shard has judged its token. */
  readonly isStrict?: boolean | undefined;
  /** The watcher asks again by itself, so even a request that has no token yet may be given up before its time-out. */
  readonly hasBeat?: boolean | undefined;
  /** Another site that writes the bucket as well is told what keys hold, as nodes keep it. */
  readonly isForSite?: boolean;
  /** With `isForSite`: up to here every node of the other site has everything. */
  readonly settled?: string | undefined;
  readonly pages: Pages<Message>;
};

/** The same while its answer is made. */
export type AnsweredQuestion = Omit<WatchQuestion, 'pages'> & {
  readonly events: EventSink;
  readonly turns: ReadTurns;
  /** For the token of the answer; undefined: it has the form of release 0.2. */
  readonly identity?: Identity | undefined;
  /** Why `since` is not of this bucket (`IdentityJudge`); undefined: nothing says so. */
  readonly foreign?: ResetReason | undefined;
};

export type StandingQuestion = AnsweredQuestion & {
  readonly selectionNumber: number;
  readonly maxTokenLength?: number | undefined;
  /** Of those who have waited; undefined: he has asked a moment ago. */
  readonly woken: Woken | undefined;
  /** There is nothing to tell, and everything is known: from this call on he hears of each change. */
  readonly onWait: () => void;
};

/** The same for all who watch a bucket. */
export type WatchRequestParts = {
  readonly clock: Clock;
  readonly client: Pick<RingraftClient, 'getMany' | 'scan'>;
  readonly questions: Pick<ChangeQuestions, 'ask'>;
  readonly leaders: Leaders;
  readonly shardAt: ShardAt;
  /** So many the cluster was founded with. */
  readonly minShards: number;
  readonly watch: BucketWatch;
};

const retryMs = 50;
/** Of one leader's response to one watcher. */
const maxChangeBytes = 256 * 1024;

export class Cursor {
  readonly shards: readonly ShardFeed[];
  readonly patience: Patience;
  /** By the place of a shard among these: see `Place`. */
  since: number[];
  ahead: number[];
  /** The watcher may have changes up to `ahead`, as a mirror that was interrupted within a page does. */
  readonly mayHaveAhead: boolean;
  reading: Reading | undefined;
  /** He knows that he has everything up to `since`. */
  isTold: boolean;
  isReset = false;
  resetReason: ResetReason | undefined;
  readonly proof: TokenProof;
  /** The token had no numbers, and may be ahead of its shards for ever. The next one has numbers only if all are known. */
  private readonly mayLackNumbers: boolean;
  /** The last answer that `told` made lacks its numbers: see `named`. */
  private lacksNumbers = false;
  /** Nothing was told yet. */
  isNew: boolean;
  /** Places of shards whose leaders have to say how far they are before anything is told. */
  readonly unsure: readonly number[] = [];

  constructor(
    readonly parts: WatchRequestParts,
    readonly question: StandingQuestion,
  ) {
    const { watch, clock, shardAt } = parts;
    const { selection, bucket, since, selectionNumber, woken, foreign } = question;
    const { shards } = watch.feed;
    const only = selection.isExact ? shardAt(ringHash(selection.prefix)) : undefined;
    this.shards = only === undefined ? shards : shards.filter(({ shardId }) => shardId === only);
    const held = { timeoutMs: question.timeoutMs, hasWaited: woken !== undefined, hasBeat: question.hasBeat === true };
    this.patience = new Patience(clock, watch.feed, this.shards, held);
    this.since = this.shards.map((shard) => (woken === undefined ? 0 : (woken.get(shard) ?? shard.revision)));
    this.ahead = [...this.since];
    this.isTold = woken !== undefined;
    const given = since === undefined || (foreign !== undefined && hasIdentity(since)) ? undefined : decodePlace(since);
    if (given !== undefined && given.selection !== selectionNumber) {
      throw new RingraftError('BAD_REQUEST', '"since" is the token of a watch of other keys, or of another cluster');
    }
    const ids = this.shards.map(({ shardId }) => shardId);
    const { place, unsure, claims, isExpired } = afterSplits(
      given?.bucketId === bucket.id ? given : undefined,
      ids,
      parts.minShards,
    );
    this.unsure = unsure;
    this.mayHaveAhead = given?.ahead !== undefined && given.isAheadUnsent !== true;
    const isSame = place?.bucketId === bucket.id && place.since.length === this.shards.length;
    this.isNew = woken === undefined && !isSame;
    this.isReset = since !== undefined && this.isNew;
    if (this.isReset) this.resetReason = isExpired ? 'expired' : foreign;
    this.proof = new TokenProof({ clock, feed: watch.feed, shards: this.shards }, claims);
    this.mayLackNumbers = isSame && claims === undefined;
    if (place === undefined || this.isNew) return;
    this.since = [...place.since];
    this.ahead = [...(place.ahead ?? place.since)];
    this.isTold = place.isTold;
    this.reading = place.reading;
  }

  get leftMs(): number {
    return this.parts.watch.isReleased ? 0 : this.patience.leftMs;
  }

  rest(): Promise<void> {
    this.question.turns.release();
    return new Promise((resolve) => this.parts.clock.after(Math.min(retryMs, this.leftMs), resolve));
  }

  /** One page of the removals after a revision; undefined: the shard's leader does not answer, or is busy. */
  async removalsAfter({ shardId }: ShardFeed, revision: number): Promise<ShardChanges | undefined> {
    const { questions, leaders } = this.parts;
    const node = leaders.of(shardId);
    if (node === undefined) return undefined;
    const answer = await questions.ask(node, {
      ...{ shards: [shardId], since: [revision + 1], waitMs: 0, isFresh: false },
      ...{ removals: true, isOver: false, bucketId: this.question.bucket.id },
    });
    const told = answer?.shards[0];
    if (answer === undefined || answer.notLed.length > 0) leaders.noteWrong(shardId, node, undefined);
    return told;
  }

  /**
   * What changed in some shards after a revision, by their places: one request to each leader, for all of its shards. Shards that are missing
   * had no leader to be asked. `later`: the leader's response was full.
   */
  async changesAfter(revisions: ReadonlyMap<number, number>): Promise<ReadonlyMap<number, ShardChanges | 'later'>> {
    const { questions, leaders } = this.parts;
    const { bucket, selection } = this.question;
    const told = new Map<number, ShardChanges | 'later'>();
    const shardAt = (at: number): ShardId => (this.shards[at] as ShardFeed).shardId;
    const ask = async (node: NodeId, places: readonly number[]): Promise<void> => {
      const shards = places.map(shardAt);
      const since = places.map((at) => (revisions.get(at) as number) + 1);
      const asked = { shards, since, waitMs: 0, isFresh: false, removals: false, isOver: false, bucketId: bucket.id };
      const answer = await questions.ask(node, { ...asked, ...selection, maxBytes: maxChangeBytes });
      const answered = new Map(answer?.shards.map((one) => [one.shard, one]));
      for (const at of places) {
        const one = answered.get(shardAt(at));
        const wrongAt = one === undefined ? (answer?.notLed.indexOf(shardAt(at)) ?? -1) : -1;
        if (answered.size > 0 && wrongAt < 0) told.set(at, one ?? 'later');
        else leaders.noteWrong(shardAt(at), node, (answer?.leaders[wrongAt] || undefined) as NodeId | undefined);
      }
    };
    const byNode = new Map<NodeId, number[]>();
    for (const at of revisions.keys()) {
      const node = leaders.of(shardAt(at));
      if (node === undefined) continue;
      const places = byNode.get(node) ?? [];
      places.push(at);
      byNode.set(node, places);
    }
    await Promise.all([...byNode].map(([node, places]) => ask(node, places)));
    return told;
  }

  /**
   * Asks the leaders of some shards how far they are: the answer is not whole before it has that. Gives the places of those who do not say.
   */
  async reach(places: readonly number[]): Promise<readonly number[]> {
    const { shards, ahead, parts } = this;
    const silent = new Set(await parts.watch.feed.confirm(places.map((at) => shards[at] as ShardFeed)));
    const isSilent = (at: number): boolean => silent.has(shards[at] as ShardFeed) || !this.proof.isProven(at);
    for (const at of places) {
      if (!isSilent(at)) ahead[at] = Math.max(shards[at]?.revision ?? 0, ahead[at] as number);
    }
    return places.filter(isSilent);
  }

  /** The same until all of them have said it. False: some have not in time. */
  async reachNow(places = this.places): Promise<boolean> {
    let silent = await this.reach(places);
    while (silent.length > 0) {
      if (this.leftMs === 0) return false;
      await this.rest();
      silent = await this.reach(silent);
    }
    return true;
  }

  get places(): readonly number[] {
    return [...this.shards.keys()];
  }

  add(change: Change): boolean {
    const { kind, key, value, revision, expiresAtMs, isLeased } = change;
    const event = { op: changeWords[kind], key, revision, expiresAtMs };
    if (kind !== KeyChange.Put) return this.question.events.add(event);
    return this.question.events.add({ ...event, ...(value && { value }), ...(isLeased && { isLeased }) });
  }

  told(isCaughtUp: boolean): WatchAnswer {
    const { since, ahead, reading } = this;
    const { identity, maxTokenLength = Number.POSITIVE_INFINITY } = this.question;
    const found = identity && newestOf(this).map((revision, at) => this.proof.numberAt(at, revision));
    const numbers = found?.every((number) => number !== undefined) ? found : undefined;
    this.lacksNumbers = found !== undefined && numbers === undefined && !this.mayLackNumbers;
    const isAhead = ahead.some((revision, at) => revision > (since[at] as number));
    const place = {
      ...{ bucketId: this.question.bucket.id, selection: this.question.selectionNumber, since, reading },
      ahead: isAhead ? ahead : undefined,
      isAheadUnsent: isAhead && !this.mayHaveAhead,
      isTold: isCaughtUp,
      identity,
    };
    const token = encodePlace({ ...place, numbers });
    const { isReset, resetReason } = this;
    return {
      since: token.length > maxTokenLength ? encodePlace(place) : token,
      isCaughtUp,
      isReset,
      ...(resetReason && { resetReason }),
    };
  }

  /** The answer that `told` made, with a number for each shard. Throws NO_LEADER: the watcher then repeats its request. */
  async named(answer: WatchAnswer): Promise<WatchAnswer> {
    if (!this.lacksNumbers) return answer;
    await this.proof.learn(newestOf(this));
    const named = this.told(answer.isCaughtUp);
    if (!this.lacksNumbers) return named;
    throw new RingraftError('NO_LEADER', 'the leader of a shard that was just read does not answer');
  }

  /** Judges the token's claims, and forgets the token where they fail. True: it is forgotten. See `TokenProof.judge`. */
  async isRefuted(isUrgent: boolean): Promise<boolean> {
    let isRefuted = await this.proof.judge(isUrgent);
    while (isUrgent && !this.proof.isComplete && this.leftMs > 0) {
      await this.rest();
      isRefuted = await this.proof.judge(isUrgent);
    }
    if (!isRefuted) return false;
    this.question.events.clear();
    this.since = this.shards.map(() => 0);
    this.ahead = [...this.since];
    this.reading = undefined;
    this.isTold = false;
    this.isNew = true;
    this.isReset = true;
    this.resetReason = 'diverged';
    return true;
  }
}
