/**
 * Ctrl-C, SIGTERM and SIGHUP all ask the command to stop, so that it can clean up. A handler is also the only way for a
 * signal to reach the first process of a container, for which the kernel takes no default action.
 */
import { constants } from 'node:os';
import { isatty } from 'node:tty';
import { exitCodes } from '../../terminal/index.js';

const stopTimeoutMs = 2000;
const duplicateSignalMs = 500;

export class Interrupts {
  private readonly controller = new AbortController();
  readonly signal = this.controller.signal;
  private first: { readonly name: NodeJS.Signals; readonly atMs: number } | undefined;
  private hasTimeout = true;
  private ignoresHangUp = false;

  constructor() {
    for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, () => this.onSignal(name));
  }

  disableTimeout(): void {
    this.hasTimeout = false;
  }

  /** At a terminal SIGHUP means that it was closed. Elsewhere it asks for a reload, and each connection reads its files anew. */
  runAsService(): void {
    this.ignoresHangUp = ![0, 1, 2].some(isatty);
  }

  /** Makes a process that SIGTERM or SIGHUP has interrupted die of it, because systemd takes an exit code for a failure. */
  setExitCode(exitCode: number): void {
    process.exitCode = exitCode;
    const name = this.first?.name ?? 'SIGINT';
    if (exitCode !== exitCodes.interrupted || name === 'SIGINT') return;
    // The first process of a container survives its own signal too, and exits with the code that a shell would report.
    process.exitCode = 128 + constants.signals[name];
    process.once('exit', () => process.removeAllListeners(name).kill(process.pid, name));
  }

  /** The first signal asks the command to stop. A second one, or the timeout, ends the process. */
  private onSignal(name: NodeJS.Signals): void {
    if (name === 'SIGHUP' && this.ignoresHangUp) return;
    if (this.first === undefined) {
      this.first = { name, atMs: performance.now() };
      this.controller.abort();
      if (this.hasTimeout) setTimeout(() => this.exit(), stopTimeoutMs).unref();
      return;
    }
    // One request can arrive as two signals: from npx, from `timeout`, or from a terminal that closes and its shell.
    if (performance.now() - this.first.atMs >= duplicateSignalMs) this.exit();
  }

  private exit(): never {
    this.setExitCode(exitCodes.interrupted);
    process.exit();
  }
}
