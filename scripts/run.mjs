#!/usr/bin/env node
// `node scripts/run.mjs PROGRAM [options]`: sets up what is missing, then runs a program of `tests`. package.json names them.
import { bootstrap, stageFor } from './bootstrap.mjs';

const [program] = process.argv.splice(2, 1);
const targets =
  program === 'harness/runner/main' ? process.argv.slice(2).filter((word) => !word.startsWith('--')) : [program];
await bootstrap({
  stage: stageFor(targets),
  withTests: true,
  natsServer: !/^simulation\/|\/log-damage$/.test(program),
});
await import(`../dist/tests/${program}.js`);
