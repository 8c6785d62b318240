/**
 * Goal: `npm install` of a git address gives a working store. Method: the commit that is checked out here is installed from this
 * repository, which builds it with its development dependencies: that takes minutes.
 */
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../../../src/base/index.js';
import {
  checkContents,
  checkLibrary,
  checkPrograms,
  checkTour,
  install,
  runCommand,
} from '../../../support/deployment/installed.js';
import { inDirectory } from '../../../support/temporary-directory.js';

t.test('the store installed from a git address bootstraps a cluster', (t) =>
  inDirectory('install-git', async (directory) => {
    const { stdout } = await runCommand(packageRoot(), 'git', 'rev-parse', 'HEAD');
    await install(directory, `git+file://${packageRoot()}#${stdout.trim()}`);
    checkContents(t, directory);
    await checkTour(t, directory);
    await checkPrograms(t, directory, (server) => checkLibrary(t, directory, 'ringraft', server));
  }),
);

t.test('a global install from a git address, which npm cannot build, fails and says what to do', (t) =>
  inDirectory('install-git-global', async (directory) => {
    const args = ['install', '--global', '--prefix', join(directory, 'global'), `git+file://${packageRoot()}`];
    t.match(await runCommand(directory, 'npm', ...args), { code: 1, stderr: /Cannot build kvctl.*npm run pack/s });
  }),
);
