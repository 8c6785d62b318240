/**
 * `npm start`: runs the tour in this checkout, with the cities data set. The cluster keeps running until Ctrl-C, unless
 * `--exit` is given. Exit codes: 0 if all checks passed, 1 if one failed, 130 if interrupted.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot, systemClock } from '../../../base/index.js';
import { type ConnectRequest, connect, readChanges } from '../../../client/connection/index.js';
import { isRunning, type LocalState, readState, serverUrlsOf, stopLocalCluster } from '../../local-cluster/index.js';
import { openConsole } from '../diagnostics/web-console.js';
import { ActivityReporter } from './activity-reporter.js';
import { loadCities } from './cities.js';
import { removePartitionCluster } from './partition.js';
import { runTour, type TourOptions } from './tour.js';

const root = packageRoot();
const stateDirectory = join(root, '.ringraft');

const suggestedCommands = [
  "npx kvctl get -b cities 'FR/11/Paris'",
  'npx kvctl scan -b cities --prefix IS/ --limit 10',
  'npx kvctl put greeting hello && npx kvctl get greeting',
  'npx kvctl status --shards',
  'npx kvctl bench --op get',
];

const consoleTimeoutMs = 5000;

const requestFor = (state: LocalState, timeoutMs: number): ConnectRequest => ({
  config: undefined,
  servers: serverUrlsOf(state),
  cluster: state.cluster,
  timeoutMs,
});

const openTourConsole: NonNullable<TourOptions['openConsole']> = (client, state) =>
  openConsole(
    {
      client,
      clock: systemClock,
      timeoutMs: consoleTimeoutMs,
      changes: (watchTarget, signal) =>
        readChanges(requestFor(state, consoleTimeoutMs), watchTarget, undefined, { signal, onFailing: () => {} }),
    },
    0,
  );

async function stopPreviousCluster(): Promise<void> {
  await removePartitionCluster(stateDirectory);
  const previousState = readState(stateDirectory);
  if (previousState === undefined || ![...previousState.brokers, ...previousState.nodes].some(isRunning)) return;
  process.stdout.write('Stopping the cluster of an earlier run ...\n');
  const activityReporter = new ActivityReporter(systemClock, (line) => process.stderr.write(line));
  activityReporter.setActivity('stopping it');
  await stopLocalCluster(stateDirectory).finally(() => activityReporter.stop());
}

async function main(): Promise<number> {
  const interrupt = new AbortController();
  process.on('SIGINT', () => interrupt.abort());
  process.on('SIGTERM', () => interrupt.abort());
  const { stdout: out, stderr: err, stdin, env } = process;
  await stopPreviousCluster();
  return runTour({
    io: { out, err, in: stdin, env, signal: interrupt.signal },
    connect: (state, timeoutMs, node) => connect({ ...requestFor(state, timeoutMs), node }),
    openConsole: openTourConsole,
    configPath: join(root, 'cluster.config.json'),
    stateDirectory,
    loadData: loadCities,
    afterTour: process.argv.includes('--exit') ? 'end' : 'wait',
    suggestedCommands,
    includesPartition: true,
  });
}

// Makes `npx kvctl` work in this checkout. npm links the binaries of dependencies, but not the package's own.
function linkBinary(): void {
  const path = join(root, 'node_modules', '.bin', 'kvctl');
  const script = `#!/bin/sh\nexec "${process.execPath}" "${join(root, 'dist', 'bin', 'kvctl.js')}" "$@"\n`;
  if (existsSync(path) && readFileSync(path, 'utf8') === script) return;
  writeFileSync(path, script, { mode: 0o755 });
}

linkBinary();
process.exitCode = await main();
