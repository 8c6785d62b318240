/**
 * kvctl in the test's own process, over real connections. A process costs more than most commands do, so tests start one only where it is the
 * subject: signals, pipes, the working directory, commands that kvctl runs.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable, Writable } from 'node:stream';
import { type Clock, packageRoot, systemClock } from '../../src/base/index.js';
import {
  checkPublicSubjects,
  connect,
  connectForChanges,
  findClusterNames,
  findRunningFounders,
  findServingClusterIds,
  openJetStream,
  readChanges,
} from '../../src/client/connection/index.js';
import { run } from '../../src/tools/cli/index.js';

export type RunResult = { readonly code: number | null; readonly stdout: Buffer; readonly stderr: string };

export type KvctlOptions = {
  readonly input?: string | Buffer | Readable;
  /** Added to the environment of this process. */
  readonly env?: Readonly<Record<string, string>>;
  /** Aborting it is Ctrl-C. */
  readonly signal?: AbortSignal;
  /** Called with each piece of standard output. */
  readonly onOutput?: (output: string) => unknown;
  readonly onErrorOutput?: (output: string) => unknown;
  /** Whether standard error is a terminal. */
  readonly isAtTerminal?: boolean;
  readonly isOutputAtTerminal?: boolean;
  /** How far kvctl's wall clock is ahead of the nodes'. */
  readonly wallOffsetMs?: number;
};

const { version } = JSON.parse(readFileSync(join(packageRoot(), 'package.json'), 'utf8')) as { version: string };

const collectingStream = (chunks: Buffer[], onOutput?: KvctlOptions['onOutput']): Writable =>
  new Writable({
    write(chunk: Buffer, _encoding, done) {
      chunks.push(Buffer.from(chunk));
      onOutput?.(String(chunk));
      done();
    },
  });

/** The `run` function of one build's kvctl, bound to that build's adapters. Returns the exit code. */
export type KvctlProgram = (args: readonly string[], io: Parameters<typeof run>[1]) => Promise<number>;

const clockAheadBy = (offsetMs: number): Clock => ({ ...systemClock, wallMs: () => Date.now() + offsetMs });

const thisBuild =
  (wallOffsetMs: number | undefined): KvctlProgram =>
  (args, io) =>
    run(args, io, {
      version,
      ...(wallOffsetMs !== undefined && { clock: clockAheadBy(wallOffsetMs) }),
      connect,
      connectApplication: connectForChanges,
      readChanges,
      openJetStream,
      findClusterNames,
      findRunningFounders,
      findServingClusters: findServingClusterIds,
      checkPublicSubjects,
    });

export async function kvctl(
  args: readonly string[],
  options: KvctlOptions = {},
  program = thisBuild(options.wallOffsetMs),
): Promise<RunResult> {
  const stdout: Buffer[] = [];
  const stderr: Buffer[] = [];
  const io = {
    out: Object.assign(collectingStream(stdout, options.onOutput), { isTTY: options.isOutputAtTerminal === true }),
    err: Object.assign(collectingStream(stderr, options.onErrorOutput), { isTTY: options.isAtTerminal === true }),
    in: options.input instanceof Readable ? options.input : Readable.from([Buffer.from(options.input ?? '')]),
    env: { ...process.env, NO_COLOR: '1', ...options.env },
    signal: options.signal ?? new AbortController().signal,
  };
  const code = await program(args, io);
  return { code, stdout: Buffer.concat(stdout), stderr: Buffer.concat(stderr).toString() };
}
