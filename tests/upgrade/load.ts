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
import type { LoadDoor } from './doors.js';

/** Per worker. It bounds the load however long the upgrade takes. */
const maxOperations = 4000;
/** One in this many request ids is sent once more at the end. */
const replayEvery = 10;

type AcknowledgedIncrement = { readonly key: string; readonly requestId: string; readonly value: number };

/** Sizes differ, so that the log turns over. */
const valueForKey = (key: string): string => `${key} ${'v'.repeat(100 + ((key.length * 397) % 1500))}`;

export class UpgradeLoad {
  readonly failures: string[] = [];
  operations = 0;
  /** The maximum latency, by the upgrade step during which the operation ended. */
  readonly slowestMs = new Map<string, number>();
  private step = 'before';
  private readonly writtenKeys: string[] = [];
  private readonly counters = new Map<string, number>();
  private readonly incrementsToReplay: AcknowledgedIncrement[] = [];
  private readonly workers: Promise<void>[] = [];
  private isRunning = true;

  constructor(private readonly doors: readonly LoadDoor[]) {}

  start(): void {
    for (const door of this.doors) {
      for (let at = 0; at < door.writers; at++)
        this.startWorker(door, (round) => this.write(door, `${door.name}-${at}`, round));
      this.startWorker(door, (round) => this.incrementCounters(door, round));
    }
  }

  /** Runs one upgrade step. Failures during it are labelled with its name. */
  async runStep<T>(step: string, action: () => Promise<T>): Promise<T> {
    this.step = step;
    return action();
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.workers);
  }

  private startWorker(door: LoadDoor, step: (round: number) => Promise<void>): void {
    const loop = async (): Promise<void> => {
      for (let round = 1; this.isRunning && round <= maxOperations; round++) {
        await step(round);
        await sleep(door.pauseMs);
      }
    };
    this.workers.push(loop());
  }

  /** Records a failure and returns undefined for it. */
  private async attempt<T>(description: string, operation: () => Promise<T>): Promise<T | undefined> {
    const startedMs = performance.now();
    this.operations++;
    try {
      return await operation();
    } catch (error) {
      const tookMs = Math.round(performance.now() - startedMs);
      this.failures.push(`${description}, after ${tookMs} ms, ${this.step}: ${messageOf(error)}`);
      return undefined;
    } finally {
      const tookMs = Math.round(performance.now() - startedMs);
      this.slowestMs.set(this.step, Math.max(this.slowestMs.get(this.step) ?? 0, tookMs));
    }
  }

  private async write(door: LoadDoor, prefix: string, round: number): Promise<void> {
    const key = `${prefix}-${round}`;
    const isWritten = await this.attempt(`${door.name} put ${key}`, async () => {
      await door.put(key, valueForKey(key));
      return true;
    });
    if (isWritten) this.writtenKeys.push(key);
    const earlierKey = this.writtenKeys[(round * 7919) % this.writtenKeys.length];
    if (earlierKey === undefined) return;
    await this.attempt(`${door.name} get ${earlierKey}`, async () => {
      if ((await door.get(earlierKey)) !== valueForKey(earlierKey))
        throw new Error('it does not have what was written');
    });
  }

  private async incrementCounters(door: LoadDoor, round: number): Promise<void> {
    const [requestIdKey, plainKey] = [`${door.name}-named`, `${door.name}-plain`];
    const requestId = `${door.name} ${round}`;
    await this.attempt(`${door.name} incr ${requestIdKey}`, async () => {
      const value = await door.incr(requestIdKey, requestId);
      const retriedValue = await door.incr(requestIdKey, requestId);
      if (retriedValue !== value) throw new Error(`${value}, and ${retriedValue} when it was repeated`);
      if (round % replayEvery === 1) this.incrementsToReplay.push({ key: requestIdKey, requestId, value });
      this.checkCount(requestIdKey, value);
    });
    await this.attempt(`${door.name} incr ${plainKey}`, async () =>
      this.checkCount(plainKey, await door.incr(plainKey)),
    );
  }

  /** Continues from the value that was found, so that one wrong number causes only one failure. */
  private checkCount(key: string, value: number): void {
    const expected = (this.counters.get(key) ?? 0) + 1;
    this.counters.set(key, value);
    if (value !== expected) throw new Error(`${value}, the worker counts ${expected}`);
  }

  /** Reads everything back through one API after the load has stopped. Returns the problems. */
  async verify(door: LoadDoor): Promise<readonly string[]> {
    const problems: string[] = [];
    const concurrency = 50;
    for (let at = 0; at < this.writtenKeys.length; at += concurrency) {
      await Promise.all(
        this.writtenKeys.slice(at, at + concurrency).map(async (key) => {
          if ((await door.get(key)) !== valueForKey(key)) problems.push(`${key} is lost`);
        }),
      );
    }
    for (const { key, requestId, value } of this.incrementsToReplay) {
      const retriedValue = await door.incr(key, requestId);
      if (retriedValue !== value) problems.push(`request id "${requestId}": ${value} at first, ${retriedValue} now`);
    }
    for (const [key, value] of this.counters) {
      const storedValue = Number(await door.get(key));
      if (storedValue !== value) problems.push(`${key} is ${storedValue}, and ${value} were counted`);
    }
    return problems;
  }

  async close(): Promise<void> {
    await this.stop();
    await Promise.all(this.doors.map((door) => door.close()));
  }
}
