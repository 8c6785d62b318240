/** Limits the CPU time of processes, as a container runtime does. It needs root and the `cpu` controller of cgroups v1. */
import { accessSync, constants, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const root = '/sys/fs/cgroup/cpu';
/** The default period of 100 ms would pause a node for longer than a heartbeat interval. */
const periodMicros = 10_000;

export function canLimitCpu(): boolean {
  try {
    accessSync(join(root, 'cpu.cfs_quota_us'), constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Gives the process that share of a core. Returns the function that lifts the limit. */
export function limitCpu(pid: number, share: number): () => void {
  const group = join(root, `ringraft-measure-${pid}`);
  const set = (file: string, value: number): void => writeFileSync(join(group, file), String(value));
  mkdirSync(group);
  set('cpu.cfs_period_us', periodMicros);
  set('cpu.cfs_quota_us', Math.round(share * periodMicros));
  set('cgroup.procs', pid);
  return () => {
    if (readFileSync(join(group, 'cgroup.procs'), 'utf8') !== '')
      writeFileSync(join(root, 'cgroup.procs'), String(pid));
    rmdirSync(group);
  };
}
