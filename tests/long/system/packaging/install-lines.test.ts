/**
 * Goal: the README's install commands give a working kvctl with every current line of npm, and its tarball does with pnpm and Yarn.
 * Method: each comes from the registry, and runs with its default settings in a home directory that has a fresh clone of the commit
 * that is checked out here. (More of pnpm and Yarn: package-managers.test.ts.)
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import t, { type Test } from '#tap';
import { packageRoot } from '../../../../src/base/index.js';
import { npm, readJson, runCommand } from '../../../support/deployment/installed.js';
import { isFullRun } from '../../../support/sampled.js';
import { inDirectory } from '../../../support/temporary-directory.js';

/** The commands of the page's first shell block that packs, without their comments and without those that run kvctl. */
function installCommandsOf(page: string): readonly string[] {
  const blocks = readFileSync(join(packageRoot(), page), 'utf8').match(/^```sh\n.*?^```/gms) ?? [];
  const lines = blocks.find((block) => block.includes('npm run pack'))?.split('\n') ?? [];
  return lines.map((line) => line.replace(/\s+#.*/, '')).filter((command) => /\bnpm (run|install) /.test(command));
}

const commands = installCommandsOf('README.md');
const tarball = '~/ringraft/dist/packages/ringraft-0*.tgz';
const npmLine = (line: number) => ({ tool: 'npm', line, commands, kvctl: 'npx --no -- kvctl' });
/** The first one builds the tarball. */
const managers = [
  ...(isFullRun ? [12, 11, 10] : [12]).map(npmLine),
  { tool: 'pnpm', line: 10, commands: [`pnpm add ${tarball}`], kvctl: 'pnpm exec kvctl' },
  { tool: 'yarn', line: 1, commands: [`yarn add ${tarball}`], kvctl: 'yarn --silent kvctl' },
];
const { version } = readJson<{ version: string }>(join(packageRoot(), 'package.json'));

t.test('the tutorial installs as the README does', async (t) => {
  t.match(commands.at(-1), `npm install ${tarball}`);
  // The tutorial may add packages of its own.
  t.match(installCommandsOf('docs/tutorial.md'), commands);
});

async function checkManager(t: Test, home: string, { tool, line, commands, kvctl }: (typeof managers)[number]) {
  const [tools, project] = [join(home, `${tool}-${line}`), join(home, `project-${tool}-${line}`)];
  await npm(home, 'install', '--prefer-offline', '--ignore-scripts', '--prefix', tools, `${tool}@${line}`);
  const binaries = join(tools, 'node_modules', '.bin');
  mkdirSync(project);
  writeFileSync(join(project, 'package.json'), '{ "name": "project", "private": true }');
  const run = async (command: string): Promise<string> => {
    const path = `PATH=${[binaries, process.env.PATH].join(delimiter)}`;
    // HOME stays as it is, because npm finds its registry and its cache there.
    const script = command.replaceAll(/~\/|\$HOME\//g, `${home}/`);
    const startMs = performance.now();
    const { code, stdout, stderr } = await runCommand(project, 'env', path, 'sh', '-ec', script);
    t.equal(code, 0, `${command} (${((performance.now() - startMs) / 1000).toFixed(1)} s)`, { stdout, stderr });
    return stdout;
  };
  t.match(await run(`${tool} --version`), new RegExp(`^${line}\\.`));
  for (const command of commands) await run(command);
  t.equal(await run(`${kvctl} --version`), `${version}\n`);
  t.equal(await run(`node -p 'typeof require("ringraft").connect'`), 'function\n');
  try {
    await run(`${kvctl} up --port 0 --nodes 1 --shards 1`);
    t.equal(await run(`${kvctl} put greeting hello >&2 && ${kvctl} get greeting`), 'hello');
  } finally {
    await run(`${kvctl} down`);
  }
}

t.test('package managers', (t) =>
  inDirectory('install-lines', async (home) => {
    t.match(await runCommand(home, 'git', 'clone', '-q', packageRoot(), 'ringraft'), { code: 0 });
    for (const manager of managers)
      await t.test(`${manager.tool} ${manager.line} installs a working kvctl`, (t) => checkManager(t, home, manager));
  }),
);
