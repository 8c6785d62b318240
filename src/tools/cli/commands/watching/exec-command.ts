/**
 * `kvctl watch --exec`: runs the user's command for each change. The change is passed in environment variables and on
 * standard input, never in the command line.
 */
import { isUtf8 } from 'node:buffer';
import { spawn } from 'node:child_process';
import { constants } from 'node:os';
import type { ResetReason, WatchedChange } from '../../../../client/connection/index.js';
import type { RevisionGap } from '../../../../protocol/wire/index.js';
import { exitCodes, unguardedStream } from '../../../terminal/index.js';
import type { Context } from '../../frame/context.js';

/** An environment variable can hold only text without NUL, so other keys are passed as base64. */
function keyVariables(context: Context, key: Buffer): Record<string, string> {
  const isText = context.args.keyEncoding !== 'utf8' || (isUtf8(key) && !key.includes(0));
  return isText ? { KV_KEY: context.keyText(key) } : { KV_KEY_B64: key.toString('base64') };
}

/** Clears inherited variables, because this watch may itself run inside the `--exec` command of another watch. */
const clearedVariables = {
  KV_KEY: undefined,
  KV_KEY_B64: undefined,
  KV_REVISION: undefined,
  KV_RESET_REASON: undefined,
  KV_GAP: undefined,
};

/** The exit code as a shell reports it. */
const shellExitCode = (code: number | null, signal: NodeJS.Signals | null): number =>
  code ?? 128 + (signal === null ? 0 : constants.signals[signal]);

/** Runs the command and resolves with its exit code. If `change` is undefined, the watch was reset for `reason`. */
export function runExecCommand(
  context: Context,
  command: string,
  change: WatchedChange | undefined,
  reason: ResetReason | undefined,
  gap: RevisionGap | undefined,
): Promise<number> {
  const { io, args } = context;
  const variables =
    change === undefined
      ? { KV_OP: 'reset', KV_RESET_REASON: reason }
      : { ...keyVariables(context, change.key), KV_OP: change.op, KV_REVISION: String(change.revision) };
  const gapVariable = gap && { KV_GAP: `${gap.fromRevision}-${gap.toRevision}` };
  const child = spawn(command, {
    shell: true,
    env: { ...io.env, ...clearedVariables, ...variables, ...gapVariable, KV_BUCKET: args.bucket },
  });
  child.stdout.pipe(unguardedStream(io.out), { end: false });
  child.stderr.pipe(unguardedStream(io.err), { end: false });
  // The command need not read its input.
  child.stdin.on('error', () => {});
  child.stdin.end(change?.value);
  const killChild = (): void => void child.kill();
  io.signal.addEventListener('abort', killChild);
  return new Promise((resolve, reject) => {
    child.on('error', reject);
    child.on('close', (code, signal) => {
      io.signal.removeEventListener('abort', killChild);
      resolve(io.signal.aborted ? exitCodes.interrupted : shellExitCode(code, signal));
    });
  });
}
