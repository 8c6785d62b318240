/** The kvctl and the library of any build, in the test's own process. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as library from '../../src/index.js';
import type { RunResult, TestCluster } from '../support/cluster.js';
import { type KvctlOptions, type KvctlProgram, kvctl } from '../support/kvctl.js';
import { type Build, importModule } from './releases.js';

const importFrom = ({ root }: Build, path: string) => import(pathToFileURL(join(root, 'dist', path)).href);

/** What a program gets from `import 'ringraft'`. Release 0.1 has no library. */
export const libraryOf = (build: Build): Promise<typeof library> => importFrom(build, 'lib/index.js');

/** Wires kvctl as the build's `cli/main.ts` does, for a cluster that the arguments name. Release 0.1 is wired otherwise. */
async function programOf(build: Build): Promise<KvctlProgram> {
  const { version } = JSON.parse(readFileSync(join(build.root, 'package.json'), 'utf8'));
  const { run } = await importModule(build, 'cli', 'run.js');
  const adapters = await importModule(build, 'connection');
  return (args, io) => run(args, io, { ...adapters, connectApplication: adapters.connectForChanges, version });
}

export const runKvctl = async (
  build: Build,
  cluster: TestCluster,
  args: readonly string[],
  options: KvctlOptions = {},
): Promise<RunResult> => kvctl([...cluster.targetArgs, ...args], options, await programOf(build));
