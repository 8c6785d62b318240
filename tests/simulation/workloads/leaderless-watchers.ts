/**
 * Watchers of leaderless buckets. Each maintains a local copy from any node's responses, using only the clocks of the
 * last response. Once the faults end and the replicas converge, each local copy must match them.
 */

import { isRingraftError, type Random, randomBetween } from '../../../src/base/index.js';
import type { WatchResponseEvent, WatchResult } from '../../../src/node/watch/index.js';
import type { MapBucket } from '../../../src/protocol/wire/index.js';
import { Violation } from '../checkers/raft-checks.js';
import type { NodeWatchService, WatchServices } from '../world/watch-services.js';
import type { SimTrace, SimWorld } from '../world/world.js';
import { pageFormatOf } from './watch-load.js';
import type { Workload } from './workload.js';

export type LeaderlessWatchersDeps = {
  readonly world: SimWorld;
  readonly watchServices: WatchServices;
  readonly buckets: readonly MapBucket[];
  readonly trace: SimTrace;
};

const maxOverdueMs = 2500;
const maxBehindMs = 10_000;
const textOf = (values: readonly Buffer[]): string =>
  values
    .map((value) => value.toString('latin1'))
    .sort()
    .join(' ');

class LeaderlessWatcher {
  since: string | undefined;
  private localCopy = new Map<string, string>();

  constructor(
    readonly bucket: MapBucket,
    /** Whether it stays away from its first key until the end, when the nodes may have forgotten its position. */
    readonly goesOffline: boolean,
  ) {}

  onResponse(events: readonly WatchResponseEvent[], response: WatchResult): void {
    if (response.isReset) this.localCopy = new Map();
    for (const { op, key, value, siblings, expiresAtMs } of events) {
      const name = key.toString('latin1');
      // Watchers get no expiry events, so values with a TTL are not kept.
      if (op === 'put' && expiresAtMs === 0) this.localCopy.set(name, textOf(siblings ?? [value as Buffer]));
      else this.localCopy.delete(name);
    }
    this.since = response.since;
  }

  get contents(): string {
    return [...this.localCopy]
      .map(([key, value]) => `${key}=${value}`)
      .sort()
      .join('; ');
  }
}

export class LeaderlessWatchers implements Workload {
  private readonly random: Random;
  private readonly watchers: readonly LeaderlessWatcher[];
  private isStopped = false;
  private isFinalCheck = false;
  responseCount = 0;

  constructor(private readonly deps: LeaderlessWatchersDeps) {
    this.random = deps.world.fork();
    this.watchers = deps.buckets.flatMap((bucket) => [
      new LeaderlessWatcher(bucket, false),
      new LeaderlessWatcher(bucket, true),
    ]);
  }

  start(): void {
    for (const watcher of this.watchers) {
      void this.watch(watcher).catch((error: unknown) => this.deps.world.fail(error));
    }
  }

  close(): void {
    this.isStopped = true;
  }

  private between(min: number, max: number): number {
    return randomBetween(this.random, min, max);
  }

  private wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.deps.world.schedule(ms, resolve));
  }

  private async watch(watcher: LeaderlessWatcher): Promise<void> {
    while (!this.isStopped) {
      while (watcher.goesOffline && watcher.contents !== '' && !this.isFinalCheck) await this.wait(200);
      const { live } = this.deps.watchServices;
      if (live.length === 0 || this.between(0, 9) === 0) await this.wait(this.between(1, 500));
      if (live.length > 0) await this.poll(watcher, live[this.between(0, live.length - 1)] as NodeWatchService);
    }
  }

  private async poll(watcher: LeaderlessWatcher, { id, process, watches }: NodeWatchService): Promise<void> {
    const { world, trace } = this.deps;
    const timeoutMs = this.between(0, 1) === 0 ? 30 : 500;
    const pageFormat = pageFormatOf(this.between(0, 1) === 0 ? 2 : 100);
    const selection = { prefix: Buffer.alloc(0), isExact: false };
    const query = { bucket: watcher.bucket, selection, since: watcher.since, timeoutMs, isFresh: false, pageFormat };
    let isDone = false;
    await new Promise<void>((resolve) => {
      const end = (): void => {
        isDone = true;
        resolve();
      };
      process.run(() => {
        watches.watchOnce(query).then(
          (response) => {
            // Some responses get lost, but not once the watchers have a limited time to catch up.
            if (isDone || (this.between(0, 19) === 0 && !this.isFinalCheck)) return;
            this.responseCount++;
            trace(id, 'told a watcher', {
              bucket: watcher.bucket.name,
              keys: response.events.length,
              reset: response.isReset,
            });
            watcher.onResponse(response.events, response);
            end();
          },
          (error: unknown) => {
            if (!isRingraftError(error) || error.code === 'BAD_REQUEST') world.fail(error);
            end();
          },
        );
      });
      world.schedule(timeoutMs + maxOverdueMs, end);
    });
  }

  /** Call after the replicas have converged. */
  async checkAtRest(): Promise<void> {
    const { world, watchServices } = this.deps;
    this.isFinalCheck = true;
    const contentsByBucket = new Map<MapBucket, string>();
    const scanBuckets = async (): Promise<void> => {
      for (const bucket of this.deps.buckets)
        contentsByBucket.set(bucket, await scanContents(watchServices.live[0] as NodeWatchService, bucket));
    };
    let isScanned = false;
    scanBuckets().then(
      () => {
        isScanned = true;
      },
      (error: unknown) => world.fail(error),
    );
    await world.runUntil(world.nowMs + maxBehindMs, () => isScanned);
    const isEqual = (watcher: LeaderlessWatcher): boolean => watcher.contents === contentsByBucket.get(watcher.bucket);
    await world.runUntil(world.nowMs + maxBehindMs, () => this.watchers.every(isEqual));
    const mismatched = this.watchers.find((watcher) => !isEqual(watcher));
    if (mismatched === undefined) return;
    const { name } = mismatched.bucket;
    throw new Violation(
      'watch',
      `bucket ${name} has ${contentsByBucket.get(mismatched.bucket)}, who watches it ${mismatched.contents}`,
    );
  }
}

async function scanContents({ router }: NodeWatchService, { name }: MapBucket): Promise<string> {
  const lines: string[] = [];
  for await (const { key, value, siblings, expiresAtMs } of router.scan(name, { withExpiry: true })) {
    if (expiresAtMs === undefined) lines.push(`${key.toString('latin1')}=${textOf(siblings ?? [value])}`);
  }
  return lines.sort().join('; ');
}
