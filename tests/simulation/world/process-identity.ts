/** Makes the host name and the process id the same in every run. A lock names its holder by them, so they end up in the log. */
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import type { Undo } from '../../support/patching.js';

function setIdentity(hostname: typeof os.hostname, pid: number): void {
  Object.assign(os, { hostname });
  Object.defineProperty(process, 'pid', { value: pid });
  syncBuiltinESMExports();
}

export function useFixedProcessIdentity(): Undo {
  const [{ hostname }, { pid }] = [os, process];
  setIdentity(() => 'h1', 10_000);
  return () => setIdentity(hostname, pid);
}
