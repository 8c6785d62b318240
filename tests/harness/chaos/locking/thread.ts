/**
 * The run's handle on a lock contender in a worker thread. It sends one request at a time, and the thread responds with
 * `done`.
 */
import { Worker } from 'node:worker_threads';
import type {
  AccessResult,
  ContenderConfig,
  ContenderHandle,
  ContenderPorts,
  LockEvent,
  ResourceAccess,
} from './ports.js';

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
export type ContenderThreadData = ContenderAddress & ContenderConfig & { readonly originNs: bigint };

export type ContenderCommand =
  | { readonly type: 'answer'; readonly id: number; readonly result: AccessResult }
  | { readonly type: 'stop' | 'close' }
  | { readonly type: 'takeLast'; readonly waitMs: number };

export type ContenderReport =
  | { readonly type: 'use'; readonly id: number; readonly lock: string; readonly access: ResourceAccess }
  | { readonly type: 'deed'; readonly lockEvent: LockEvent }
  | { readonly type: 'failed'; readonly description: string }
  | { readonly type: 'done' };

const nsPerMs = 1e6;

/**
 * Computes the start of the run on `process.hrtime`. It uses the fastest of several tries, because a slow one was
 * interrupted between the readings.
 */
function originOf(nowMs: () => number): bigint {
  let [originNs, minElapsedNs] = [0n, 2n ** 62n];
  for (let attempt = 0; attempt < 10; attempt++) {
    const beforeNs = process.hrtime.bigint();
    const sinceNs = BigInt(Math.round(nowMs() * nsPerMs));
    const elapsedNs = process.hrtime.bigint() - beforeNs;
    if (elapsedNs < minElapsedNs) [originNs, minElapsedNs] = [beforeNs - sinceNs, elapsedNs];
  }
  return originNs;
}

export class ContenderThread implements ContenderHandle {
  private onDone: (() => void) | undefined;
  private hasExited = false;

  private constructor(
    private readonly worker: Worker,
    private readonly ports: ContenderPorts,
  ) {
    worker.on('message', (message: ContenderReport) => this.onMessage(message));
    worker.on('error', (error) => this.fail(String(error)));
    worker.on('exit', () => {
      this.hasExited = true;
      this.onDone?.();
    });
  }

  /** Resolves once the contender is connected. */
  static async start(
    address: ContenderAddress,
    work: ContenderConfig,
    ports: ContenderPorts,
  ): Promise<ContenderThread> {
    const workerData: ContenderThreadData = { ...address, ...work, originNs: originOf(ports.nowMs) };
    const worker = new Worker(new URL('./contender-thread.js', import.meta.url), { workerData });
    const thread = new ContenderThread(worker, ports);
    await thread.waitUntilDone();
    return thread;
  }

  private waitUntilDone(): Promise<void> {
    return new Promise((resolve) => {
      this.onDone = resolve;
    });
  }

  private onMessage(message: ContenderReport): void {
    if (message.type === 'deed') this.ports.report(message.lockEvent);
    else if (message.type === 'failed') this.fail(message.description);
    else if (message.type === 'done') this.onDone?.();
    else this.post({ type: 'answer', id: message.id, result: this.ports.accessResource(message.lock, message.access) });
  }

  /** Reports the failure and releases the caller that waits for the thread. */
  private fail(description: string): void {
    this.ports.onFailure(`a client threw an unexpected error: ${description}`);
    this.onDone?.();
  }

  private post(message: ContenderCommand): void {
    this.worker.postMessage(message);
  }

  private async request(message: ContenderCommand): Promise<void> {
    if (this.hasExited) return;
    const finished = this.waitUntilDone();
    this.post(message);
    await finished;
  }

  stop(): Promise<void> {
    return this.request({ type: 'stop' });
  }

  acquireFinal(waitMs: number): Promise<void> {
    return this.request({ type: 'takeLast', waitMs });
  }

  async close(): Promise<void> {
    await this.request({ type: 'close' });
    await this.worker.terminate();
  }
}
