/**
 * Kills the processes of a `kvctl lock` command if kvctl dies. The watchdog is a shell in a session of its own, which
 * no signal for kvctl's group or terminal reaches. It reads a pipe, which the kernel closes however kvctl ends. Only then
 * does it start Node.js to search for the processes.
 */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { packageRoot } from '../../../../base/index.js';
import type { JobIdentity } from './job-processes.js';

/**
 * Each line has a target for `kill` and the job's traits. The target is stopped instead of killed at first, so that its
 * children keep their parent during the search. The last line is for a search that cannot start, as without memory.
 */
const watchdogScript = `trap '' HUP INT QUIT TERM USR1 USR2
target=none traits=$3
while read -r first rest; do
  [ "$first" = dismiss ] && exit
  target=$first traits=$rest
done
kill -s STOP -- "$target"
"$1" "$2" "$traits" || kill -s KILL -- "$target"`;

export type Watchdog = { update(identity: JobIdentity): void; dismiss(): void };

/** Call it before the command is started, so that the command never runs without a watchdog. */
export function startWatchdog(initialIdentity: JobIdentity): Watchdog {
  const reaperPath = join(packageRoot(), 'dist', 'bin', 'job-reaper.js');
  const args = ['-c', watchdogScript, 'watchdog', process.execPath, reaperPath, JSON.stringify(initialIdentity)];
  const shell = spawn('/bin/sh', args, { detached: true, stdio: ['pipe', 'ignore', 'ignore'] });
  // The command runs without a watchdog on a system that has no shell.
  shell.on('error', () => {});
  shell.stdin.on('error', () => {});
  return {
    update(identity) {
      const target = identity.group === undefined ? (identity.pids[0] ?? 'none') : -identity.group;
      shell.stdin.write(`${target} ${JSON.stringify(identity)}\n`);
    },
    dismiss: () => void shell.stdin.end('dismiss\n'),
  };
}
