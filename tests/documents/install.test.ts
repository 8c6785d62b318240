/**
 * Goal: what `npm run pack` writes works in any directory, with nothing of this checkout. Method: both packages are installed into empty
 * directories, and used as their users do. (An install from a git address: install-git.test.ts.)
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../src/base/index.js';
import {
  bytesIn,
  checkBundles,
  checkContents,
  checkLibrary,
  checkPrograms,
  checkTour,
  filesIn,
  install,
  npm,
  readJson,
} from '../support/deployment/installed.js';
import { checkPublishing, checkStores } from '../support/deployment/installed-stores.js';
import { inDirectory } from '../support/temporary-directory.js';

const maxClientBytes = 6_000_000;
/** RocksDB for four platforms is most of it. */
const maxPackageBytes = 35_500_000;

type Described = { readonly version: string; readonly scripts?: Readonly<Record<string, string>> };

const { version } = readJson<Described>(join(packageRoot(), 'package.json'));

/** The packages below a directory that run something when they are installed. */
const withInstallScripts = (directory: string): readonly string[] =>
  filesIn(directory)
    .filter((path) => path.endsWith('package.json'))
    .filter((path) => {
      const { scripts = {} } = readJson<Described>(join(directory, path));
      return ['preinstall', 'install', 'postinstall'].some((name) => name in scripts);
    });

t.test('the packed store bootstraps a cluster, and the packed client uses it', (t) =>
  inDirectory('install', async (directory) => {
    const packages = join(directory, 'packages');
    await npm(packageRoot(), 'run', 'pack', '--', packages);
    for (const name of ['ringraft', 'ringraft-client'])
      await checkPublishing(t, directory, join(packages, `${name}-${version}.tgz`));
    await inDirectory('installed', async (whole) => {
      await install(whole, join(packages, `ringraft-${version}.tgz`));
      checkContents(t, whole);
      const installed = join(whole, 'node_modules', 'ringraft');
      t.ok(bytesIn(installed) < maxPackageBytes, 'the package is small');
      t.same(withInstallScripts(join(whole, 'node_modules')), [], 'nothing runs when it is installed');
      await checkTour(t, whole);
      await checkPrograms(t, whole, async (server) => {
        await checkLibrary(t, whole, 'ringraft', server);
        await checkStores(t, whole, 'ringraft', server);
        await inDirectory('installed-client', async (client) => {
          await install(client, join(packages, `ringraft-client-${version}.tgz`));
          const modules = join(client, 'node_modules');
          t.ok(bytesIn(modules) < maxClientBytes, `the client and all it needs take ${bytesIn(modules)} bytes`);
          t.same(withInstallScripts(modules), [], 'nothing runs when the client is installed');
          t.notOk(existsSync(join(modules, 'express-session')), 'npm leaves out the optional peer dependency');
          const sbom = readJson<object>(join(modules, 'ringraft-client', 'sbom.cdx.json'));
          t.match(sbom, { metadata: { component: { name: 'ringraft-client' } } }, 'it lists its bundled libraries');
          await checkLibrary(t, client, 'ringraft-client', server);
          await checkBundles(t, client, 'ringraft-client', server);
          await checkStores(t, client, 'ringraft-client', server);
        });
      });
    });
  }),
);
