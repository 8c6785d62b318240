/**
 * Goal: a file that an import writes may be the terminal, which then obeys no escape sequence of a row.
 * Method: `script` of util-linux gives kvctl a terminal. A dry run needs no cluster.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { kvctlPath } from '../../support/cluster.js';
import { inDirectory } from '../../support/temporary-directory.js';

const skip = process.platform !== 'linux' && 'it takes `script` of util-linux';

t.test('rows that are put aside are shown on a terminal, and exact in a file', { skip }, (t) =>
  inDirectory('terminal', async (cwd) => {
    const text = 'key,value\na,1,\x1b[31mred\n';
    writeFileSync(join(cwd, 'rows.csv'), text);
    const onTerminal = (aside: string): string => {
      const command = `"$NODE" "$KVCTL" import rows.csv --dry-run --skip-errors ${aside}`;
      const env = { ...process.env, NODE: process.execPath, KVCTL: kvctlPath };
      const { status, stdout, error } = spawnSync('script', ['-qec', command, '/dev/null'], {
        cwd,
        env,
        encoding: 'utf8',
      });
      t.equal(status, 0, error?.message ?? 'the import ends well');
      return stdout;
    };
    const shown = onTerminal('/dev/tty');
    t.match(shown, /a,1,.+\[31mred/);
    t.notOk(shown.includes('\x1b[31mred'));
    onTerminal('aside.csv');
    t.equal(readFileSync(join(cwd, 'aside.csv'), 'utf8'), text);
  }),
);
