/** --exec: a command of the user's that is run for each change. What changed is in its environment and its input, never in its words. */
import { isUtf8 } from 'node:buffer';
import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import type { ResetReason, WatchedChange } from '../../../client/connection/index.js';
import { exitCodes, unguarded } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';

/** An environment takes text without the character 0. */
function keyVariables(context: Context, key: Buffer): Record<string, string> {
  const isText = context.args.keyEncoding !== 'utf8' || (isUtf8(key) && !key.includes(0));
  return isText ? { KV_KEY: context.keyText(key) } : { KV_KEY_B64: key.toString('base64') };
}

/** A command that is run for a change may watch something itself. */
const noVariables = { KV_KEY: undefined, KV_KEY_B64: undefined, KV_REVISION: undefined, KV_RESET_REASON: undefined };

/** As a shell has it. */
const codeOf = (code: number | null, signal: NodeJS.Signals | null): number =>
  code ?? 128 + (signal === null ? 0 : constants.signals[signal]);

/** Its exit code. `undefined`: everything comes anew, for that reason. */
export function runFor(
  context: Context,
  command: string,
  change: WatchedChange | undefined,
  reason?: ResetReason,
): Promise<number> {
  const { io, args } = context;
  const variables =
    change === undefined
      ? { KV_OP: 'reset', KV_RESET_REASON: reason }
      : { ...keyVariables(context, change.key), KV_OP: change.op, KV_REVISION: String(change.revision) };
  const child = spawn(command, {
    shell: true,
    env: { ...io.env, ...noVariables, ...variables, KV_BUCKET: args.bucket },
  });
  child.stdout.pipe(unguarded(io.out), { end: false });
  child.stderr.pipe(unguarded(io.err), { end: false });
  // It need not read what it gets.
  child.stdin.on('error', () => {});
  child.stdin.end(change?.value);
  const end = (): void => void child.kill();
  io.signal.addEventListener('abort', end);
  return new Promise((resolve, reject) => {
    child.on('error', reject);
    child.on('close', (code, signal) => {
      io.signal.removeEventListener('abort', end);
      resolve(io.signal.aborted ? exitCodes.interrupted : codeOf(code, signal));
    });
  });
}
