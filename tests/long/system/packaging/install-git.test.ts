/**
 * Goal: `npm install` of a git address gives a working store. Method: the commit that is checked out here is installed from this
 * repository, which builds it with its development dependencies: that takes minutes.
 */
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
