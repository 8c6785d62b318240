/**
 * Shared code of `kvctl lock` and `kvctl elect`: their options, waiting, and running a command while a lock is held.
 */
import { copyOfError, formatDuration, isRingraftError, systemRandom, withDeadline } from '../../../../base/index.js';
import {
  type Held,
  type HoldOptions,
  type LockDeps,
  type NamedLock,
  processHolderName,
  readQueue,
  taggedName,
} from '../../../../client/locks/index.js';
import { locksSuspendedMessage } from '../../../../protocol/wire/index.js';
import { escapeToOneLine, exitCodes } from '../../../terminal/index.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import { type Arguments, option } from '../../frame/arguments.js';
import type { Context } from '../../frame/context.js';
import { durationMs, durationMsOrZero } from '../../options/parsers.js';
import { Job } from './job.js';

const defaultTtlMs = 10_000;
/** A free lock is acquired well within this time. */
const waitNoticeDelayMs = 1000;
const maxHolderLookupMs = 500;

export const lockOptions = {
  ttl: option(
    `Lease TTL: how long other clients wait if this process dies [default: ${formatDuration(defaultTtlMs)}]`,
    { parse: durationMs },
  ),
  wait: option('Give up after this duration (exit code 6); 0 tries once [default: no limit]', {
    parse: durationMsOrZero,
  }),
  holder: option('The name that `lease ls` and the console show [default: host and pid]'),
};

export function parseLockOptions(context: Context, args: Arguments<typeof lockOptions>): HoldOptions {
  return { ttlMs: args.ttl ?? defaultTtlMs, waitMs: args.wait, holder: args.holder, signal: context.signal };
}

export async function lockDeps(context: Context, name: string, bucket = context.args.bucket): Promise<LockDeps> {
  const client = await context.connectKeyClient();
  // After a forced recovery no lock is granted for up to a day. Warn, so that the command does not hang silently.
  const bucketLookup = await lookUpBucket(context, bucket, Buffer.from(name)).catch(() => undefined);
  if (bucketLookup?.areLocksHeld === true) context.io.err.write(`kvctl: ${locksSuspendedMessage}\n`);
  return {
    clock: context.clock,
    random: systemRandom,
    keyClient: client,
    bucket,
    defaultHolder: processHolderName(),
    watchChanges: (watched, signal) => context.watchBucket({ ...watched, bucket }, signal),
  };
}

/** Adds the holder's name to the timeout of a wait for another client, if the name can be read quickly. */
async function withHolder(error: unknown, context: Context, { name, kind }: NamedLock): Promise<unknown> {
  if (!isRingraftError(error, 'TIMEOUT') || error.cause !== undefined) return error;
  const deps = { keyClient: await context.connectKeyClient(), bucket: context.args.bucket };
  const lookup = readQueue(deps, { name: taggedName(name), kind }, maxHolderLookupMs).catch(() => []);
  const [first] = await withDeadline(context.clock, maxHolderLookupMs, lookup, []);
  if (!first?.holder) return error;
  return copyOfError(error, { message: `${error.message}. The holder is ${escapeToOneLine(first.holder)}` });
}

/** Tells a terminal why nothing happens, if the acquisition takes long, and names the holder if it times out. */
export async function withWaitNotice<T>(context: Context, lock: NamedLock, acquisition: Promise<T>): Promise<T> {
  const { io, clock } = context;
  const notify = () => io.err.write(`waiting for the lock ${lock.name} ...\n`);
  const timer = io.err.isTTY === true ? clock.after(waitNoticeDelayMs, notify) : undefined;
  try {
    return await acquisition.finally(() => timer?.cancel());
  } catch (error) {
    throw await withHolder(error, context, lock);
  }
}

const forwardedSignals = ['SIGTERM', 'SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const;

/**
 * Forwards signals to the command until the returned function is called. If a signal ended kvctl, the command would
 * keep running without the lock.
 */
function forwardSignals(forward: (signal: NodeJS.Signals) => void): () => void {
  const restorers = forwardedSignals.map((signal) => {
    const previousListeners = process.rawListeners(signal) as NodeJS.SignalsListener[];
    process.on(signal, forward);
    for (const listener of previousListeners) process.off(signal, listener);
    return () => {
      for (const listener of previousListeners) process.on(signal, listener);
      process.off(signal, forward);
    };
  });
  return () => {
    for (const restore of restorers) restore();
  };
}

/** Resolves with the command's exit code as a shell reports it, or with the conflict exit code if the lock was lost. */
export async function runWhileHeld(context: Context, heldLock: Held, commandArgs: readonly string[]): Promise<number> {
  const { io, args } = context;
  // Ctrl-C may have come while the lock was being granted.
  if (context.signal.aborted) return exitCodes.interrupted;
  const variables = { KV_LOCK: heldLock.name, KV_FENCING: String(heldLock.fencing), KV_BUCKET: args.bucket };
  const job = new Job(commandArgs, { ...io.env, ...variables });
  const restoreSignals = forwardSignals((signal) => {
    // A terminal sends SIGINT and SIGQUIT to the command directly, so kvctl does not forward them. They still count as
    // a request to end the job, because a shell's background processes ignore them.
    const isFromTerminal = io.in.isTTY === true && job.sharesTerminal && (signal === 'SIGINT' || signal === 'SIGQUIT');
    if (isFromTerminal) job.recordEndRequest();
    else job.forwardSignal(signal);
  });
  const onLockLost = (): void => {
    io.err.write(
      `kvctl: lock ${heldLock.name} was lost, and another client may hold it now. Terminating the command\n`,
    );
    job.terminate();
  };
  try {
    const exited = job.run();
    if (heldLock.signal.aborted) onLockLost();
    else heldLock.signal.addEventListener('abort', onLockLost);
    const exitCode = await exited;
    return heldLock.signal.aborted ? exitCodes.conflict : exitCode;
  } finally {
    heldLock.signal.removeEventListener('abort', onLockLost);
    restoreSignals();
  }
}

/** Holds the lock until Ctrl-C or until it is lost, and returns the exit code. */
export async function holdUntilInterrupted(context: Context, heldLock: Held): Promise<number> {
  const { err } = context.io;
  if (err.isTTY === true) err.write(`holding the lock ${heldLock.name}; press Ctrl-C to release it\n`);
  await new Promise<void>((resolve) => {
    for (const signal of [context.signal, heldLock.signal]) {
      if (signal.aborted) resolve();
      signal.addEventListener('abort', () => resolve());
    }
  });
  if (!heldLock.signal.aborted) return exitCodes.interrupted;
  err.write(`kvctl: lock ${heldLock.name} was lost, and another client may hold it now\n`);
  return exitCodes.conflict;
}

/** Ignores a failed release, because the lock's lease then expires by itself. */
export const releaseQuietly = (heldLock: Held): Promise<void> => heldLock.release().catch(() => {});
