/**
 * The one file that ava runs for a suite: it loads the test files that its arguments name, and declares their tests as its own.
 *
 * ava starts a process for each file. Loading the product there, and compiling its hot code again, takes several times as long as most
 * files' tests. So the files of a suite share a process. Their tests run one at a time, and must undo what they change in it.
 *
 * Test files import `#ava`, which `imports` in package.json resolves to `declarations.ts` in a suite and to ava otherwise.
 */
import { pathToFileURL } from 'node:url';
import test, { type Implementation } from 'ava';
import { declarations } from './declarations.js';
import { endTitle, titleSeparator } from './outcome.js';
import { chargeUsage } from './usage.js';

const files = [];
for (const path of process.argv.slice(2)) {
  await import(pathToFileURL(path).href);
  files.push({ path, fileDeclarations: declarations.splice(0), usage: chargeUsage() });
}

// ava requires all tests to be declared in one turn of the event loop.
for (const { path, fileDeclarations, usage } of files) {
  if (!fileDeclarations.some(({ kind }) => kind === 'test' || kind === 'skip'))
    throw new Error(`${path} declares no test`);
  for (const { kind, title, implementation } of fileDeclarations) {
    const declareByKind = {
      test: test.serial,
      skip: test.serial.skip,
      before: test.serial.before,
      after: test.after.always,
    };
    declareByKind[kind](`${path}${titleSeparator}${title}`, implementation as Implementation<[]>);
    if (kind === 'before') test.serial.before(() => void chargeUsage(usage));
  }
  // Only a test's log reaches the runner in order with the results. The runner does not count this one.
  test.serial(`${path}${titleSeparator}${endTitle}`, (t) => {
    t.log(`${endTitle} ${JSON.stringify({ path, ...chargeUsage(usage) })}`);
    t.pass();
  });
}
