#!/usr/bin/env node
// `npm run chaos -- [options]`: sets up what is missing, then injects faults into a real cluster while clients use it.
import { bootstrap } from './bootstrap.mjs';

await bootstrap({ natsServer: true });
await import('../dist/tests/harness/chaos/main.js');
