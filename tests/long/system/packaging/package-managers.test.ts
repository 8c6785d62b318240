/**
 * Goal: pnpm and both lines of Yarn install the package with exit code 0, and then kvctl, both engines, the client and test clusters
 * work. Method: the newest release of each, from the registry, with its default settings and an empty cache.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../../../src/base/index.js';
import { npm, readJson, runCommand } from '../../../support/deployment/installed.js';
import { inDirectory } from '../../../support/temporary-directory.js';

/** `node` is how a project of that manager runs a program. */
const managers = [
  { source: 'pnpm', command: 'pnpm', node: ['exec', 'node'] },
  { source: 'yarn', command: 'yarn', node: ['--silent', 'node'] },
  { source: '@yarnpkg/cli-dist', command: 'yarn', node: ['node'] },
] as const;

const program = `import { connect } from 'ringraft';
import { startTestCluster } from 'ringraft/testing';

const store = await connect({ servers: process.argv[2], timeout: '60s' });
console.log(String((await store.bucket('default').get('greeting')).value));
await store.close();
const cluster = await startTestCluster({ nodes: 1, shards: 1, secure: true });
console.log((await (await cluster.connect({ timeout: '60s' })).admin.nodeStatus('n1')).nodeId);
await cluster.stop();
`;

const config = { cluster: 'main', nodes: [{ id: 'n1' }], replication: 1, shards: 1, engine: { type: 'classic-level' } };

t.test('package managers', (t) =>
  inDirectory('package-managers', async (directory) => {
    await npm(packageRoot(), 'run', 'pack', '--', directory);
    const { version } = readJson<{ version: string }>(join(packageRoot(), 'package.json'));
    for (const [at, { source, command, node }] of managers.entries()) {
      await t.test(source, async (t) => {
        const [home, project] = [join(directory, `home-${at}`), join(directory, `project-${at}`)];
        await npm(directory, 'install', '--prefix', home, '--ignore-scripts', source);
        mkdirSync(project);
        writeFileSync(join(project, 'package.json'), '{ "name": "project", "private": true }');
        writeFileSync(join(project, 'cluster.config.json'), JSON.stringify(config));
        writeFileSync(join(project, 'program.mjs'), program);
        const run = async (...args: string[]): Promise<string> => {
          const manager = join(home, 'node_modules', '.bin', command);
          const { code, stdout, stderr } = await runCommand(project, 'env', `HOME=${home}`, manager, ...args);
          t.equal(code, 0, `${command} ${args.join(' ')}`, { stdout, stderr });
          return stdout;
        };
        await run('add', `ringraft@file:${join(directory, `ringraft-${version}.tgz`)}`);
        try {
          const server = /^nats:\S+/m.exec(await run('kvctl', 'up'))?.[0] ?? '';
          await run('kvctl', 'put', 'greeting', 'hello');
          t.match(await run(...node, 'program.mjs', server), /^hello\nn1$/m);
        } finally {
          await run('kvctl', 'down');
        }
      });
    }
  }),
);
