/**
 * Follows a bucket of another cluster: writes its changes into the mirror.
 *
 * Invariants:
 * 1. A page's changes to a shard are written in entries that also record the page: the next follower knows what may be here already.
 * 2. A page is begun when all of the one before is written. So the newest page that any shard knows of is the only one that may be here in
 *    part, and all before is here.
 * 3. Each write names the last one to the shard, and fails if another follower wrote meanwhile: of two followers, one gives up.
 * 4. No key goes back to an older value. The next follower tells the source how far the last one got, and is sent nothing older.
 * 5. Nothing of another history is written until an operator asks for it. The progress always has a token of the history that is here.
 */
import { highest, isRingraftError, mapKey, type Random, randomId } from '../../base/index.js';
import type { BucketRules, ResetReason } from '../../protocol/wire/index.js';
import type { Progress } from './progress.js';

export type MirroredChange = {
  readonly key: Buffer;
  /** undefined: the key is gone. */
  readonly value: Buffer | undefined;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAtMs: number;
  /** The key is attached to a lease at the source. */
  readonly isLeased?: true | undefined;
};

export type MirroredPage = {
  readonly changes: readonly MirroredChange[];
  readonly since: string;
  readonly isCaughtUp: boolean;
  /** Every key is sent again; a key that is not sent is gone. */
  readonly isReset: boolean;
  /** With `isReset`. A source of release 0.2 gives none. */
  readonly resetReason?: ResetReason | undefined;
  /** Every node of the source sets `isLeased`. */
  readonly flagsLeases?: boolean;
  /** The source's rules, as it reported them before this page was requested. */
  readonly rules?: BucketRules | undefined;
  /** By the wall clock: everything that the source had then is in this page or an earlier one. undefined: that is not known. */
  readonly asOfMs: number | undefined;
};

export type MirrorSource = {
  /** Waits until there is something, and a while where there is nothing. */
  next(): Promise<MirroredPage>;
  close(): void;
};

export type HeldProgress = { readonly progress: Progress | undefined; readonly revision: number };

export type OldKey = { readonly key: Buffer; readonly revision: number };

export type MirrorTarget = {
  readonly shards: number;
  /** Below `shards`. */
  shardOf(key: Buffer): number;
  progressOf(shard: number): Promise<HeldProgress>;
  /**
   * Progress and changes together, if the shard's progress still has the revision. Gives its new revision; undefined: it had another one.
   * What it rejects with may have happened.
   */
  write(
    shard: number,
    revision: number,
    progress: Progress,
    changes: readonly MirroredChange[],
  ): Promise<number | undefined>;
  /** All keys with their revisions, in pages. */
  keys(): AsyncIterable<readonly OldKey[]>;
};

export type FollowerParts = {
  readonly random: Random;
  readonly target: MirrorTarget;
  /** Begins to hear of changes. undefined: of all there is, first. */
  readonly open: (since: string | undefined) => MirrorSource;
  /** A token from which on everything behind `since` is told, and nothing that is older than `told`. */
  readonly joined: (since: string, told: string) => string;
  /** Of the source. The changes do not show it: the keys with the greatest revisions, such as those of locks, may be gone. */
  readonly greatestRevision?: (token: string) => number;
  /** The token in a form that every node of this cluster can take over. */
  readonly readable?: (token: string) => string;
  /** After a write that may have happened. */
  readonly rest: () => Promise<void>;
  /** The source's rules, once a page has shown that the source has the history that is here. */
  readonly onRules?: (rules: BucketRules) => Promise<void>;
  /** A page is written. */
  readonly onPage: (state: FollowerState) => void;
};

export type FollowerState = {
  /** By the wall clock: all that the source had then is here. 0: that is not known. */
  readonly wholeMs: number;
  readonly isCopying: boolean;
  /** How many were written. */
  readonly changes: number;
};

/** Another follower is at work, or none is to be any more. */
export class Superseded extends Error {}

/** A promotion has stopped the mirror. */
export class Ended extends Superseded {
  constructor() {
    super('a promotion has stopped the mirror; if it was interrupted, run kvctl mirror promote again');
  }
}

/** The source has another history than the mirror, which has stopped and keeps its data. */
export class Diverged extends Error {}

/** Whether the mirror has stopped at a divergence, and no operator has let it go on. */
export async function hasDiverged(target: Pick<MirrorTarget, 'progressOf'>): Promise<boolean> {
  const { progress } = await target.progressOf(0);
  return progress?.isDiverged === true && progress.isEnded !== true;
}

/** Of one entry: a transaction takes 128 operations, the progress among them. */
const maxTogether = 100;
const maxBytesTogether = 256 * 1024;
/** Where nothing changes the place is noted now and then: a source remembers for an hour which keys went. */
const noteEveryMs = 60_000;

const noPlace: Partial<Progress> = {};

/** Reads until the leader of every shard has accepted the token, or one has not. Changes alone may come from a node that lags in other shards. */
async function verdictPage(source: MirrorSource): Promise<MirroredPage> {
  for (;;) {
    const page = await source.next();
    if (page.isReset || page.isCaughtUp) return page;
  }
}

export class Follower {
  private readonly writer: string;
  private writes = 0;
  private revisions: number[] = [];
  private floors: (number | undefined)[] = [];
  private isCopying = false;
  private page = 0;
  private since: string | undefined;
  private anchor: string | undefined;
  private omitsLeased = false;
  private sourceRevision = 0;
  private isDiverged = false;
  private notedMs = 0;
  private wholeMs = 0;
  private changes = 0;

  constructor(private readonly parts: FollowerParts) {
    this.writer = randomId(parts.random).toString('hex');
  }

  /** Until the signal is aborted. Rejects with `Superseded`, `Diverged`, or a lasting error of the source or the target. */
  async run(signal: AbortSignal): Promise<void> {
    for (let token = await this.takeOver(); !signal.aborted; token = undefined) {
      const since = token;
      await this.reading(since, signal, (source) => this.follow(source, since === undefined, signal));
    }
  }

  private async reading<T>(
    since: string | undefined,
    signal: AbortSignal,
    read: (source: MirrorSource) => Promise<T>,
  ): Promise<T> {
    signal.throwIfAborted();
    const source = this.parts.open(since);
    const close = (): void => source.close();
    signal.addEventListener('abort', close);
    try {
      return await read(source);
    } finally {
      signal.removeEventListener('abort', close);
      source.close();
    }
  }

  /** Resolves when the signal is aborted, or a new copy is needed to get rid of leased keys. */
  private async follow(source: MirrorSource, isFromScratch: boolean, signal: AbortSignal): Promise<void> {
    for (let isFirst = isFromScratch; !signal.aborted; isFirst = false) {
      const page = await source.next();
      // A request without a token says nothing about the history. The anchor is tried after it, so that no other source can come between.
      const anchor = this.anchor;
      if (isFirst && anchor !== undefined) await this.checkHistory(await this.reading(anchor, signal, verdictPage));
      await this.checkHistory(page);
      if (isFirst || page.isReset) await this.beginCopy(page);
      await this.take(page);
      if (page.flagsLeases !== true || this.omitsLeased) continue;
      this.anchor = page.since;
      return;
    }
  }

  /** Whether the mirror must keep its data rather than follow this page. */
  mustStop({ resetReason }: MirroredPage): boolean {
    return resetReason === 'diverged';
  }

  /** What a change leaves in the mirror. A lease stays at the source, and without it its keys would never end. */
  mirrored(change: MirroredChange): MirroredChange {
    return change.isLeased === true ? { ...change, value: undefined } : change;
  }

  private async checkHistory(page: MirroredPage): Promise<void> {
    if (!this.mustStop(page)) return;
    this.isDiverged = true;
    await this.write(0, [], undefined);
    throw new Diverged();
  }

  /** From here on no other follower writes. Gives the token to go on with; undefined: a copy begins. */
  private async takeOver(): Promise<string | undefined> {
    const { target, joined } = this.parts;
    const places = Array.from({ length: target.shards }, (_, shard) => shard);
    const held = await Promise.all(places.map((shard) => target.progressOf(shard)));
    this.revisions = held.map(({ revision }) => revision);
    this.floors = held.map(({ progress }) => progress?.floor);
    const known = held.flatMap(({ progress }) => progress ?? []);
    if (known.some(({ isEnded }) => isEnded)) throw new Ended();
    if (known.some(({ isDiverged }) => isDiverged)) throw new Diverged();
    const newest = known.reduce<Progress | undefined>(
      (one, other) => (one && one.page >= other.page ? one : other),
      undefined,
    );
    const isResync = known.some(({ isResyncAsked }) => isResyncAsked);
    const place = isResync ? noPlace : (newest ?? noPlace);
    const { since, told } = place.withLineage ?? place;
    this.page = (newest?.page ?? 0) + (isResync ? 1 : 0);
    this.since = since;
    this.anchor = since === undefined ? (place.anchor ?? told) : undefined;
    this.omitsLeased = newest?.omitsLeased === true;
    this.isCopying = since === undefined || known.some(({ isCopying }) => isCopying);
    this.sourceRevision = highest(
      known.map(({ sourceRevision = 0 }) => sourceRevision),
      0,
    );
    if (since !== undefined) this.noteRevision(since);
    await Promise.all(places.map((shard) => this.write(shard, [], told)));
    return since === undefined || told === undefined ? since : joined(since, told);
  }

  /** The next follower begins the copy again unless its first page is complete: a copy that lacks a key would delete that key. */
  private async beginCopy(first: MirroredPage): Promise<void> {
    this.isCopying = true;
    this.since = undefined;
    this.anchor = first.since;
    this.omitsLeased = first.flagsLeases === true;
    this.page++;
    const begin = async (_: unknown, shard: number): Promise<void> => {
      await this.write(shard, [], undefined);
      this.floors[shard] = this.revisions[shard];
      await this.write(shard, [], undefined);
    };
    await Promise.all(this.floors.map(begin));
  }

  private async take(page: MirroredPage): Promise<void> {
    const { onPage, onRules } = this.parts;
    if (page.rules !== undefined) await onRules?.(page.rules);
    this.noteRevision(page.since);
    // An entry writes a key once.
    const newest = new Map(page.changes.map((change) => [mapKey(change.key), this.mirrored(change)]));
    const byShard = this.byShard(newest.values());
    if (byShard.size > 0) this.page++;
    await Promise.all([...byShard].map(([shard, changes]) => this.writeAll(shard, changes, page.since)));
    this.since = page.since;
    this.anchor = undefined;
    this.changes += newest.size;
    if (page.isCaughtUp && this.isCopying) await this.endCopy();
    if (page.isCaughtUp && page.asOfMs !== undefined) await this.noteWhole(page.asOfMs, byShard.size > 0);
    onPage({ wholeMs: this.wholeMs, isCopying: this.isCopying, changes: this.changes });
  }

  private noteRevision(token: string): void {
    this.sourceRevision = Math.max(this.sourceRevision, this.parts.greatestRevision?.(token) ?? 0);
  }

  private byShard(changes: Iterable<MirroredChange>): ReadonlyMap<number, readonly MirroredChange[]> {
    const found = new Map<number, MirroredChange[]>();
    for (const change of changes) {
      const shard = this.parts.target.shardOf(change.key);
      const others = found.get(shard);
      if (others === undefined) found.set(shard, [change]);
      else others.push(change);
    }
    return found;
  }

  private async noteWhole(asOfMs: number, isNoted: boolean): Promise<void> {
    // An idle follower writes seldom, and would not notice a request to resync.
    const { revision } = await this.parts.target.progressOf(0);
    if (revision !== this.revisions[0]) throw new Superseded('the progress of the first shard was changed');
    this.wholeMs = asOfMs;
    if (!isNoted && asOfMs - this.notedMs < noteEveryMs) return;
    this.notedMs = asOfMs;
    if (isNoted) return;
    this.page++;
    await this.write(0, [], undefined);
  }

  /** What was here before and was not told again is gone there. */
  private async endCopy(): Promise<void> {
    const { target } = this.parts;
    for await (const keys of target.keys()) {
      const old = keys.filter(({ key, revision }) => revision <= (this.floors[target.shardOf(key)] as number));
      const gone = this.byShard(old.map(({ key }) => ({ key, value: undefined, expiresAtMs: 0 })));
      await Promise.all([...gone].map(([shard, changes]) => this.writeAll(shard, changes, undefined)));
    }
    this.isCopying = false;
    this.page++;
    await Promise.all(this.revisions.map((_, shard) => this.write(shard, [], undefined)));
  }

  /** In the order they were told. */
  private async writeAll(shard: number, changes: readonly MirroredChange[], told: string | undefined): Promise<void> {
    let together: MirroredChange[] = [];
    let bytes = 0;
    for (const change of changes) {
      const more = change.key.length + (change.value?.length ?? 0);
      if (together.length === maxTogether || (together.length > 0 && bytes + more > maxBytesTogether)) {
        await this.write(shard, together, told);
        together = [];
        bytes = 0;
      }
      together.push(change);
      bytes += more;
    }
    await this.write(shard, together, told);
  }

  private async write(shard: number, changes: readonly MirroredChange[], told: string | undefined): Promise<void> {
    const { target, rest, readable = (token) => token } = this.parts;
    const { page, since, anchor, isCopying, omitsLeased, sourceRevision } = this;
    const writer = `${this.writer}.${++this.writes}`;
    const tokens = { since: since && readable(since), told: told && readable(told) };
    const progress: Progress = {
      ...{ writer, page, ...tokens, anchor, isCopying, floor: this.floors[shard], omitsLeased, sourceRevision },
      ...((tokens.since !== since || tokens.told !== told) && { withLineage: { since, told } }),
      ...(this.isDiverged && { isDiverged: true }),
    };
    const known = this.revisions[shard] as number;
    for (;;) {
      try {
        const revision = await target.write(shard, known, progress, changes);
        if (revision === undefined) await this.findOwn(shard, writer);
        else this.revisions[shard] = revision;
        return;
      } catch (error) {
        if (!isRingraftError(error) || (error.happened === 'no' && !error.mayRetry)) throw error;
        await rest();
      }
    }
  }

  /** The progress is another one than before: an earlier try of the same write may have been it. */
  private async findOwn(shard: number, writer: string): Promise<void> {
    const { progress, revision } = await this.parts.target.progressOf(shard);
    if (progress?.writer !== writer) throw new Superseded(`another follower has written to shard ${shard}`);
    this.revisions[shard] = revision;
  }
}
