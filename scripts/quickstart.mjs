#!/usr/bin/env node
// `npm start`: sets up what is missing, then runs the quick start (src/tools/cli/quickstart).
import { bootstrap } from './bootstrap.mjs';

await bootstrap({ natsServer: true, showsProgress: true });
process.stderr.write('Starting the tour ...\n');
await import('../dist/src/tools/cli/quickstart/main.js');
