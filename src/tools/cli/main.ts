/** The composition root of kvctl. Passes the NATS adapter and the process's streams to `run`. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { nodeVersionProblem, packageRoot } from '../../base/index.js';
import {
  checkPublicSubjects,
  connect,
  connectForChanges,
  findClusterNames,
  findRunningFounders,
  findServingClusterIds,
  openJetStream,
  readChanges,
} from '../../client/connection/index.js';
import { exitCodes } from '../terminal/index.js';
import { Interrupts } from './frame/interrupts.js';
import { run } from './run.js';

const { version } = JSON.parse(readFileSync(join(packageRoot(), 'package.json'), 'utf8')) as { version: string };

/** 0 is V8's default. The module is loaded on demand, because most commands do not need it. */
const setHeapGrowth = (percent: number): void =>
  process.getBuiltinModule('node:v8').setFlagsFromString(`--heap-growing-percent=${percent}`);

/**
 * Buffers count towards the growth of the heap, so by default a backup causes a full collection for every few mebibytes.
 * Each one occupies all cores of a small machine, and delays the nodes there.
 */
const largeBufferHeapGrowthPercent = 400;

export async function main(): Promise<void> {
  const versionProblem = nodeVersionProblem('Temporal');
  if (versionProblem !== undefined) {
    process.stderr.write(`kvctl: ${versionProblem}\n`);
    process.exit(exitCodes.usage);
  }
  const interrupts = new Interrupts();
  // EPIPE is not a failure: the reader has closed the pipe, as in `kvctl scan | head`.
  let cleanUp: (() => Promise<void>) | undefined;
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    const exit = (): never => process.exit(error.code === 'EPIPE' ? exitCodes.ok : exitCodes.error);
    if (cleanUp === undefined) exit();
    setTimeout(exit, 2000);
    void cleanUp?.().then(exit, exit);
  });
  const beforeBrokenPipeExit = (work: () => Promise<void>): void => {
    cleanUp = work;
  };
  // A closed stderr is no reason to abort the command.
  process.stderr.on('error', () => {});
  const io = {
    out: process.stdout,
    err: process.stderr,
    in: process.stdin,
    env: process.env,
    signal: interrupts.signal,
  };
  let isHeapGrowthRaised = false;
  const expectLargeBuffers = (): void => {
    isHeapGrowthRaised = true;
    setHeapGrowth(largeBufferHeapGrowthPercent);
  };
  const adapters = {
    connect,
    connectApplication: connectForChanges,
    readChanges,
    openJetStream,
    findClusterNames,
    findRunningFounders,
    findServingClusters: findServingClusterIds,
    checkPublicSubjects,
  };
  const exitCode = await run(process.argv.slice(2), io, {
    version,
    disableInterruptTimeout: () => interrupts.disableTimeout(),
    runAsService: () => interrupts.runAsService(),
    expectLargeBuffers,
    beforeBrokenPipeExit,
    ...adapters,
  });
  interrupts.setExitCode(exitCode);
  // V8 rejects a code cache that was saved under other flags.
  if (isHeapGrowthRaised) setHeapGrowth(0);
  // A pending read of standard input would keep the process alive.
  if (interrupts.signal.aborted) process.stdin.destroy();
}
