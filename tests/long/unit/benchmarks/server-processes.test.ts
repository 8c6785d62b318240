/** Goal: the compared servers run as shipped. Method: a program that prints the settings in its environment. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { realSystem, waitUntilStopped } from '../../../../src/tools/local-cluster/index.js';
import { ServerProcesses } from '../../../harness/benchmarks/index.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const given = { GOMAXPROCS: '1', GOMEMLIMIT: '64MiB', ETCD_SNAPSHOT_COUNT: '5', COMPARE_TEST: 'kept' };
const script = `const names = Object.keys(process.env).filter((name) => /^(GO|ETCD_|MALLOC_|GLIBC_|COMPARE_)/.test(name));
console.log(names.join(' '))`;

test.serial('a compared server inherits no tuning settings from the environment', (t) =>
  inDirectory('compared', async (directory) => {
    const before = Object.keys(given).map((name) => [name, process.env[name]] as const);
    Object.assign(process.env, given);
    try {
      const servers = new ServerProcesses(directory);
      servers.start('stand-in', process.execPath, ['-e', script]);
      t.true(await waitUntilStopped(realSystem, servers.all, 20_000));
    } finally {
      for (const [name, value] of before) {
        if (value === undefined) delete process.env[name];
        else process.env[name] = value;
      }
    }
    t.is(readFileSync(join(directory, 'stand-in.log'), 'utf8').trim(), 'COMPARE_TEST');
  }),
);
