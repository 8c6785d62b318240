/** What the workloads of one run share: the site, the ledger, the hot keys, and how calls may end. */
import { isRingraftError, messageOf } from '../../../src/base/index.js';
import { Violation } from '../checks.js';
import type { Site } from '../store/site.js';
import type { World } from '../world.js';
import { Ledger, type Target } from './ledger.js';
import { type BucketName, type ClientKind, clientOf } from './plan.js';

export type Limits = { readonly timeout?: number; readonly signal?: AbortSignal };

export const storeTimeoutMs = 3000;
export const watchedPrefix = 'web.hot.';

export class Context {
  readonly world: World;
  readonly client: ClientKind;
  readonly ledger: Ledger;
  readonly buckets: readonly BucketName[];
  /** A signal that is never aborted, like that of a service's shutdown. */
  readonly lastingSignal = new AbortController().signal;
  /** False from the first fault on. */
  isHealthy = true;
  isClosed = false;
  private generation = 0;
  private readonly keys: readonly string[];
  private readonly impatience: number;
  private readonly tasks = new Set<{ readonly name: string }>();
  private sharedSignal: AbortSignal | undefined;

  constructor(readonly site: Site) {
    const { world } = site;
    this.world = world;
    this.client = clientOf(world.seed);
    this.ledger = new Ledger(site);
    this.buckets = ['sharded', world.pick(['sharded', 'ordered', 'unique'] as const)];
    this.keys = ['a', 'count', 'b', 'c', 'd'].slice(0, world.between(2, 5));
    this.impatience = world.pick([0.15, 0.3, 0.5]);
  }

  target(bucket: string = this.world.pick(this.buckets)): Target {
    return { bucket, key: `${watchedPrefix}${this.generation}${this.world.pick(this.keys)}` };
  }

  /** Moves on to other hot keys. Behind a stuck call, most calls would time out without being sent. */
  changeKeys(): void {
    this.generation++;
  }

  /** From the same turn of the event loop to the length of an election. */
  delayMs(): number {
    return this.world.pick([0, 1, 4, 20, 150, 800]) * this.world.fraction();
  }

  abortedSoon(): AbortSignal {
    const { world } = this;
    if (this.sharedSignal?.aborted === false && world.chance(0.3)) return this.sharedSignal;
    const controller = new AbortController();
    world.at(this.delayMs(), () => controller.abort());
    this.sharedSignal = controller.signal;
    return controller.signal;
  }

  limits(): Limits {
    const { world } = this;
    if (!world.chance(this.impatience)) return world.chance(0.1) ? { signal: this.lastingSignal } : {};
    return world.chance(0.5) ? { timeout: 1 + Math.floor(this.delayMs()) } : { signal: this.abortedSoon() };
  }

  /** Throws unless the call's own signal or short timeout, a fault or `close` can explain the error. */
  excuse(what: string, error: unknown, { timeout, signal }: Limits = {}): undefined {
    if (!isRingraftError(error)) throw error;
    const isAboutRequest = ['DENIED', 'BAD_REQUEST', 'TOO_LARGE', 'CONFLICT', 'NOT_FOUND'].includes(error.code);
    const isShort = timeout !== undefined && timeout < storeTimeoutMs;
    const hasCause = !this.isHealthy || this.isClosed || isShort || signal?.aborted === true;
    if (hasCause && !isAboutRequest) return undefined;
    throw new Violation('result', `${what} fails without cause: ${error.code}, ${messageOf(error)}`);
  }

  /** Lets the work run without awaiting it. Its rejection fails the run. */
  spawn(name: string, work: Promise<unknown>): void {
    const task = { name: `${name} of ${this.world.nowMs.toFixed(1)} ms` };
    this.tasks.add(task);
    work.then(
      () => this.tasks.delete(task),
      (error: unknown) => this.world.fail(error),
    );
  }

  /** Waits until `problem` returns undefined. */
  async until(check: string, maxMs: number, problem: () => string | undefined): Promise<void> {
    const { world } = this;
    const endMs = world.nowMs + maxMs;
    while (problem() !== undefined) {
      if (world.nowMs >= endMs) throw new Violation(check, `after ${maxMs} ms, ${problem()}`);
      await world.sleep(20);
    }
  }

  untilIdle(maxMs: number): Promise<void> {
    return this.until('hang', maxMs, () => [...this.tasks].map(({ name }) => `${name} has not ended`)[0]);
  }
}
