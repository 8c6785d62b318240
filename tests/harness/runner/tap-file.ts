/**
 * The module that `#tap` resolves to. Its default export is the tap test of the file that is running: tap's root if the
 * file is run directly, and a subtest in a worker (`tap-worker.ts`).
 */
import root, { type Base, type Test } from 'tap';
import { hangGuardMs } from '../../support/hang-guard.js';

/**
 * tap tracks every promise with async hooks, to attribute an uncaught error to its test. That makes an `await` about 15
 * times as expensive, also in the clients and nodes of this process. Here an uncaught error fails the whole file instead.
 */
function withoutAsyncHooks(test: Base): void {
  test.hookDomain.destroy();
  (test as Test).on('subtestAdd', withoutAsyncHooks);
}

let currentTest: Test = root;

withoutAsyncHooks(root);
root.setTimeout(hangGuardMs);
process.on('uncaughtException', (error) => {
  process.exitCode = 1;
  currentTest.threw(error);
});

export function beginFile(test: Test): void {
  currentTest = test;
  test.setTimeout(hangGuardMs);
}

export type { Test };
export { currentTest as default };
