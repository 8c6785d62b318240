/**
 * Tells whether the machine has a core to spare at this instant. The fourth field of Linux's `/proc/loadavg` counts the
 * threads that are running or waiting for a core, the reader among them (proc_loadavg(5)).
 */
import { readFileSync } from 'node:fs';
import { cpus } from 'node:os';
import type { SpareCoreProbe } from '../../base/index.js';

const readLoadAverage = (): string => readFileSync('/proc/loadavg', 'utf8');

/** Returns 0 if the number is unknown. */
function runnableThreads(read: () => string): number {
  try {
    return Number(/ (\d+)\//.exec(read())?.[1] ?? 0);
  } catch {
    return 0;
  }
}

/** Undefined where the system does not tell. The count covers the whole machine even in a container, so `cores` does too. */
export function spareCoreProbe(cores = cpus().length, read = readLoadAverage): SpareCoreProbe | undefined {
  if (cores === 0 || runnableThreads(read) === 0) return undefined;
  // A single core is spare while nothing else wants it.
  return () => runnableThreads(read) <= Math.max(1, cores - 1);
}
