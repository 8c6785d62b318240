#!/usr/bin/env node
/**
 * The entry point of kvd. SIGHUP must not end the process while its modules are loading, and static imports would be
 * loaded before any code runs. There is nothing to reload yet.
 */
process.on('SIGHUP', () => {});
const { runKvd } = await import('./kvd.js');
runKvd();

export {};
