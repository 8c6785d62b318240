/**
 * Watchers of leaderless buckets. Each maintains a local copy from any node's responses, using only the clocks of the
 * last response. Once the faults end and the replicas converge, each local copy must match them.
 */
import { isRingraftError, type Random, randomBetween } from '../../src/base/index.js';
import type { WatchAnswer, WatchEvent } from '../../src/node/watch/index.js';
import type { MapBucket } from '../../src/protocol/wire/index.js';
import { Violation } from './checks.js';
import type { Serving, ServingWatches } from './serving-watches.js';
import { pagesOf } from './watch-load.js';
import type { World } from './world.js';

export type LeaderlessWatchersParts = {
  readonly world: World;
  readonly serving: ServingWatches;
  readonly buckets: readonly MapBucket[];
  readonly trace: (node: string, what: string, fields?: Readonly<Record<string, unknown>>) => void;
};

const maxOverdueMs = 2500;
const maxBehindMs = 10_000;
const textOf = (values: readonly Buffer[]): string =>
  values
    .map((value) => value.toString('latin1'))
    .sort()
    .join(' ');

class Watcher {
  since: string | undefined;
  private held = new Map<string, string>();

  constructor(
    readonly bucket: MapBucket,
    /** Whether it stays away from its first key until the end, when the nodes may have forgotten its position. */
    readonly goesOffline: boolean,
  ) {}

  hear(events: readonly WatchEvent[], answer: WatchAnswer): void {
    if (answer.isReset) this.held = new Map();
    for (const { op, key, value, siblings, expiresAtMs } of events) {
      const name = key.toString('latin1');
      // Watchers get no expiry events, so values with a TTL are not kept.
      if (op === 'put' && expiresAtMs === 0) this.held.set(name, textOf(siblings ?? [value as Buffer]));
      else this.held.delete(name);
    }
    this.since = answer.since;
  }

  get all(): string {
    return [...this.held]
      .map(([key, value]) => `${key}=${value}`)
      .sort()
      .join('; ');
  }
}

export class LeaderlessWatchers {
  private readonly random: Random;
  private readonly watchers: readonly Watcher[];
  private isStopped = false;
  private isJudging = false;
  answers = 0;

  constructor(private readonly parts: LeaderlessWatchersParts) {
    this.random = parts.world.fork();
    this.watchers = parts.buckets.flatMap((bucket) => [new Watcher(bucket, false), new Watcher(bucket, true)]);
  }

  start(): void {
    for (const watcher of this.watchers) {
      void this.watch(watcher).catch((error: unknown) => this.parts.world.fail(error));
    }
  }

  close(): void {
    this.isStopped = true;
  }

  private between(min: number, max: number): number {
    return randomBetween(this.random, min, max);
  }

  private wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.parts.world.at(ms, resolve));
  }

  private async watch(watcher: Watcher): Promise<void> {
    while (!this.isStopped) {
      while (watcher.goesOffline && watcher.all !== '' && !this.isJudging) await this.wait(200);
      const { there } = this.parts.serving;
      if (there.length === 0 || this.between(0, 9) === 0) await this.wait(this.between(1, 500));
      if (there.length > 0) await this.ask(watcher, there[this.between(0, there.length - 1)] as Serving);
    }
  }

  private async ask(watcher: Watcher, { id, life, watches }: Serving): Promise<void> {
    const { world, trace } = this.parts;
    const timeoutMs = this.between(0, 1) === 0 ? 30 : 500;
    const pages = pagesOf(this.between(0, 1) === 0 ? 2 : 100);
    const selection = { prefix: Buffer.alloc(0), isExact: false };
    const question = { bucket: watcher.bucket, selection, since: watcher.since, timeoutMs, isFresh: false, pages };
    let isOver = false;
    await new Promise<void>((resolve) => {
      const end = (): void => {
        isOver = true;
        resolve();
      };
      life.run(() => {
        watches.answer(question).then(
          (answer) => {
            // Some responses get lost, but not once the watchers have a limited time to catch up.
            if (isOver || (this.between(0, 19) === 0 && !this.isJudging)) return;
            this.answers++;
            trace(id, 'told a watcher', {
              bucket: watcher.bucket.name,
              keys: answer.events.length,
              reset: answer.isReset,
            });
            watcher.hear(answer.events, answer);
            end();
          },
          (error: unknown) => {
            if (!isRingraftError(error) || error.code === 'BAD_REQUEST') world.fail(error);
            end();
          },
        );
      });
      world.at(timeoutMs + maxOverdueMs, end);
    });
  }

  /** Call after the replicas have converged. */
  async judge(): Promise<void> {
    const { world, serving } = this.parts;
    this.isJudging = true;
    const there = new Map<MapBucket, string>();
    const look = async (): Promise<void> => {
      for (const bucket of this.parts.buckets) there.set(bucket, await heldOf(serving.there[0] as Serving, bucket));
    };
    let isLooked = false;
    look().then(
      () => {
        isLooked = true;
      },
      (error: unknown) => world.fail(error),
    );
    await world.runUntil(world.nowMs + maxBehindMs, () => isLooked);
    const isEqual = (watcher: Watcher): boolean => watcher.all === there.get(watcher.bucket);
    await world.runUntil(world.nowMs + maxBehindMs, () => this.watchers.every(isEqual));
    const other = this.watchers.find((watcher) => !isEqual(watcher));
    if (other === undefined) return;
    const { name } = other.bucket;
    throw new Violation('watch', `bucket ${name} has ${there.get(other.bucket)}, who watches it ${other.all}`);
  }
}

async function heldOf({ client }: Serving, { name }: MapBucket): Promise<string> {
  const all: string[] = [];
  for await (const { key, value, siblings, expiresAtMs } of client.scan(name, { withExpiry: true })) {
    if (expiresAtMs === undefined) all.push(`${key.toString('latin1')}=${textOf(siblings ?? [value])}`);
  }
  return all.sort().join('; ');
}
