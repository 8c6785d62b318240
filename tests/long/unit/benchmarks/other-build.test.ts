/** Goal: `--before` accepts only a kvd. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { inspectOtherBuild } from '../../../harness/benchmarks/ringraft/other-build.js';
import { inDirectory } from '../../../support/temporary-directory.js';

test('--before is refused unless it names a program that prints a version', (t) =>
  inDirectory('other-build', async (directory) => {
    const kvd = join(directory, 'kvd.js');
    t.throws(() => inspectOtherBuild(kvd), { code: 'BAD_REQUEST', message: `--before: there is no ${kvd}` });
    writeFileSync(kvd, "console.error('not built'); process.exit(3);");
    t.throws(() => inspectOtherBuild(kvd), { code: 'BAD_REQUEST', message: /no version \(exit code 3\)\nnot built$/ });
    writeFileSync(kvd, "console.log('0.6.0');");
    t.deepEqual(inspectOtherBuild(kvd), { kvd, version: '0.6.0' });
  }));
