// Node imports this file first in each test process of `npx tap`. tap's `before` script cannot do the build instead,
// because that script's process imports this file too.
import { registerHooks } from 'node:module';
import { isMainThread } from 'node:worker_threads';
import processOnSpawn from 'process-on-spawn';
import { bootstrap } from '../bootstrap.mjs';

const sources = new URL('../../tests/', import.meta.url).href;
const compiled = new URL('../../dist/tests/', import.meta.url).href;

/** A source file of `tests` resolves to its compiled file, whose source map leads failures back to the source. */
function resolve(specifier, context, nextResolve) {
  const isSource = specifier.startsWith(sources) && specifier.endsWith('.ts');
  return nextResolve(isSource ? `${compiled}${specifier.slice(sources.length, -2)}js` : specifier, context);
}

// A worker thread of a test imports this file too.
if (isMainThread) {
  // tap would add its loaders and `--no-warnings` to every program that a test starts, and it has no option against that.
  processOnSpawn.removeAllListeners();
  process.execArgv = process.execArgv.filter((flag) => !flag.startsWith('--import='));
  process.env.NODE_OPTIONS =
    process.env.NODE_OPTIONS?.replace(/"--import=[^"]*@tapjs[^"]*"|"?--no-warnings"?/g, '') ?? '';

  await bootstrap({ natsServer: true, withTests: true });

  const { replaceEnvironment, testEnvironment } = await import('../../dist/tests/harness/runner/environment.js');
  const environment = testEnvironment(process.env);
  // tap's plug-ins change the environment once, as tap loads. Those changes are undone too.
  await import('tap');
  replaceEnvironment(environment);

  registerHooks({ resolve });
}
