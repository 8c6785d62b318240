#!/usr/bin/env node
// `node scripts/run.mjs PROGRAM [options]`: sets up what is missing, then runs a program of `tests`. package.json names them.
import { bootstrap } from './bootstrap.mjs';

const [program] = process.argv.splice(2, 1);
await bootstrap({ withTests: true, natsServer: !/^simulation\/|\/log-damage$/.test(program) });
await import(`../dist/tests/${program}.js`);
