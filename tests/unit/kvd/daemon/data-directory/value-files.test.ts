/** Goal: a node with more value files than it may have open still starts. Method: a process with a low `ulimit -n`. */
import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from '#ava';
import { valueFileName } from '../../../../../src/storage/value-files/format.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

const moduleAt = (path: string): string => JSON.stringify(new URL(`../../../../${path}.js`, import.meta.url));

const script = `
  import { systemClock as clock } from ${moduleAt('../src/base/index')};
  import { withValueFiles } from ${moduleAt('../src/kvd/daemon/data-directory/value-files')};
  import { nodeDisk } from ${moduleAt('../src/storage/wal/index')};
  import { memoryEngine } from ${moduleAt('support/storage/memory-engine')};
  import { silentLogger as logger } from ${moduleAt('support/silent-logger')};
  const engineAt = await withValueFiles({ clock, logger, disk: nodeDisk('values') }, () => memoryEngine());
  const engine = engineAt(process.argv[1]);
  await engine.open();
  process.stdout.write(String(engine.separatedValues.metrics().files));
  await engine.close();`;

test('value files take only a part of the file descriptors', (t) =>
  inDirectory('values', async (directory) => {
    mkdirSync(join(directory, 'values'));
    for (let file = 1; file <= 1100; file++) writeFileSync(join(directory, 'values', valueFileName(file)), '');
    const node = [process.execPath, '--input-type=module', '-e', script, directory];
    const { stdout } = await promisify(execFile)('sh', ['-c', 'ulimit -n 1024 && exec "$@"', 'sh', ...node]);
    t.is(stdout, '1100');
  }));
