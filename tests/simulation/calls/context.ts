/** What the workloads of one run share: the site, the ledger, the hot keys, and how calls may end. */
import { isRingraftError, messageOf } from '../../../src/base/index.js';
import { Violation } from '../checkers/raft-checks.js';
import type { SimSite } from '../store/site.js';
import type { SimWorld } from '../world/world.js';
import { CallLedger, type CallTarget } from './ledger.js';
import { type BucketName, type ClientKind, clientKindOf } from './plan.js';

export type SimCallLimits = { readonly timeout?: number; readonly signal?: AbortSignal };

export const storeTimeoutMs = 3000;
export const watchedPrefix = 'web.hot.';

export class CallsContext {
  readonly world: SimWorld;
  readonly clientKind: ClientKind;
  readonly ledger: CallLedger;
  readonly buckets: readonly BucketName[];
  /** A signal that is never aborted, like that of a service's shutdown. */
  readonly neverAbortedSignal = new AbortController().signal;
  /** False from the first fault on. */
  isHealthy = true;
  isClosed = false;
  private keyGeneration = 0;
  private readonly keys: readonly string[];
  /** An application knows only from a hash tag that its keys share a shard. */
  private readonly hasHashTag: boolean;
  private readonly impatientShare: number;
  private readonly tasks = new Set<{ readonly name: string }>();
  private sharedSignal: AbortSignal | undefined;

  constructor(readonly site: SimSite) {
    const { world } = site;
    this.world = world;
    this.clientKind = clientKindOf(world.seed);
    this.ledger = new CallLedger(site);
    this.buckets = ['sharded', world.pick(['sharded', 'ordered', 'unique'] as const)];
    this.keys = ['a', 'count', 'b', 'c', 'd'].slice(0, world.between(2, 5));
    this.hasHashTag = this.clientKind !== 'kv' && world.seed % 3 === 0;
    this.impatientShare = world.pick([0.15, 0.3, 0.5]);
  }

  pickTarget(bucket: string = this.world.pick(this.buckets)): CallTarget {
    const generation = this.hasHashTag ? `{${this.keyGeneration}}` : this.keyGeneration;
    return { bucket, key: `${watchedPrefix}${generation}${this.world.pick(this.keys)}` };
  }

  /** Moves on to other hot keys. Behind a stuck call, most calls would time out without being sent. */
  rotateHotKeys(): void {
    this.keyGeneration++;
  }

  /** From the same turn of the event loop to the length of an election. */
  randomDelayMs(): number {
    return this.world.pick([0, 1, 4, 20, 150, 800]) * this.world.fraction();
  }

  signalAbortedSoon(): AbortSignal {
    const { world } = this;
    if (this.sharedSignal?.aborted === false && world.chance(0.3)) return this.sharedSignal;
    const controller = new AbortController();
    world.schedule(this.randomDelayMs(), () => controller.abort());
    this.sharedSignal = controller.signal;
    return controller.signal;
  }

  drawLimits(): SimCallLimits {
    const { world } = this;
    if (!world.chance(this.impatientShare)) return world.chance(0.1) ? { signal: this.neverAbortedSignal } : {};
    return world.chance(0.5) ? { timeout: 1 + Math.floor(this.randomDelayMs()) } : { signal: this.signalAbortedSoon() };
  }

  /** Throws unless the call's own signal or short timeout, a fault or `close` can explain the error. */
  assertExplained(description: string, error: unknown, { timeout, signal }: SimCallLimits = {}): undefined {
    if (!isRingraftError(error)) throw error;
    const isRequestError = ['DENIED', 'BAD_REQUEST', 'TOO_LARGE', 'CONFLICT', 'NOT_FOUND'].includes(error.code);
    const isShortTimeout = timeout !== undefined && timeout < storeTimeoutMs;
    const hasCause = !this.isHealthy || this.isClosed || isShortTimeout || signal?.aborted === true;
    if (hasCause && !isRequestError) return undefined;
    throw new Violation('result', `${description} fails without cause: ${error.code}, ${messageOf(error)}`);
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

  /** Waits until `findProblem` returns undefined. */
  async until(check: string, maxMs: number, findProblem: () => string | undefined): Promise<void> {
    const { world } = this;
    const endMs = world.nowMs + maxMs;
    while (findProblem() !== undefined) {
      if (world.nowMs >= endMs) throw new Violation(check, `after ${maxMs} ms, ${findProblem()}`);
      await world.sleep(20);
    }
  }

  untilIdle(maxMs: number): Promise<void> {
    return this.until('hang', maxMs, () => [...this.tasks].map(({ name }) => `${name} has not ended`)[0]);
  }
}
