/** Goal: the processes of a local cluster start with memory and thread settings, which the environment can override. */
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { realSystem, waitUntilStopped } from '../../../../src/tools/local-cluster/index.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const names = [
  'GOMAXPROCS',
  'MALLOC_ARENA_MAX',
  'MALLOC_MMAP_THRESHOLD_',
  'GLIBC_TUNABLES',
  'RINGRAFT_AVAILABLE_MEMORY',
];
const script = `console.log(${JSON.stringify(names)}.map((name) => process.env[name]).join(' '))`;

test.serial('started processes get memory and thread settings, and those of the environment take precedence', (t) =>
  inDirectory('processes', async (directory) => {
    const log = join(directory, 'log');
    const run = async (): Promise<void> => {
      const started = realSystem.processes.start(process.execPath, ['-e', script], log);
      t.true(await waitUntilStopped(realSystem, [started], 20_000));
    };
    await run();
    const before = process.env.GOMAXPROCS;
    process.env.GOMAXPROCS = '7';
    try {
      await run();
    } finally {
      if (before === undefined) delete process.env.GOMAXPROCS;
      else process.env.GOMAXPROCS = before;
    }
    const usual = before ?? String(Math.max(1, Math.floor(availableParallelism() / 4)));
    const memory = '2 262144 glibc.malloc.hugetlb=1 512MiB';
    t.deepEqual(readFileSync(log, 'utf8').trim().split('\n'), [`${usual} ${memory}`, `7 ${memory}`]);
  }),
);
