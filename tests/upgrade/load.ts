/**
 * The load during a rolling upgrade, and its invariants. It records every acknowledged write.
 *
 * Invariants:
 * 1. No operation fails.
 * 2. Every acknowledged write can be read through every API: nothing is lost.
 * 3. A counter that one worker increments equals the worker's own count: nothing is applied twice, with or without a
 *    request id.
 * 4. A request id that is reused, at once or after the last node was replaced, gets the first response.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../src/base/index.js';
import type { Door } from './doors.js';

/** Per worker. It bounds the load however long the upgrade takes. */
const maxOperations = 4000;
/** One in this many request ids is sent once more at the end. */
const keptEvery = 10;

type Answered = { readonly key: string; readonly requestId: string; readonly value: number };

/** Sizes differ, so that the log turns over. */
const valueWritten = (key: string): string => `${key} ${'v'.repeat(100 + ((key.length * 397) % 1500))}`;

export class UpgradeLoad {
  readonly failures: string[] = [];
  operations = 0;
  /** The maximum latency, by the upgrade step during which the operation ended. */
  readonly slowestMs = new Map<string, number>();
  private step = 'before';
  private readonly written: string[] = [];
  private readonly counters = new Map<string, number>();
  private readonly answered: Answered[] = [];
  private readonly workers: Promise<void>[] = [];
  private running = true;

  constructor(private readonly doors: readonly Door[]) {}

  start(): void {
    for (const door of this.doors) {
      for (let at = 0; at < door.writers; at++)
        this.work(door, (round) => this.write(door, `${door.name}-${at}`, round));
      this.work(door, (round) => this.count(door, round));
    }
  }

  /** Runs one upgrade step. Failures during it are labelled with its name. */
  async during<T>(step: string, work: () => Promise<T>): Promise<T> {
    this.step = step;
    return work();
  }

  async stop(): Promise<void> {
    this.running = false;
    await Promise.all(this.workers);
  }

  private work(door: Door, step: (round: number) => Promise<void>): void {
    const loop = async (): Promise<void> => {
      for (let round = 1; this.running && round <= maxOperations; round++) {
        await step(round);
        await sleep(door.pauseMs);
      }
    };
    this.workers.push(loop());
  }

  /** Records a failure and returns undefined for it. */
  private async attempt<T>(what: string, operation: () => Promise<T>): Promise<T | undefined> {
    const startedMs = performance.now();
    this.operations++;
    try {
      return await operation();
    } catch (error) {
      const tookMs = Math.round(performance.now() - startedMs);
      this.failures.push(`${what}, after ${tookMs} ms, ${this.step}: ${messageOf(error)}`);
      return undefined;
    } finally {
      const tookMs = Math.round(performance.now() - startedMs);
      this.slowestMs.set(this.step, Math.max(this.slowestMs.get(this.step) ?? 0, tookMs));
    }
  }

  private async write(door: Door, prefix: string, round: number): Promise<void> {
    const key = `${prefix}-${round}`;
    const isWritten = await this.attempt(`${door.name} put ${key}`, async () => {
      await door.put(key, valueWritten(key));
      return true;
    });
    if (isWritten) this.written.push(key);
    const earlier = this.written[(round * 7919) % this.written.length];
    if (earlier === undefined) return;
    await this.attempt(`${door.name} get ${earlier}`, async () => {
      if ((await door.get(earlier)) !== valueWritten(earlier)) throw new Error('it does not have what was written');
    });
  }

  private async count(door: Door, round: number): Promise<void> {
    const [named, plain] = [`${door.name}-named`, `${door.name}-plain`];
    const requestId = `${door.name} ${round}`;
    await this.attempt(`${door.name} incr ${named}`, async () => {
      const value = await door.incr(named, requestId);
      const again = await door.incr(named, requestId);
      if (again !== value) throw new Error(`${value}, and ${again} when it was repeated`);
      if (round % keptEvery === 1) this.answered.push({ key: named, requestId, value });
      this.counted(named, value);
    });
    await this.attempt(`${door.name} incr ${plain}`, async () => this.counted(plain, await door.incr(plain)));
  }

  /** Continues from the value that was found, so that one wrong number causes only one failure. */
  private counted(key: string, value: number): void {
    const expected = (this.counters.get(key) ?? 0) + 1;
    this.counters.set(key, value);
    if (value !== expected) throw new Error(`${value}, the worker counts ${expected}`);
  }

  /** Reads everything back through one API after the load has stopped. Returns the problems. */
  async verify(door: Door): Promise<readonly string[]> {
    const wrong: string[] = [];
    const inParallel = 50;
    for (let at = 0; at < this.written.length; at += inParallel) {
      await Promise.all(
        this.written.slice(at, at + inParallel).map(async (key) => {
          if ((await door.get(key)) !== valueWritten(key)) wrong.push(`${key} is lost`);
        }),
      );
    }
    for (const { key, requestId, value } of this.answered) {
      const again = await door.incr(key, requestId);
      if (again !== value) wrong.push(`request id "${requestId}": ${value} at first, ${again} now`);
    }
    for (const [key, value] of this.counters) {
      const found = Number(await door.get(key));
      if (found !== value) wrong.push(`${key} is ${found}, and ${value} were counted`);
    }
    return wrong;
  }

  async close(): Promise<void> {
    await this.stop();
    await Promise.all(this.doors.map((door) => door.close()));
  }
}
