#!/usr/bin/env node
// `npm run sim:values`: sets up what is missing, then runs the simulation of value files (tests/simulation/value-simulation.ts).
import { bootstrap } from './bootstrap.mjs';

await bootstrap({ natsServer: false });
await import('../dist/tests/simulation/value-main.js');
