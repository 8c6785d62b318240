/** Limits the CPU time of a process, as a container runtime does. It needs root, and the `cpu` controller of cgroups v1 or v2. */
import { accessSync, constants, existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { usageError } from '../../benchmarks/shared/options.js';

/** The default period of 100 ms would pause a node for longer than a heartbeat interval. */
const minPeriodMicros = 10_000;
/** The kernel accepts no less. */
const minQuotaMicros = 1000;

export type CpuController = { readonly version: 1 | 2; readonly root: string };

function isWritable(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Undefined if this user cannot create groups that have a quota. */
export function findCpuController(mountPoint = '/sys/fs/cgroup'): CpuController | undefined {
  if (isWritable(join(mountPoint, 'cpu', 'cpu.cfs_quota_us'))) return { version: 1, root: join(mountPoint, 'cpu') };
  const controlPath = join(mountPoint, 'cgroup.subtree_control');
  const isEnabled = isWritable(controlPath) && readFileSync(controlPath, 'utf8').split(/\s/).includes('cpu');
  return isEnabled ? { version: 2, root: mountPoint } : undefined;
}

export function requireCpuController(): CpuController {
  const controller = findCpuController();
  if (controller !== undefined) return controller;
  throw usageError(
    'a CPU quota requires root and the cpu controller of cgroups; with v2, /sys/fs/cgroup/cgroup.subtree_control must list it',
  );
}

export class CpuQuota {
  private readonly group: string;

  constructor(
    private readonly controller: CpuController,
    pid: number,
    removalSignal?: AbortSignal,
  ) {
    this.group = join(controller.root, `ringraft-measure-${pid}`);
    mkdirSync(this.group);
    removalSignal?.addEventListener('abort', () => this.remove());
    this.write('cgroup.procs', pid);
  }

  /** Gives all threads of the process together that share of a core. Undefined lifts the limit. */
  set(share: number | undefined): void {
    const periodMicros = Math.max(minPeriodMicros, Math.round(minQuotaMicros / (share ?? 1)));
    const quotaMicros = share && Math.max(minQuotaMicros, Math.round(share * periodMicros));
    if (this.controller.version === 2) this.write('cpu.max', `${quotaMicros ?? 'max'} ${periodMicros}`);
    else {
      this.write('cpu.cfs_period_us', periodMicros);
      this.write('cpu.cfs_quota_us', quotaMicros ?? -1);
    }
  }

  /** Idempotent. */
  remove(): void {
    if (!existsSync(this.group)) return;
    const { version, root } = this.controller;
    // In a container, the root group of version 2 may not hold processes.
    const ownGroup = version === 1 ? '' : (/^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1] ?? '');
    for (const pid of readFileSync(join(this.group, 'cgroup.procs'), 'utf8').split('\n')) {
      try {
        if (pid !== '') writeFileSync(join(root, ownGroup, 'cgroup.procs'), pid);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
      }
    }
    rmdirSync(this.group);
  }

  private write(file: string, value: number | string): void {
    writeFileSync(join(this.group, file), String(value));
  }
}
