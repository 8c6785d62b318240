#!/usr/bin/env node
/**
 * The entry point of kvd. SIGHUP must not end the process while its modules are loading, and static imports would be
 * loaded before any code runs. There is nothing to reload yet.
 */
import { closeSync } from 'node:fs';
import { isatty } from 'node:tty';

process.on('SIGHUP', () => {});

// The storage engines create their files with the process's umask.
process.umask(0o077);

// At exit Node.js restores the terminal's settings, and aborts if the terminal is gone. It skips closed descriptors.
const terminalDescriptors = [0, 1, 2].filter(isatty);
process.on('exit', () => {
  for (const descriptor of terminalDescriptors) if (!isatty(descriptor)) closeSync(descriptor);
});

// This comes first, because an unsupported version of Node.js cannot even link the other modules.
const versionProblem = (await import('../base/index.js')).nodeVersionProblem();
if (versionProblem !== undefined) {
  process.stderr.write(`kvd: CONFIG: ${versionProblem}\n`);
  process.exit(2);
}

const { runKvd } = await import('./kvd.js');
runKvd();
