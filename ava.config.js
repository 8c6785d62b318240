// ava runs in three ways. `npx ava FILE` runs each named file from its source, in a process of its own. `npx ava` runs
// the unit tests in suites, whose files share a process. The runner of `npm test` starts ava once for each of its suites.
import { mkdirSync, writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { bootstrap, stageFor } from './scripts/bootstrap.mjs';

// ava does not tell its configuration which files the command line names.
const valued = (short) => ({ type: 'string', short });
const options = { match: valued('m'), concurrency: valued('c'), timeout: valued('T') };
const namedFiles = parseArgs({ options, strict: false }).positionals;

const isStartedByRunner = process.env.TEST_SUITE !== undefined;
if (!isStartedByRunner) {
  await bootstrap({
    stage: stageFor(namedFiles.length > 0 ? namedFiles : ['unit']),
    natsServer: true,
    withTests: true,
  });
  const { replaceEnvironment, testEnvironment } = await import('./dist/tests/harness/runner/environment.js');
  replaceEnvironment(testEnvironment(process.env));
}
const { nodeFlags } = await import('./dist/tests/harness/runner/node-flags.js');

/** ava starts a process for each file, so each suite gets a file that loads its tests. */
async function writeUnitSuites() {
  const { suitesOf, testFilesOf } = await import('./dist/tests/harness/runner/jobs.js');
  const directory = new URL('.build/suites/', import.meta.url);
  mkdirSync(directory, { recursive: true });
  return suitesOf(testFilesOf('unit')).map(({ name, files }) => {
    const fileName = `${name.replace('/', '-')}.js`;
    const text = `import { declareSuite } from '../../dist/tests/harness/runner/suite.js';
await declareSuite(${JSON.stringify(files)});
`;
    writeFileSync(new URL(fileName, directory), text);
    return `.build/suites/${fileName}`;
  });
}

const inSuites = (files) => ({ files, nodeArguments: [...nodeFlags, '--conditions=suite'] });

async function selection() {
  if (isStartedByRunner) return inSuites(['dist/tests/harness/runner/ava-suite.js']);
  if (namedFiles.length === 0) return inSuites(await writeUnitSuites());
  return {
    files: ['tests/**/*.test.ts', 'tests/harness/runner/samples/*.ts'],
    nodeArguments: [...nodeFlags, '--conditions=ava'],
    typescript: { rewritePaths: { 'tests/': 'dist/tests/' }, compile: false },
  };
}

export default {
  ...(await selection()),
  // Ends a test that hangs, as tests/support/hang-guard.ts does for tap.
  timeout: '30m',
  // Native addons do not load in several threads of one process.
  workerThreads: false,
};
