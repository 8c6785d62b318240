/** The running processes of this machine: from /proc where it exists, because small containers have no `ps`, and from `ps` elsewhere. */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';

export type ProcessRow = { readonly pid: number; readonly parentPid: number; readonly group: number };

/** Empty if the process has exited or belongs to another user. */
function readProcFile(pid: number | string, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

/** Each line has the pid, state, parent and process group. */
function readProcessLines(): readonly string[] {
  if (!existsSync('/proc/self/stat')) {
    const columns = ['pid=', 'stat=', 'ppid=', 'pgid='].flatMap((column) => ['-o', column]);
    return (spawnSync('ps', ['-A', ...columns], { encoding: 'utf8' }).stdout ?? '').split('\n');
  }
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  // The program's name is in parentheses, and may contain any character.
  return pids.map((pid) => readProcFile(pid, 'stat').replace(/\(.*\)/s, ''));
}

/** Lists the running processes, excluding zombies. */
export const runningProcesses = (): readonly ProcessRow[] =>
  readProcessLines().flatMap((line) => {
    const [pid, state = 'Z', parentPid, group] = line.trim().split(/\s+/);
    return state.startsWith('Z') ? [] : [{ pid: Number(pid), parentPid: Number(parentPid), group: Number(group) }];
  });

/** Whether the process was started with this environment variable. Always false without /proc. */
export const hasEnvVariable = (pid: number, name: string): boolean =>
  `\0${readProcFile(pid, 'environ')}`.includes(`\0${name}=`);
