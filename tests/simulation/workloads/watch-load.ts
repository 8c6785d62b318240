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

import { isRingraftError, type Random, randomBetween, type ShardId } from '../../../src/base/index.js';
import { connectClient, type RoutedClient } from '../../../src/client/direct/index.js';
import type { EventSink, PageFormat, WatchResponseEvent, WatchResult } from '../../../src/node/watch/index.js';
import { decodeToken, type ResumePosition } from '../../../src/node/watch/resume-token.js';
import { arcIndexAt, ringHash } from '../../../src/protocol/ring/index.js';
import {
  type ClusterMap,
  KeyChange,
  type MapBucket,
  type MapShard,
  normalizeBucket,
  shardsAtCount,
} from '../../../src/protocol/wire/index.js';
import { type ChangeHead, ChangeRing, StateMachine } from '../../../src/storage/state-machine/index.js';
import type { ShardState } from '../../../src/storage/state-machine/shards/shard-state.js';
import { Violation } from '../checkers/raft-checks.js';
import type { Network } from '../world/network.js';
import type { SimNode } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import type { NodeWatchService, WatchServices } from '../world/watch-services.js';
import type { SimTrace, SimWorld } from '../world/world.js';
import type { Workload } from './workload.js';

export const watchedBucket: MapBucket = normalizeBucket({ id: 2 as MapBucket['id'], name: 'watched' });

export const zeroWatchCounts = { answers: 0, events: 0, caughtUp: 0, resets: 0 };

export type WatchLoadDeps = {
  readonly world: SimWorld;
  readonly network: Network;
  readonly watchServices: WatchServices;
  readonly map: () => ClusterMap;
  readonly trace: SimTrace;
};

type AppliedChange = {
  readonly key: string;
  readonly value: string | undefined;
  readonly kind: KeyChange;
  readonly expiresAtMs: number;
};
type CopiedValue = { readonly value: string; readonly revision: number };

/** The changes that the replicas of each shard applied. The replicas must agree. */
class ChangeOracle {
  readonly changesByShard = new Map<ShardId, Map<number, AppliedChange>>();
  /** The changes by key. A key's revisions keep increasing across a split. */
  readonly changesByKey = new Map<string, Map<number, AppliedChange>>();
  /** The newest revision of each shard, in any bucket. */
  readonly newestRevisions = new Map<ShardId, number>();
  private readonly note = ChangeRing.prototype.append;

  /** Leaderless replicas count their writes too, under the same shard ids, but those numbers are not revisions. */
  open(isLeaderless: (bucketId: MapBucket['id']) => boolean): void {
    const { note, changesByShard, newestRevisions, changesByKey } = this;
    ChangeRing.prototype.append = function (
      this: ChangeRing,
      head: ChangeHead,
      kind,
      bucketId,
      key,
      value,
      expiresAtMs,
    ) {
      note.call(this, head, kind, bucketId, key, value, expiresAtMs);
      if (isLeaderless(bucketId)) return;
      const { shardId } = head as ShardState;
      const { revision } = head;
      newestRevisions.set(shardId, Math.max(newestRevisions.get(shardId) ?? 0, revision));
      if (bucketId !== watchedBucket.id) return;
      const change = { key: key.toString('latin1'), value: value?.toString('latin1'), kind, expiresAtMs };
      const shardChanges = changesByShard.get(shardId) ?? new Map<number, AppliedChange>();
      changesByShard.set(shardId, shardChanges);
      const existing = shardChanges.get(revision);
      if (existing !== undefined && JSON.stringify(existing) !== JSON.stringify(change)) {
        const description = `${JSON.stringify(existing)} and ${JSON.stringify(change)}`;
        throw new Violation('watch truth', `shard ${shardId}, revision ${revision}: ${description}`);
      }
      shardChanges.set(revision, change);
      const keyChanges = changesByKey.get(change.key) ?? new Map<number, AppliedChange>();
      changesByKey.set(change.key, keyChanges);
      if (existing === undefined && revision <= Math.max(0, ...keyChanges.keys())) {
        throw new Violation('watch truth', `${change.key} got revision ${revision} after ${[...keyChanges.keys()]}`);
      }
      keyChanges.set(revision, change);
    };
  }

  close(): void {
    ChangeRing.prototype.append = this.note;
  }

  /** What the key held after a revision of its shard. */
  valueAt(key: string, revision: number): (AppliedChange & { readonly revision: number }) | undefined {
    const changes = this.changesByKey.get(key);
    const lastRevision = Math.max(0, ...[...(changes?.keys() ?? [])].filter((candidate) => candidate <= revision));
    const change = changes?.get(lastRevision);
    return change?.kind === KeyChange.Put ? { ...change, revision: lastRevision } : undefined;
  }
}

export type CollectedWatchResponse = WatchResult & { readonly events: readonly WatchResponseEvent[] };

class EventCollector implements EventSink<CollectedWatchResponse> {
  readonly events: WatchResponseEvent[] = [];

  constructor(private readonly max: number) {}

  get count(): number {
    return this.events.length;
  }

  add(event: WatchResponseEvent): boolean {
    if (this.count >= this.max) return false;
    this.events.push({ ...event, key: Buffer.from(event.key) });
    return true;
  }

  clear(): void {
    this.events.length = 0;
  }

  finish(response: WatchResult): CollectedWatchResponse {
    return { ...response, events: this.events };
  }
}

/** Cached by the maximum number of events in a response, and by the token format. */
const pageFormatCache = new Map<string, PageFormat<CollectedWatchResponse>>();

export function pageFormatOf(max: number, hasLineage = true): PageFormat<CollectedWatchResponse> {
  const name = `${max} ${hasLineage}`;
  const pages = pageFormatCache.get(name) ?? { newSink: () => new EventCollector(max), hasLineage };
  pageFormatCache.set(name, pages);
  return pages;
}

const positionOf = (key: string): number => ringHash(Buffer.from(key, 'latin1'));
const shardHasKey = ({ arcStart, arcEnd }: MapShard, key: string): boolean =>
  positionOf(key) >= arcStart && positionOf(key) < arcEnd;

const opKinds = { put: KeyChange.Put, del: KeyChange.Delete, expire: KeyChange.Expire } as const;
const maxOverdueMs = 1500;
/** A watcher's maximum lag after the faults end. */
const maxBehindMs = 10_000;

class CheckedWatcher {
  since: string | undefined;
  private localCopy = new Map<string, CopiedValue>();
  private lastRevisions = new Map<string, number>();
  private tokenRevisions: readonly number[] = [];
  private hasFailoverNumbers = false;
  isUpToDate = false;

  constructor(
    private readonly load: WatchLoad,
    private readonly name: string,
    readonly prefix: string,
    readonly isExact: boolean,
    /** Until this time the watcher requests tokens without a lineage. */
    readonly lineageFromMs: number,
  ) {}

  private fail(description: string): never {
    throw new Violation('watch', `${this.name}: ${description}`);
  }

  /** Whether the watcher covers all keys. */
  get coversAllKeys(): boolean {
    return this.prefix === '';
  }

  get keys(): string {
    return [...this.localCopy.keys()].sort().join();
  }

  private isSelected(key: string): boolean {
    return this.isExact ? key === this.prefix : key.startsWith(this.prefix);
  }

  /** `asked` has the revisions applied at the time of the request, if the response must include all of them. */
  onResponse(
    events: readonly WatchResponseEvent[],
    response: WatchResult,
    requiredRevisions: ReadonlyMap<ShardId, number> | undefined,
  ): void {
    if (response.isReset) {
      // No history is lost in these runs.
      if (response.resetReason !== 'expired') this.fail(`it was reset as ${response.resetReason}`);
      this.localCopy = new Map();
      this.lastRevisions = new Map();
      this.tokenRevisions = [];
    }
    for (const event of events) this.applyEvent(event);
    this.since = response.since;
    const { since, failoverNumbers } = decodeToken(response.since) as ResumePosition;
    if (this.hasFailoverNumbers && failoverNumbers === undefined) this.fail('its token has lost its numbers');
    this.hasFailoverNumbers = failoverNumbers !== undefined;
    const { oracle } = this.load;
    const keys = [...oracle.changesByKey.keys()].filter((key) => this.isSelected(key));
    const positions = this.isExact ? [0] : this.load.shardsOf(since).map(({ arcStart }) => arcStart);
    const hasRegressed = (position: number): boolean =>
      this.revisionAt(since, position) < this.revisionAt(this.tokenRevisions, position);
    if (positions.some(hasRegressed)) this.fail(`its token went back from ${this.tokenRevisions} to ${since}`);
    this.tokenRevisions = since;
    this.isUpToDate = false;
    if (!response.isCaughtUp) return;
    const revisionOf = (key: string): number => this.revisionAt(since, positionOf(key));
    for (const key of keys) this.compare(key, revisionOf(key));
    for (const { id, arcStart } of this.shards) {
      const revision = this.revisionAt(since, arcStart);
      if (revision < (requiredRevisions?.get(id) ?? 0))
        this.fail(`it asked for all of shard ${id} up to ${requiredRevisions?.get(id)}, and has ${revision}`);
    }
    const isWatched = (key: string): boolean => !this.isExact || this.shards.some((shard) => shardHasKey(shard, key));
    this.isUpToDate = [...oracle.changesByKey].every(
      ([key, keyChanges]) => !isWatched(key) || revisionOf(key) >= Math.max(...keyChanges.keys()),
    );
  }

  /** The token's revision for the shard at this ring position. */
  private revisionAt(token: readonly number[], position: number): number {
    if (this.isExact || token.length === 0) return token[0] ?? 0;
    const starts = this.load.shardsOf(token).map(({ arcStart }) => arcStart);
    return token[arcIndexAt(starts, position)] as number;
  }

  private get shards(): readonly MapShard[] {
    return this.load.shards.filter((shard) => !this.isExact || shardHasKey(shard, this.prefix));
  }

  private applyEvent({ op, key: bytes, value, revision }: WatchResponseEvent): void {
    const key = bytes.toString('latin1');
    if (!this.isSelected(key)) this.fail(`it was told of ${key}`);
    const appliedChange = this.load.oracle.changesByKey.get(key)?.get(revision);
    const eventValue = value?.toString('latin1');
    // A put whose value has expired and is no longer known is reported as an expiry.
    const isExpiredPut = op === 'expire' && appliedChange?.kind === KeyChange.Put && appliedChange.expiresAtMs > 0;
    const isSame = appliedChange?.kind === opKinds[op] && (op !== 'put' || appliedChange.value === eventValue);
    if (appliedChange?.key !== key || !(isSame || isExpiredPut)) {
      this.fail(`nobody made the change ${op} ${key} ${eventValue} ${revision}, but ${JSON.stringify(appliedChange)}`);
    }
    if (revision < (this.lastRevisions.get(key) ?? 0))
      this.fail(`${op} ${key} ${revision} came after ${this.lastRevisions.get(key)}`);
    this.lastRevisions.set(key, revision);
    if (op === 'put') this.localCopy.set(key, { value: eventValue as string, revision });
    else this.localCopy.delete(key);
  }

  private compare(key: string, since: number): void {
    const { oracle, latestMs } = this.load;
    const [appliedChange, copiedValue] = [oracle.valueAt(key, since), this.localCopy.get(key)];
    if (copiedValue?.revision === appliedChange?.revision && copiedValue?.value === appliedChange?.value) return;
    if (
      copiedValue === undefined &&
      appliedChange !== undefined &&
      appliedChange.expiresAtMs > 0 &&
      appliedChange.expiresAtMs <= latestMs
    )
      return;
    this.fail(
      `at ${since} the shard of ${key} has ${appliedChange?.value} ${appliedChange?.revision}, the watcher ${JSON.stringify(copiedValue)}`,
    );
  }
}

export class WatchLoad implements Workload {
  readonly oracle = new ChangeOracle();
  private readonly random: Random;
  private readonly watchers: CheckedWatcher[] = [];
  private readonly removalsSince = StateMachine.prototype.removalsSince;
  private client: RoutedClient | undefined;
  private isStopped = false;
  private isWriting = true;
  private valueCount = 0;
  latestMs = 0;
  readonly counts = { watches: { ...zeroWatchCounts } };

  constructor(private readonly deps: WatchLoadDeps) {
    this.random = deps.world.fork();
  }

  get shards(): readonly MapShard[] {
    return this.deps.map().shards;
  }

  /** The shard layout at the time of the token, which has one revision per shard. */
  shardsOf(token: readonly number[]): readonly MapShard[] {
    return shardsAtCount(this.deps.map(), token.length);
  }

  private between(min: number, max: number): number {
    return randomBetween(this.random, min, max);
  }

  private pick<T>(choices: readonly T[]): T {
    return choices[this.between(0, choices.length - 1)] as T;
  }

  private wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.deps.world.schedule(ms, resolve));
  }

  observe({ process }: SimNode): void {
    if (process !== undefined) this.latestMs = Math.max(this.latestMs, process.clock.wallMs());
  }

  start(): void {
    const { world, network, map } = this.deps;
    this.oracle.open((bucketId) => map().buckets.some(({ id, merging }) => id === bucketId && merging !== undefined));
    const { removalsSince } = this;
    // Removal records are kept for an hour, longer than any run, so pretend occasionally that they are gone.
    const shouldForget = (): boolean => this.between(0, 19) === 0;
    StateMachine.prototype.removalsSince = function (this: StateMachine, ...args) {
      return shouldForget() ? Promise.resolve(undefined) : removalsSince.apply(this, args);
    };
    const writer = new SimProcess('writer', world, { rate: 1, wallOffsetMs: 0 });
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
    for (const [index, [prefix, isExact]] of selections.entries()) {
      const watcher = new CheckedWatcher(this, `w${index + 1}`, prefix, isExact, index === 2 ? world.nowMs + 5000 : 0);
      this.watchers.push(watcher);
      void this.watch(watcher).catch((error: unknown) => world.fail(error));
    }
  }

  close(): void {
    this.isStopped = true;
    this.oracle.close();
    StateMachine.prototype.removalsSince = this.removalsSince;
  }

  /** Some values are too long for the in-memory change buffer. */
  private newValue(): string {
    return `v${++this.valueCount}`.padEnd(this.between(0, 5) === 0 ? 1500 : 0, '-');
  }

  private async write(client: RoutedClient): Promise<void> {
    // One key changes its name after each delete, so that no later write hides a delete that a watcher has missed.
    let singleUseKey = 'a3-0';
    while (this.isWriting) {
      await this.wait(this.between(1, 60));
      const key = this.pick(['a1', 'a2', 'b1', 'b2', 'b3', singleUseKey, singleUseKey]);
      const kind = this.between(0, 9);
      if (kind >= 6 && key === singleUseKey) singleUseKey = `a3-${this.valueCount}`;
      const pendingWrite =
        kind < 6
          ? client.put(watchedBucket.name, key, this.newValue(), kind === 0 ? { ttlMs: this.between(20, 400) } : {})
          : client.delete(watchedBucket.name, key);
      // The oracle records the outcome, whatever it is.
      await pendingWrite.catch((error: unknown) => {
        if (!isRingraftError(error)) this.deps.world.fail(error);
      });
    }
  }

  private async watch(watcher: CheckedWatcher): Promise<void> {
    while (!this.isStopped) {
      const liveServices = this.deps.watchServices.live;
      if (liveServices.length === 0 || this.between(0, 9) === 0) await this.wait(this.between(1, 1000));
      if (liveServices.length > 0) await this.poll(watcher, this.pick(liveServices));
    }
  }

  private async poll(watcher: CheckedWatcher, { id, process, watches }: NodeWatchService): Promise<void> {
    const { world, trace } = this.deps;
    const timeoutMs = this.pick([30, 300, 1500]);
    const isFresh = this.between(0, 4) === 0;
    const requiredRevisions = isFresh ? new Map(this.oracle.newestRevisions) : undefined;
    const pageFormat = pageFormatOf(this.pick([1, 3, 100]), world.nowMs >= watcher.lineageFromMs);
    const selection = { prefix: Buffer.from(watcher.prefix, 'latin1'), isExact: watcher.isExact };
    const query = { bucket: watchedBucket, selection, since: watcher.since, timeoutMs, isFresh, pageFormat };
    let isDone = false;
    await new Promise<void>((resolve, reject) => {
      const end = (handleResponse: () => void): void => {
        if (isDone) return;
        isDone = true;
        try {
          handleResponse();
          resolve();
        } catch (error) {
          reject(error);
        }
      };
      process.run(() => {
        watches.watchOnce(query).then(
          (response) =>
            end(() => {
              // Some responses get lost.
              if (this.between(0, 19) === 0) return;
              const { events } = response;
              trace(id, 'told a watcher', {
                ...response,
                events: events.map(({ key, revision }) => `${key} ${revision}`),
              });
              this.counts.watches.answers++;
              this.counts.watches.events += events.length;
              if (response.isCaughtUp) this.counts.watches.caughtUp++;
              if (response.isReset) this.counts.watches.resets++;
              watcher.onResponse(events, response, requiredRevisions);
            }),
          (error: unknown) =>
            end(() => {
              if (!isRingraftError(error) || error.code === 'BAD_REQUEST') throw error;
            }),
        );
      });
      world.schedule(timeoutMs + maxOverdueMs, () => end(() => {}));
    });
  }

  stopWriting(): void {
    this.isWriting = false;
  }

  /** Checks that every watcher gets everything after the faults end. */
  async check(): Promise<void> {
    const { world } = this.deps;
    this.stopWriting();
    await world.runUntil(world.nowMs + 2000);
    await world.runUntil(world.nowMs + maxBehindMs, () => this.watchers.every(({ isUpToDate }) => isUpToDate));
    const laggingCount = this.watchers.filter(({ isUpToDate }) => !isUpToDate).length;
    if (laggingCount > 0)
      throw new Violation('liveness', `${laggingCount} watchers have not everything ${maxBehindMs} ms later`);
    let scannedKeys: string | undefined;
    const scanRepeatedly = (): void => {
      this.scanKeys().then(
        (keys) => {
          scannedKeys = keys;
          if (!this.isStopped) world.schedule(200, scanRepeatedly);
        },
        (error: unknown) => world.fail(error),
      );
    };
    scanRepeatedly();
    const isEqual = (): boolean =>
      this.watchers.every((watcher) => !watcher.coversAllKeys || watcher.keys === scannedKeys);
    await world.runUntil(world.nowMs + maxBehindMs, isEqual);
    const mismatched = this.watchers.find((watcher) => watcher.coversAllKeys && watcher.keys !== scannedKeys);
    if (mismatched !== undefined)
      throw new Violation('watch', `a scan gives ${scannedKeys}, a watcher has ${mismatched.keys}`);
  }

  private async scanKeys(): Promise<string> {
    const keys: string[] = [];
    for await (const { key } of (this.client as RoutedClient).scan(watchedBucket.name))
      keys.push(key.toString('latin1'));
    return keys.join();
  }
}
