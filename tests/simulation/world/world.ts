/**
 * The deterministic simulated world: one event queue on one virtual clock, and one seeded source of randomness.
 *
 * Invariants:
 * 1. Events run in the order of their time, then of their scheduling. Nothing else causes any action.
 * 2. Between two events every promise that can settle has settled, so that a run is reproducible.
 */
import { type Random, randomBetween, seededRandom } from '../../../src/base/index.js';

type WorldEvent = {
  readonly atMs: number;
  readonly sequence: number;
  readonly action: () => void;
  isCancelled: boolean;
};

export type ScheduledHandle = { cancel(): void };

/** Records an event of a process. */
export type SimTrace = (node: string, event: string, fields?: Readonly<Record<string, unknown>>) => void;

export const formatTraceLine = ({ nowMs }: SimWorld, ...[node, event, fields = {}]: Parameters<SimTrace>): string =>
  `${nowMs.toFixed(2).padStart(9)} ${node.padEnd(5)} ${event} ${JSON.stringify(fields)}`;

export class SimWorld {
  nowMs = 0;
  eventCount = 0;
  private sequence = 0;
  private readonly heap: WorldEvent[] = [];
  readonly random: Random;
  private isStopped = false;
  /** Runs after every event, with the event's process. An exception ends the run. */
  afterEvent: (processName: string | undefined) => void = () => {};
  /** The process whose code runs. */
  currentProcess: string | undefined;
  private failure: unknown;
  private digestState = 0x811c9dc5;

  constructor(readonly seed: number) {
    this.random = seededRandom(Math.imul(seed + 1, 0x9e3779b1));
  }

  /** An integer in [min, max]. */
  between(min: number, max: number): number {
    return randomBetween(this.random, min, max);
  }

  /** A number in [0, 1). */
  fraction(): number {
    return this.random.nextU32() / 0x1_0000_0000;
  }

  chance(probability: number): boolean {
    return probability > 0 && this.fraction() < probability;
  }

  pick<T>(choices: readonly T[]): T {
    const choice = choices[this.between(0, choices.length - 1)];
    if (choice === undefined) throw new Error('nothing to choose from');
    return choice;
  }

  /** An independent random source for one component, so that components do not shift each other's numbers. */
  fork(): Random {
    return seededRandom(this.random.nextU32());
  }

  /** Skips `variant` random numbers, which changes every later draw. Call when the settings and faults are drawn. */
  applyVariant(variant = 0): void {
    for (let skipped = 0; skipped < variant; skipped++) this.random.nextU32();
  }

  /** Adds a value to the run's fingerprint. */
  addToDigest(value: number): void {
    this.digestState = Math.imul(this.digestState ^ (value >>> 0), 0x01000193) >>> 0;
  }

  get digest(): string {
    return this.digestState.toString(16).padStart(8, '0');
  }

  schedule(delayMs: number, action: () => void): ScheduledHandle {
    const event: WorldEvent = {
      atMs: this.nowMs + Math.max(0, delayMs),
      sequence: this.sequence++,
      action,
      isCancelled: false,
    };
    this.push(event);
    return {
      cancel: () => {
        event.isCancelled = true;
      },
    };
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.schedule(ms, resolve));
  }

  /** Wraps a costly condition, so that it is evaluated at most once in each interval. */
  throttle(intervalMs: number, condition: () => boolean): () => boolean {
    let nextCheckMs = 0;
    let isMet = false;
    return () => {
      if (this.nowMs < nextCheckMs) return isMet;
      nextCheckMs = this.nowMs + intervalMs;
      isMet = condition();
      return isMet;
    };
  }

  /** Ends the run at once with this failure. */
  fail(error: unknown): void {
    this.failure ??= error;
    this.isStopped = true;
  }

  /** Runs events until `atMs` or until `isDone` returns true. Throws the error given to `fail`. */
  async runUntil(atMs: number, isDone: () => boolean = () => false): Promise<void> {
    await yieldOnce();
    while (!this.isStopped && !isDone()) {
      const event = this.heap[0];
      if (event === undefined || event.atMs > atMs) {
        this.nowMs = Math.max(this.nowMs, atMs);
        break;
      }
      this.pop();
      if (event.isCancelled) continue;
      this.nowMs = event.atMs;
      this.eventCount++;
      this.currentProcess = undefined;
      try {
        event.action();
        await settlePromises();
        this.afterEvent(this.currentProcess);
      } catch (error) {
        this.fail(error);
      }
    }
    if (this.failure !== undefined) throw this.failure;
  }

  private isEarlier(a: WorldEvent, b: WorldEvent): boolean {
    return a.atMs < b.atMs || (a.atMs === b.atMs && a.sequence < b.sequence);
  }

  private push(event: WorldEvent): void {
    const { heap } = this;
    let index = heap.push(event) - 1;
    while (index > 0) {
      const parent = (index - 1) >>> 1;
      if (!this.isEarlier(event, heap[parent] as WorldEvent)) break;
      heap[index] = heap[parent] as WorldEvent;
      index = parent;
    }
    heap[index] = event;
  }

  private pop(): void {
    const { heap } = this;
    const last = heap.pop() as WorldEvent;
    if (heap.length === 0) return;
    let index = 0;
    for (;;) {
      let child = 2 * index + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && this.isEarlier(heap[child + 1] as WorldEvent, heap[child] as WorldEvent)) child++;
      if (!this.isEarlier(heap[child] as WorldEvent, last)) break;
      heap[index] = heap[child] as WorldEvent;
      index = child;
    }
    heap[index] = last;
  }
}

/** Resolves once no other promise is left to settle, without a turn of the event loop. */
const settlePromises = (): Promise<void> => new Promise((resolve) => process.nextTick(resolve));
/** Lets other work in this process run. */
const yieldOnce = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
