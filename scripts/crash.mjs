#!/usr/bin/env node
// `npm run crash` and `npm run crash:log`: sets up what is missing, then runs one of the programs in tests/crash. They
// take long and load the machine heavily, so `npm test` omits them.
import { bootstrap } from './bootstrap.mjs';

const programs = { kill: { natsServer: true }, 'log-damage': {} };
const [name] = process.argv.splice(2, 1);
if (!(name in programs)) {
  process.stderr.write(`which one? ${Object.keys(programs).join(', ')}\n`);
  process.exit(2);
}
await bootstrap(programs[name]);
await import(`../dist/tests/crash/${name}.js`);
