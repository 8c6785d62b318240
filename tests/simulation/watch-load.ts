/**
 * The watch workload and its checker. Each watcher maintains a copy of a bucket from any node's responses, using only
 * the token of the last response. The oracle is what the shards' state machines applied.
 *
 * Invariants:
 * 1. Every event is a real change, and the events of one key never go back in time.
 * 2. A watcher that is reported as caught up has each shard as of the revision in its token.
 * 3. A watcher that requested all committed changes has them.
 * 4. The only reason for a reset is `expired`.
 * 5. After the faults end, every watcher soon has everything.
 */
import { isRingraftError, type Random, randomBetween, type ShardId } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { connectClient } from '../../src/client/direct/index.js';
import type { EventSink, Pages, WatchAnswer, WatchEvent } from '../../src/node/watch/index.js';
import { decodePlace, type Place } from '../../src/node/watch/resume-token.js';
import { arcAt, ringHash } from '../../src/protocol/ring/index.js';
import {
  type ClusterMap,
  KeyChange,
  type MapBucket,
  type MapShard,
  shardsAtCount,
  wholeBucket,
} from '../../src/protocol/wire/index.js';
import { type ChangeHead, ChangeRing, StateMachine } from '../../src/storage/state-machine/index.js';
import { Violation } from './checks.js';
import { Life } from './life.js';
import type { Network } from './network.js';
import type { Serving, ServingWatches } from './serving-watches.js';
import type { SimNode } from './sim-node.js';
import type { World } from './world.js';

export const watchedBucket: MapBucket = wholeBucket({ id: 2 as MapBucket['id'], name: 'watched' });

export const noWatches = { answers: 0, events: 0, caughtUp: 0, resets: 0 };

export type WatchLoadParts = {
  readonly world: World;
  readonly network: Network;
  readonly serving: ServingWatches;
  readonly map: () => ClusterMap;
  readonly trace: (node: string, what: string, fields?: Readonly<Record<string, unknown>>) => void;
};

type Made = {
  readonly key: string;
  readonly value: string | undefined;
  readonly kind: KeyChange;
  readonly expiresAtMs: number;
};
type Held = { readonly value: string; readonly revision: number };

/** The changes that the replicas of each shard applied. The replicas must agree. */
class Truth {
  readonly made = new Map<ShardId, Map<number, Made>>();
  /** The changes by key. A key's revisions keep increasing across a split. */
  readonly ofKeys = new Map<string, Map<number, Made>>();
  /** The newest revision of each shard, in any bucket. */
  readonly newest = new Map<ShardId, number>();
  private readonly note = ChangeRing.prototype.note;

  /** Leaderless replicas count their writes too, under the same shard ids, but those numbers are not revisions. */
  open(isLeaderless: (bucketId: MapBucket['id']) => boolean): void {
    const { note, made, newest, ofKeys } = this;
    ChangeRing.prototype.note = function (this: ChangeRing, head: ChangeHead, kind, bucketId, key, value, expiresAtMs) {
      note.call(this, head, kind, bucketId, key, value, expiresAtMs);
      if (isLeaderless(bucketId)) return;
      const { shardId } = head as unknown as { readonly shardId: ShardId };
      const { revision } = head;
      newest.set(shardId, Math.max(newest.get(shardId) ?? 0, revision));
      if (bucketId !== watchedBucket.id) return;
      const change = { key: key.toString('latin1'), value: value?.toString('latin1'), kind, expiresAtMs };
      const all = made.get(shardId) ?? new Map<number, Made>();
      made.set(shardId, all);
      const before = all.get(revision);
      if (before !== undefined && JSON.stringify(before) !== JSON.stringify(change)) {
        const what = `${JSON.stringify(before)} and ${JSON.stringify(change)}`;
        throw new Violation('watch truth', `shard ${shardId}, revision ${revision}: ${what}`);
      }
      all.set(revision, change);
      const ofKey = ofKeys.get(change.key) ?? new Map<number, Made>();
      ofKeys.set(change.key, ofKey);
      if (before === undefined && revision <= Math.max(0, ...ofKey.keys())) {
        throw new Violation('watch truth', `${change.key} got revision ${revision} after ${[...ofKey.keys()]}`);
      }
      ofKey.set(revision, change);
    };
  }

  close(): void {
    ChangeRing.prototype.note = this.note;
  }

  /** What the key held after a revision of its shard. */
  at(key: string, revision: number): (Made & { readonly revision: number }) | undefined {
    const changes = this.ofKeys.get(key);
    const last = Math.max(0, ...[...(changes?.keys() ?? [])].filter((at) => at <= revision));
    const change = changes?.get(last);
    return change?.kind === KeyChange.Put ? { ...change, revision: last } : undefined;
  }
}

export type Told = WatchAnswer & { readonly events: readonly WatchEvent[] };

class Events implements EventSink<Told> {
  readonly all: WatchEvent[] = [];

  constructor(private readonly max: number) {}

  get count(): number {
    return this.all.length;
  }

  add(event: WatchEvent): boolean {
    if (this.count >= this.max) return false;
    this.all.push({ ...event, key: Buffer.from(event.key) });
    return true;
  }

  clear(): void {
    this.all.length = 0;
  }

  finish(answer: WatchAnswer): Told {
    return { ...answer, events: this.all };
  }
}

/** Cached by the maximum number of events in a response, and by the token format. */
const allPages = new Map<string, Pages<Told>>();

export function pagesOf(max: number, hasLineage = true): Pages<Told> {
  const name = `${max} ${hasLineage}`;
  const pages = allPages.get(name) ?? { begin: () => new Events(max), hasLineage };
  allPages.set(name, pages);
  return pages;
}

const positionOf = (key: string): number => ringHash(Buffer.from(key, 'latin1'));
const holds = ({ arcStart, arcEnd }: MapShard, key: string): boolean =>
  positionOf(key) >= arcStart && positionOf(key) < arcEnd;

const opKinds = { put: KeyChange.Put, del: KeyChange.Delete, expire: KeyChange.Expire } as const;
const maxOverdueMs = 1500;
/** A watcher's maximum lag after the faults end. */
const maxBehindMs = 10_000;

class Watcher {
  since: string | undefined;
  private held = new Map<string, Held>();
  private seen = new Map<string, number>();
  private revisions: readonly number[] = [];
  private hasNumbers = false;
  hasAll = false;

  constructor(
    private readonly load: WatchLoad,
    private readonly name: string,
    readonly prefix: string,
    readonly isExact: boolean,
    /** Until this time the watcher requests the tokens of release 0.2. */
    readonly lineageFromMs: number,
  ) {}

  private fail(what: string): never {
    throw new Violation('watch', `${this.name}: ${what}`);
  }

  /** Whether the watcher covers all keys. */
  get isWhole(): boolean {
    return this.prefix === '';
  }

  get keys(): string {
    return [...this.held.keys()].sort().join();
  }

  private isMine(key: string): boolean {
    return this.isExact ? key === this.prefix : key.startsWith(this.prefix);
  }

  /** `asked` has the revisions applied at the time of the request, if the response must include all of them. */
  hear(events: readonly WatchEvent[], answer: WatchAnswer, asked: ReadonlyMap<ShardId, number> | undefined): void {
    if (answer.isReset) {
      // No history is lost in these runs.
      if (answer.resetReason !== 'expired') this.fail(`it was reset as ${answer.resetReason}`);
      this.held = new Map();
      this.seen = new Map();
      this.revisions = [];
    }
    for (const event of events) this.take(event);
    this.since = answer.since;
    const { since, numbers } = decodePlace(answer.since) as Place;
    if (this.hasNumbers && numbers === undefined) this.fail('its token has lost its numbers');
    this.hasNumbers = numbers !== undefined;
    const { truth } = this.load;
    const keys = [...truth.ofKeys.keys()].filter((key) => this.isMine(key));
    const positions = this.isExact ? [0] : this.load.shardsOf(since).map(({ arcStart }) => arcStart);
    const isBack = (at: number): boolean => this.revisionAt(since, at) < this.revisionAt(this.revisions, at);
    if (positions.some(isBack)) this.fail(`its token went back from ${this.revisions} to ${since}`);
    this.revisions = since;
    this.hasAll = false;
    if (!answer.isCaughtUp) return;
    const revisionOf = (key: string): number => this.revisionAt(since, positionOf(key));
    for (const key of keys) this.compare(key, revisionOf(key));
    for (const { id, arcStart } of this.shards) {
      const revision = this.revisionAt(since, arcStart);
      if (revision < (asked?.get(id) ?? 0))
        this.fail(`it asked for all of shard ${id} up to ${asked?.get(id)}, and has ${revision}`);
    }
    const isWatched = (key: string): boolean => !this.isExact || this.shards.some((shard) => holds(shard, key));
    this.hasAll = [...truth.ofKeys].every(
      ([key, made]) => !isWatched(key) || revisionOf(key) >= Math.max(...made.keys()),
    );
  }

  /** The token's revision for the shard at this ring position. */
  private revisionAt(token: readonly number[], position: number): number {
    if (this.isExact || token.length === 0) return token[0] ?? 0;
    const starts = this.load.shardsOf(token).map(({ arcStart }) => arcStart);
    return token[arcAt(starts, position)] as number;
  }

  private get shards(): readonly MapShard[] {
    return this.load.shards.filter((shard) => !this.isExact || holds(shard, this.prefix));
  }

  private take({ op, key: bytes, value, revision }: WatchEvent): void {
    const key = bytes.toString('latin1');
    if (!this.isMine(key)) this.fail(`it was told of ${key}`);
    const made = this.load.truth.ofKeys.get(key)?.get(revision);
    const told = value?.toString('latin1');
    // A put whose value has expired and is no longer known is reported as an expiry.
    const isOver = op === 'expire' && made?.kind === KeyChange.Put && made.expiresAtMs > 0;
    const isSame = made?.kind === opKinds[op] && (op !== 'put' || made.value === told);
    if (made?.key !== key || !(isSame || isOver)) {
      this.fail(`nobody made the change ${op} ${key} ${told} ${revision}, but ${JSON.stringify(made)}`);
    }
    if (revision < (this.seen.get(key) ?? 0)) this.fail(`${op} ${key} ${revision} came after ${this.seen.get(key)}`);
    this.seen.set(key, revision);
    if (op === 'put') this.held.set(key, { value: told as string, revision });
    else this.held.delete(key);
  }

  private compare(key: string, since: number): void {
    const { truth, latestMs } = this.load;
    const [made, held] = [truth.at(key, since), this.held.get(key)];
    if (held?.revision === made?.revision && held?.value === made?.value) return;
    if (held === undefined && made !== undefined && made.expiresAtMs > 0 && made.expiresAtMs <= latestMs) return;
    this.fail(
      `at ${since} the shard of ${key} has ${made?.value} ${made?.revision}, the watcher ${JSON.stringify(held)}`,
    );
  }
}

export class WatchLoad {
  readonly truth = new Truth();
  private readonly random: Random;
  private readonly watchers: Watcher[] = [];
  private readonly removalsSince = StateMachine.prototype.removalsSince;
  private client: RingraftClient | undefined;
  private isStopped = false;
  private isWriting = true;
  private values = 0;
  latestMs = 0;
  readonly counts = { ...noWatches };

  constructor(private readonly parts: WatchLoadParts) {
    this.random = parts.world.fork();
  }

  get shards(): readonly MapShard[] {
    return this.parts.map().shards;
  }

  /** The shard layout at the time of the token, which has one revision per shard. */
  shardsOf(token: readonly number[]): readonly MapShard[] {
    return shardsAtCount(this.parts.map(), token.length);
  }

  private between(min: number, max: number): number {
    return randomBetween(this.random, min, max);
  }

  private pick<T>(choices: readonly T[]): T {
    return choices[this.between(0, choices.length - 1)] as T;
  }

  private wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.parts.world.at(ms, resolve));
  }

  observe({ life }: SimNode): void {
    if (life !== undefined) this.latestMs = Math.max(this.latestMs, life.clock.wallMs());
  }

  start(): void {
    const { world, network, map } = this.parts;
    this.truth.open((bucketId) => map().buckets.some(({ id, merging }) => id === bucketId && merging !== undefined));
    const { removalsSince } = this;
    // Removal records are kept for an hour, longer than any run, so pretend occasionally that they are gone.
    const forgets = (): boolean => this.between(0, 19) === 0;
    StateMachine.prototype.removalsSince = function (this: StateMachine, ...asked) {
      return forgets() ? Promise.resolve(undefined) : removalsSince.apply(this, asked);
    };
    const writer = new Life('writer', world, { rate: 1, wallOffsetMs: 0 });
    const endpoint = network.connect('writer', writer);
    const connect = (): void => {
      const options = { cluster: 'sim', clock: writer.clock, random: this.random, timeoutMs: 1000 };
      connectClient(endpoint, options).then(
        (client) => {
          this.client = client;
          void this.write(client);
        },
        () => writer.clock.after(50, connect),
      );
    };
    connect();
    const selections = [
      ['', false],
      // Watchers that wait for the same changes share a response.
      ['', false],
      ['', false],
      ['a', false],
      ['a1', true],
      ['b2', true],
    ] as const;
    for (const [at, [prefix, isExact]] of selections.entries()) {
      const watcher = new Watcher(this, `w${at + 1}`, prefix, isExact, at === 2 ? world.nowMs + 5000 : 0);
      this.watchers.push(watcher);
      void this.watch(watcher).catch((error: unknown) => world.fail(error));
    }
  }

  close(): void {
    this.isStopped = true;
    this.truth.close();
    StateMachine.prototype.removalsSince = this.removalsSince;
  }

  /** Some values are too long for the in-memory change buffer. */
  private newValue(): string {
    return `v${++this.values}`.padEnd(this.between(0, 5) === 0 ? 1500 : 0, '-');
  }

  private async write(client: RingraftClient): Promise<void> {
    // One key changes its name after each delete, so that no later write hides a delete that a watcher has missed.
    let singleUse = 'a3-0';
    while (this.isWriting) {
      await this.wait(this.between(1, 60));
      const key = this.pick(['a1', 'a2', 'b1', 'b2', 'b3', singleUse, singleUse]);
      const kind = this.between(0, 9);
      if (kind >= 6 && key === singleUse) singleUse = `a3-${this.values}`;
      const done =
        kind < 6
          ? client.put(watchedBucket.name, key, this.newValue(), kind === 0 ? { ttlMs: this.between(20, 400) } : {})
          : client.delete(watchedBucket.name, key);
      // The oracle records the outcome, whatever it is.
      await done.catch((error: unknown) => {
        if (!isRingraftError(error)) this.parts.world.fail(error);
      });
    }
  }

  private async watch(watcher: Watcher): Promise<void> {
    while (!this.isStopped) {
      const there = this.parts.serving.there;
      if (there.length === 0 || this.between(0, 9) === 0) await this.wait(this.between(1, 1000));
      if (there.length > 0) await this.ask(watcher, this.pick(there));
    }
  }

  private async ask(watcher: Watcher, { id, life, watches }: Serving): Promise<void> {
    const { world, trace } = this.parts;
    const timeoutMs = this.pick([30, 300, 1500]);
    const isFresh = this.between(0, 4) === 0;
    const asked = isFresh ? new Map(this.truth.newest) : undefined;
    const pages = pagesOf(this.pick([1, 3, 100]), world.nowMs >= watcher.lineageFromMs);
    const selection = { prefix: Buffer.from(watcher.prefix, 'latin1'), isExact: watcher.isExact };
    const question = { bucket: watchedBucket, selection, since: watcher.since, timeoutMs, isFresh, pages };
    let isOver = false;
    await new Promise<void>((resolve, reject) => {
      const end = (hear: () => void): void => {
        if (isOver) return;
        isOver = true;
        try {
          hear();
          resolve();
        } catch (error) {
          reject(error);
        }
      };
      life.run(() => {
        watches.answer(question).then(
          (answer) =>
            end(() => {
              // Some responses get lost.
              if (this.between(0, 19) === 0) return;
              const { events } = answer;
              trace(id, 'told a watcher', {
                ...answer,
                events: events.map(({ key, revision }) => `${key} ${revision}`),
              });
              this.counts.answers++;
              this.counts.events += events.length;
              if (answer.isCaughtUp) this.counts.caughtUp++;
              if (answer.isReset) this.counts.resets++;
              watcher.hear(events, answer, asked);
            }),
          (error: unknown) =>
            end(() => {
              if (!isRingraftError(error) || error.code === 'BAD_REQUEST') throw error;
            }),
        );
      });
      world.at(timeoutMs + maxOverdueMs, () => end(() => {}));
    });
  }

  stopWriting(): void {
    this.isWriting = false;
  }

  /** Checks that every watcher gets everything after the faults end. */
  async judge(): Promise<void> {
    const { world } = this.parts;
    this.stopWriting();
    await world.runUntil(world.nowMs + 2000);
    await world.runUntil(world.nowMs + maxBehindMs, () => this.watchers.every(({ hasAll }) => hasAll));
    const behind = this.watchers.filter(({ hasAll }) => !hasAll).length;
    if (behind > 0) throw new Violation('liveness', `${behind} watchers have not everything ${maxBehindMs} ms later`);
    let there: string | undefined;
    const look = (): void => {
      this.keysThere().then(
        (keys) => {
          there = keys;
          if (!this.isStopped) world.at(200, look);
        },
        (error: unknown) => world.fail(error),
      );
    };
    look();
    const isEqual = (): boolean => this.watchers.every((watcher) => !watcher.isWhole || watcher.keys === there);
    await world.runUntil(world.nowMs + maxBehindMs, isEqual);
    const other = this.watchers.find((watcher) => watcher.isWhole && watcher.keys !== there);
    if (other !== undefined) throw new Violation('watch', `a scan gives ${there}, a watcher has ${other.keys}`);
  }

  private async keysThere(): Promise<string> {
    const keys: string[] = [];
    for await (const { key } of (this.client as RingraftClient).scan(watchedBucket.name))
      keys.push(key.toString('latin1'));
    return keys.join();
  }
}
