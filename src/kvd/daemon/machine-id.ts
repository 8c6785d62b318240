/** The identity of the machine that this process runs on, from which the manager derives the hosts of the nodes. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { hostname } from 'node:os';

const idLength = 12;

/**
 * The kernel's boot id is the same in all containers of a machine, and differs between machines that were made from one
 * image. Neither holds for the host name or /etc/machine-id, so the host name serves only where there is no boot id.
 */
function kernelIdentity(): string {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8');
  } catch {
    return hostname();
  }
}

/** Equal for the processes that run on one machine at the same time. It changes when the machine restarts. */
export const readMachineId = (): string =>
  createHash('sha256').update(kernelIdentity()).digest('hex').slice(0, idLength);
