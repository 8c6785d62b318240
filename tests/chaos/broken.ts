/**
 * Preloaded into kvd (`node --import`). It applies the defect that KV_BROKEN names, and exits if the name is unknown.
 */
import { basename } from 'node:path';
import { leaseMutants } from '../simulation/lease-mutants.js';
import { applyMutant } from '../simulation/mutants.js';
import { brokenBuilds, brokenNames, isBrokenBuild } from './broken-builds.js';

const name = process.env.KV_BROKEN;
if (!isBrokenBuild(name)) {
  process.stderr.write(`KV_BROKEN is ${name ?? 'missing'}; there are ${brokenNames.join(', ')}\n`);
  process.exit(2);
}
if (basename(process.argv[1] ?? '') === 'kvd.js') {
  process.stderr.write('the bundled kvd cannot be broken so: run dist/src/node/main.js\n');
  process.exit(2);
}
const bug = brokenBuilds[name];
if (bug in leaseMutants) leaseMutants[bug as keyof typeof leaseMutants]();
else applyMutant(bug as Parameters<typeof applyMutant>[0]);
process.stderr.write(`broken on purpose: ${name}\n`);
