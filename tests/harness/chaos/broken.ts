/**
 * Preloaded into kvd (`node --import`). It applies the defect that KV_BROKEN names, and exits if the name is unknown.
 */
import { basename } from 'node:path';
import { leaseMutants } from '../../simulation/mutants/lease-mutants.js';
import { applyMutant } from '../../simulation/mutants/mutants.js';
import { brokenBuildNames, brokenBuilds, isBrokenBuild } from './broken-builds.js';

const buildName = process.env.KV_BROKEN;
if (!isBrokenBuild(buildName)) {
  process.stderr.write(`KV_BROKEN is ${buildName ?? 'missing'}; there are ${brokenBuildNames.join(', ')}\n`);
  process.exit(2);
}
if (basename(process.argv[1] ?? '') === 'kvd.js') {
  process.stderr.write('the bundled kvd cannot be broken so: run dist/src/kvd/main.js\n');
  process.exit(2);
}
const mutantName = brokenBuilds[buildName];
if (mutantName in leaseMutants) leaseMutants[mutantName as keyof typeof leaseMutants]();
else applyMutant(mutantName as Parameters<typeof applyMutant>[0]);
process.stderr.write(`broken on purpose: ${buildName}\n`);
