/**
 * Follows a bucket elsewhere: writes here what is told there.
 *
 * Invariants:
 * 1. What a page of changes says of a shard is written there in entries that say so: whoever goes on knows what may be here already.
 * 2. A page is begun when all of the one before is written. So the newest page that any shard knows of is the only one that may be here in
 *    part, and all before is here.
 * 3. Each write names the last one to the shard, and comes to nothing where another follower wrote meanwhile: of two, one gives up.
 * 4. Of a key nothing is written that is older than what is here. Who goes on tells the source how far it had told, and is told nothing older.
 */
import { isRingraftError, mapKey, type Random, randomId } from '../base/index.js';
import type { Progress } from './progress.js';

export type MirroredChange = {
  readonly key: Buffer;
  /** undefined: the key is gone. */
  readonly value: Buffer | undefined;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAtMs: number;
};

export type MirroredPage = {
  readonly changes: readonly MirroredChange[];
  readonly since: string;
  readonly isCaughtUp: boolean;
  /** All there is comes again; what does not is gone. */
  readonly isReset: boolean;
  /** By the wall clock: all that was there then was told, this page included. undefined: that is not known. */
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
  /** After a write that may have happened. */
  readonly rest: () => Promise<void>;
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

/** Of one entry: a transaction takes 128 operations, the progress among them. */
const maxTogether = 100;
const maxBytesTogether = 256 * 1024;
/** Where nothing changes the place is noted now and then: a source remembers for an hour which keys went. */
const noteEveryMs = 60_000;

export class Follower {
  private readonly writer: string;
  private writes = 0;
  private revisions: number[] = [];
  private floors: (number | undefined)[] = [];
  private isCopying = false;
  private page = 0;
  private since: string | undefined;
  private notedMs = 0;
  private wholeMs = 0;
  private changes = 0;

  constructor(private readonly parts: FollowerParts) {
    this.writer = randomId(parts.random).toString('hex');
  }

  /** Until it is stopped, which closes the source, or superseded. Rejects with what the source or the target says for good. */
  async run(signal: AbortSignal): Promise<void> {
    const token = await this.takeOver();
    if (token === undefined) await this.beginCopy();
    const source = this.parts.open(token);
    const close = (): void => source.close();
    signal.addEventListener('abort', close);
    try {
      while (!signal.aborted) await this.take(await source.next());
    } finally {
      signal.removeEventListener('abort', close);
      source.close();
    }
  }

  /** From here on no other follower writes. Gives the token to go on with. */
  private async takeOver(): Promise<string | undefined> {
    const { target, joined } = this.parts;
    const places = Array.from({ length: target.shards }, (_, shard) => shard);
    const held = await Promise.all(places.map((shard) => target.progressOf(shard)));
    this.revisions = held.map(({ revision }) => revision);
    this.floors = held.map(({ progress }) => progress?.floor);
    const known = held.flatMap(({ progress }) => progress ?? []);
    if (known.some(({ isEnded }) => isEnded)) throw new Superseded('the bucket follows nobody any more');
    this.isCopying = known.some(({ isCopying }) => isCopying);
    const newest = known.reduce<Progress | undefined>(
      (one, other) => (one && one.page >= other.page ? one : other),
      undefined,
    );
    this.page = newest?.page ?? 0;
    this.since = newest?.since;
    const told = newest?.told;
    await Promise.all(places.map((shard) => this.write(shard, [], told)));
    return this.since === undefined || told === undefined ? this.since : joined(this.since, told);
  }

  /** Whoever goes on before anything of it was told begins it anew: a copy that lacks something would take away what it lacks. */
  private async beginCopy(): Promise<void> {
    this.isCopying = true;
    this.since = undefined;
    this.page++;
    const begin = async (_: unknown, shard: number): Promise<void> => {
      await this.write(shard, [], undefined);
      this.floors[shard] = this.revisions[shard];
      await this.write(shard, [], undefined);
    };
    await Promise.all(this.floors.map(begin));
  }

  private async take(page: MirroredPage): Promise<void> {
    const { onPage } = this.parts;
    if (page.isReset) await this.beginCopy();
    // An entry writes a key once.
    const newest = new Map(page.changes.map((change) => [mapKey(change.key), change]));
    const byShard = this.byShard(newest.values());
    if (byShard.size > 0) this.page++;
    await Promise.all([...byShard].map(([shard, changes]) => this.writeAll(shard, changes, page.since)));
    this.since = page.since;
    this.changes += newest.size;
    if (page.isCaughtUp && this.isCopying) await this.endCopy();
    if (page.isCaughtUp && page.asOfMs !== undefined) await this.noteWhole(page.asOfMs, byShard.size > 0);
    onPage({ wholeMs: this.wholeMs, isCopying: this.isCopying, changes: this.changes });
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
    const { target, rest } = this.parts;
    const { page, since, isCopying } = this;
    const writer = `${this.writer}.${++this.writes}`;
    const progress: Progress = { writer, page, since, told, isCopying, floor: this.floors[shard] };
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
