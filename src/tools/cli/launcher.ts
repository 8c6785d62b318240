#!/usr/bin/env node
/** The executable `kvctl`. It runs the bundle of `main.ts`, which `scripts/bundle.mjs` writes to `dist/bin/parts`. */
import { loadProgram } from './code-cache.js';
import { commandIndexOf } from './frame/command-index.js';

const argv = process.argv.slice(2);
const commandName = argv[commandIndexOf(argv)] ?? '';
const command = /^[a-z-]{1,20}$/.test(commandName) ? commandName : 'other';
const program = loadProgram<typeof import('./main.js')>(new URL('./parts/kvctl.cjs', import.meta.url), command);
await program.exports.main();
// A command that fails early has run too few of its functions.
if (process.exitCode === 0) program.saveCache();
