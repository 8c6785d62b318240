/**
 * Shared code of `kvctl lock` and `kvctl elect`: their options, waiting, and running a command while a lock is held.
 */
import { systemRandom } from '../../../base/index.js';
import { parseDuration } from '../../../base/text/index.js';
import type { Held, HoldOptions, LockParts } from '../../../client/locks/index.js';
import { locksHeldWords } from '../../../protocol/wire/index.js';
import { exitCodes } from '../../terminal/index.js';
import { type Arguments, optionalText } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';
import { bucketFacts } from './bucket-facts.js';
import { Job } from './job.js';

const defaultTtl = '10s';

export const withHolding = (parser: Argv): Argv =>
  parser
    .option('ttl', {
      type: 'string',
      requiresArg: true,
      describe: `Lease TTL: how long other clients wait if this process dies [default: ${defaultTtl}]`,
    })
    .option('wait', {
      type: 'string',
      requiresArg: true,
      describe: 'Give up after this duration (exit code 6); 0 tries once [default: no limit]',
    });

export function holdOptions(context: Context, args: Arguments): HoldOptions {
  const wait = optionalText(args, 'wait');
  return {
    ttlMs: parseDuration(optionalText(args, 'ttl') ?? defaultTtl),
    waitMs: wait === undefined ? undefined : parseDuration(wait, 0),
    signal: context.signal,
  };
}

export async function lockParts(context: Context, name: string): Promise<LockParts> {
  const client = await context.connectKeys();
  // After a forced recovery no lock is granted for up to a day. Warn, so that the command does not hang silently.
  const known = await bucketFacts(context, context.args.bucket, Buffer.from(name)).catch(() => undefined);
  if (known?.areLocksHeld === true) context.io.err.write(`kvctl: ${locksHeldWords}\n`);
  return {
    clock: context.clock,
    random: systemRandom,
    keys: client,
    bucket: context.args.bucket,
    changes: (watched, signal) => context.changes(watched, undefined, signal),
  };
}

const passedOn = ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const;

/**
 * Forwards signals to the command until the returned function is called. If a signal ended kvctl, the command would
 * keep running without the lock.
 */
function passSignals(pass: (signal: NodeJS.Signals) => void): () => void {
  const before = process.rawListeners('SIGINT') as NodeJS.SignalsListener[];
  process.removeAllListeners('SIGINT');
  for (const signal of passedOn) process.on(signal, pass);
  return () => {
    for (const signal of passedOn) process.off(signal, pass);
    for (const listener of before) process.on('SIGINT', listener);
  };
}

/** Resolves with the command's exit code as a shell reports it, or with the conflict exit code if the lock was lost. */
export async function runWhileHeld(context: Context, held: Held, words: readonly string[]): Promise<number> {
  const { io, args } = context;
  // Ctrl-C may have come while the lock was being granted.
  if (context.signal.aborted) return exitCodes.interrupted;
  const variables = { KV_LOCK: held.name, KV_FENCING: String(held.fencing), KV_BUCKET: args.bucket };
  const job = new Job(words, { ...io.env, ...variables });
  const restore = passSignals((signal) => {
    // A terminal sends SIGINT and SIGQUIT to the command directly, so kvctl does not forward them. They still count as
    // a request to end the job, because a shell's background processes ignore them.
    const isFromTerminal = io.in.isTTY === true && job.sharesTerminal && (signal === 'SIGINT' || signal === 'SIGQUIT');
    if (isFromTerminal) job.noteAskedToEnd();
    else job.pass(signal);
  });
  const end = (): void => {
    io.err.write(`kvctl: lock ${held.name} was lost, and another client may hold it now. Terminating the command\n`);
    job.terminate();
  };
  try {
    const exited = job.run();
    held.signal.addEventListener('abort', end);
    if (held.signal.aborted) end();
    const code = await exited;
    return held.signal.aborted ? exitCodes.conflict : code;
  } finally {
    held.signal.removeEventListener('abort', end);
    restore();
  }
}

/** Holds the lock until Ctrl-C or until it is lost, and returns the exit code. */
export async function holdOn(context: Context, held: Held): Promise<number> {
  await new Promise<void>((resolve) => {
    for (const signal of [context.signal, held.signal]) {
      if (signal.aborted) resolve();
      signal.addEventListener('abort', () => resolve());
    }
  });
  if (!held.signal.aborted) return exitCodes.interrupted;
  context.io.err.write(`kvctl: lock ${held.name} was lost, and another client may hold it now\n`);
  return exitCodes.conflict;
}

/** Ignores a failed release, because the lock's lease then expires by itself. */
export const releaseQuietly = (held: Held): Promise<void> => held.release().catch(() => {});
