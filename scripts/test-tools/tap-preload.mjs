// Node imports this file first in each test process of `npx tap`. tap's `before` script cannot do the build instead,
// because on Node 20 tap always starts it with ts-node.
import { register } from 'node:module';
import { isMainThread } from 'node:worker_threads';
import processOnSpawn from 'process-on-spawn';
import { bootstrap } from '../bootstrap.mjs';

// A worker thread of a test imports this file too.
if (isMainThread) {
  // tap would add its loaders to every program that a test starts, and it has no option against that.
  processOnSpawn.removeAllListeners();
  process.execArgv = process.execArgv.filter((flag) => !flag.startsWith('--import='));
  process.env.NODE_OPTIONS = process.env.NODE_OPTIONS?.replace(/"--import=[^"]*@tapjs[^"]*"/g, '') ?? '';

  await bootstrap({ natsServer: true, withTests: true });

  const { replaceEnvironment, testEnvironment } = await import('../../dist/tests/harness/runner/environment.js');
  const environment = testEnvironment(process.env);
  // tap's plug-ins change the environment once, as tap loads. Those changes are undone too.
  await import('tap');
  replaceEnvironment(environment);

  register('./tap-hooks.mjs', import.meta.url);
}
