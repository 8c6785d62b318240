#!/usr/bin/env node
// `npm run test:explore`: sets up what is missing, then searches with fresh seeds (tests/runner/explore).
import { bootstrap } from './bootstrap.mjs';

await bootstrap({ natsServer: true });
await import('../dist/tests/runner/explore/main.js');
