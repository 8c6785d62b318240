/** The test process's end of the channel to its cluster's supervisor. It uses no timers, so a test may fake them. */
import { type ChildProcess, spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { Socket } from 'node:net';
import { dirname, join } from 'node:path';
import { RingraftError } from '../../base/index.js';
import type { SupervisorCalls, SupervisorRequest, SupervisorResponse } from '../test-supervisor/index.js';

type PendingCall = { resolve(result: unknown): void; reject(error: Error): void };

const maxStderrTailLength = 2000;

export class SupervisorClient {
  private readonly child: ChildProcess;
  private readonly exited: Promise<void>;
  private readonly pendingCalls: PendingCall[] = [];
  /** The end of what the supervisor has printed, which it does only when it crashes. */
  private stderrTail = '';
  /** Why no more calls are served. */
  private closedReason: string | undefined;

  constructor(private readonly directory: string) {
    const manifest = createRequire(import.meta.url).resolve('ringraft/package.json');
    const program = join(dirname(manifest), 'dist', 'bin', 'test-supervisor.js');
    this.child = spawn(process.execPath, [program], {
      detached: true,
      windowsHide: true,
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      serialization: 'advanced',
    });
    const stderr = this.child.stderr as Socket;
    stderr.unref().on('data', (text: Buffer) => {
      this.stderrTail = `${this.stderrTail}${text}`.slice(-maxStderrTailLength);
    });
    this.child.on('message', (response: SupervisorResponse) => this.settleOldestCall(response));
    this.exited = new Promise((resolve) => {
      const onEnd = (cause: unknown): void => {
        if (cause !== 0) this.killGroupAndRemoveFiles();
        this.rejectCalls(`the supervisor of the test cluster has ended (${cause}) ${this.stderrTail}`.trim());
        resolve();
      };
      this.child.on('error', onEnd).once('exit', (code, signal) => onEnd(code ?? signal));
    });
  }

  call<Name extends keyof SupervisorCalls>(
    name: Name,
    ...args: Parameters<SupervisorCalls[Name]>
  ): ReturnType<SupervisorCalls[Name]> {
    return new Promise((resolve, reject) => {
      this.checkOpen();
      // If the channel is broken, the end of the process rejects the call.
      this.child.send({ name, args } satisfies SupervisorRequest, () => {});
      this.pendingCalls.push({ resolve, reject });
      this.child.ref();
    }) as ReturnType<SupervisorCalls[Name]>;
  }

  checkOpen(): void {
    if (this.closedReason !== undefined) throw new RingraftError('CLOSED', this.closedReason);
  }

  /** Resolves once the cluster's processes and its directory are gone. */
  stop(): Promise<void> {
    this.rejectCalls('the test cluster is stopped');
    this.child.ref();
    if (this.child.connected) this.child.disconnect();
    return this.exited;
  }

  private settleOldestCall(response: SupervisorResponse): void {
    const call = this.pendingCalls.shift();
    if (call === undefined) return;
    if (this.pendingCalls.length === 0) {
      // A cluster that a test forgot to stop must not keep the test process alive.
      this.child.unref();
      this.child.channel?.unref();
    }
    if ('result' in response) call.resolve(response.result);
    else {
      const { code, message, happened = 'no' } = response.error;
      call.reject(code === undefined ? new Error(message) : new RingraftError(code, message, { happened }));
    }
  }

  private rejectCalls(reason: string): void {
    this.closedReason ??= reason;
    for (const call of this.pendingCalls.splice(0))
      call.reject(new RingraftError('CLOSED', reason, { happened: 'unknown' }));
  }

  /** Does the work of a supervisor that was killed. Its children are in its process group. */
  private killGroupAndRemoveFiles(): void {
    const { pid } = this.child;
    try {
      if (pid !== undefined) process.kill(-pid, 'SIGKILL');
    } catch {
      // The group has no processes left.
    }
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }
}
