#!/usr/bin/env node
// `npm run bench:compare -- [options]`: sets up what is missing, then benchmarks Ringraft against etcd and JetStream.
import { bootstrap } from './bootstrap.mjs';

await bootstrap({ natsServer: true });
await import('../dist/tests/harness/benchmarks/main.js');
