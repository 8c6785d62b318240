/**
 * The one file that the runner gives to ava: a suite of the test files that its arguments name. Each title begins with
 * its file, and each file ends with a report of its time, so that the runner can tell the files apart.
 */
import test from 'ava';
import { endTitle, titleSeparator } from './outcome.js';
import { declare, loadDeclarations } from './suite.js';
import { chargeUsage } from './usage.js';

const files = [];
for (const path of process.argv.slice(2)) {
  files.push({ path, fileDeclarations: await loadDeclarations(path), usage: chargeUsage() });
}

for (const { path, fileDeclarations, usage } of files) {
  for (const declaration of fileDeclarations) {
    declare(declaration, `${path}${titleSeparator}${declaration.title}`);
    if (declaration.kind === 'before') test.serial.before(() => void chargeUsage(usage));
  }
  // Only a test's log reaches the runner in order with the results. The runner does not count this one.
  test.serial(`${path}${titleSeparator}${endTitle}`, (t) => {
    t.log(`${endTitle} ${JSON.stringify({ path, ...chargeUsage(usage) })}`);
    t.pass();
  });
}
