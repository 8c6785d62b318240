#!/usr/bin/env node
/** The executable `kvctl`. It runs the bundle of `main.ts`, which `scripts/build/bundle.mjs` writes to `dist/bin/parts`. */
import { loadProgram } from './code-cache.js';

const argv = process.argv.slice(2);
// This guess only names the cache file, and any cache file works for any command.
const commandName = argv.find((word, index) => !word.startsWith('-') && !/^-[^=]*$/.test(argv[index - 1] ?? '')) ?? '';
const command = /^[a-z-]{1,20}$/.test(commandName) ? commandName : 'other';
const program = loadProgram<typeof import('./main.js')>(new URL('./parts/kvctl.cjs', import.meta.url), command);
await program.exports.main();
// A command that fails early has run too few of its functions.
if (process.exitCode === 0) program.saveCache();
