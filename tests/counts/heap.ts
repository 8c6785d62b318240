/**
 * Measures allocation as the growth of the young generation while no garbage is collected. Without pretenuring, a
 * program's objects all begin there. The other spaces grow by what the compiler allocates, which differs between
 * processes by several percent of a small workload.
 */
import { GCProfiler, getHeapSpaceStatistics } from 'node:v8';

const youngSpaces = new Set(['new_space', 'new_large_object_space']);

const youngBytes = (): number =>
  getHeapSpaceStatistics()
    .filter((space) => youngSpaces.has(space.space_name))
    .reduce((bytes, space) => bytes + space.space_used_size, 0);

/**
 * Returns the bytes allocated on the heap. Rejects if a garbage collection ran meanwhile, which would invalidate the
 * result.
 */
export async function allocatedDuring(work: () => Promise<void>): Promise<number> {
  const { gc } = globalThis;
  if (gc === undefined) throw new Error('start node with --expose-gc');
  gc();
  const profiler = new GCProfiler();
  profiler.start();
  const before = youngBytes();
  await work();
  const after = youngBytes();
  const { statistics } = profiler.stop();
  if (statistics.length > 0) {
    const types = statistics.map(({ gcType }) => gcType).join(', ');
    throw new Error(`memory was collected while it was measured: ${types}`);
  }
  if (after <= before) throw new Error('the young generation did not grow: its spaces may have other names');
  return after - before;
}
