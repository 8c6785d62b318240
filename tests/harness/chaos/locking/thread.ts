/**
 * The run's handle on a lock contender in a worker thread. It sends one request at a time, and the thread responds with
 * `done`.
 */
import { Worker } from 'node:worker_threads';
import type { ContenderPorts, ContenderWork, Contending, LockEvent, Use, UseAnswer } from './work.js';

/** The cluster and bucket that the contender connects to. */
export type ContenderAddress = {
  readonly servers: readonly string[];
  /** The file with the login, if the cluster is secured. */
  readonly config?: string | undefined;
  readonly cluster: string;
  readonly bucket: string;
  readonly timeoutMs: number;
};

/** `originNs` is the start of the run on `process.hrtime`, the clock that all threads share. */
export type ThreadData = ContenderAddress & ContenderWork & { readonly originNs: bigint };

export type ToThread =
  | { readonly type: 'answer'; readonly id: number; readonly answer: UseAnswer }
  | { readonly type: 'stop' | 'close' }
  | { readonly type: 'takeLast'; readonly waitMs: number };

export type FromThread =
  | { readonly type: 'use'; readonly id: number; readonly lock: string; readonly use: Use }
  | { readonly type: 'deed'; readonly deed: LockEvent }
  | { readonly type: 'failed'; readonly what: string }
  | { readonly type: 'done' };

const nsPerMs = 1e6;

/**
 * Computes the start of the run on `process.hrtime`. It uses the fastest of several tries, because a slow one was
 * interrupted between the readings.
 */
function originOf(nowMs: () => number): bigint {
  let [originNs, leastNs] = [0n, 2n ** 62n];
  for (let tries = 0; tries < 10; tries++) {
    const beforeNs = process.hrtime.bigint();
    const sinceNs = BigInt(Math.round(nowMs() * nsPerMs));
    const tookNs = process.hrtime.bigint() - beforeNs;
    if (tookNs < leastNs) [originNs, leastNs] = [beforeNs - sinceNs, tookNs];
  }
  return originNs;
}

export class ContenderThread implements Contending {
  private done: (() => void) | undefined;
  private isOver = false;

  private constructor(
    private readonly worker: Worker,
    private readonly ports: ContenderPorts,
  ) {
    worker.on('message', (message: FromThread) => this.onMessage(message));
    worker.on('error', (error) => this.fail(String(error)));
    worker.on('exit', () => {
      this.isOver = true;
      this.done?.();
    });
  }

  /** Resolves once the contender is connected. */
  static async start(address: ContenderAddress, work: ContenderWork, ports: ContenderPorts): Promise<ContenderThread> {
    const workerData: ThreadData = { ...address, ...work, originNs: originOf(ports.nowMs) };
    const worker = new Worker(new URL('./contender-thread.js', import.meta.url), { workerData });
    const thread = new ContenderThread(worker, ports);
    await thread.untilDone();
    return thread;
  }

  private untilDone(): Promise<void> {
    return new Promise((resolve) => {
      this.done = resolve;
    });
  }

  private onMessage(message: FromThread): void {
    if (message.type === 'deed') this.ports.tell(message.deed);
    else if (message.type === 'failed') this.fail(message.what);
    else if (message.type === 'done') this.done?.();
    else this.say({ type: 'answer', id: message.id, answer: this.ports.use(message.lock, message.use) });
  }

  /** Reports the failure and releases the caller that waits for the thread. */
  private fail(what: string): void {
    this.ports.onFailure(`a client threw what is no operating error: ${what}`);
    this.done?.();
  }

  private say(message: ToThread): void {
    this.worker.postMessage(message);
  }

  private async ask(message: ToThread): Promise<void> {
    if (this.isOver) return;
    const done = this.untilDone();
    this.say(message);
    await done;
  }

  stop(): Promise<void> {
    return this.ask({ type: 'stop' });
  }

  takeLast(waitMs: number): Promise<void> {
    return this.ask({ type: 'takeLast', waitMs });
  }

  async close(): Promise<void> {
    await this.ask({ type: 'close' });
    await this.worker.terminate();
  }
}
