/** The build that `--before` names: its version, and how it differs from this build in its command line and its workloads. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { RingraftError } from '../../../../src/base/index.js';
import { rocksdbDirectory } from '../../../../src/storage/engine/index.js';
import { type BenchmarkOperationKind, type BenchmarkWorkload, kindsOf } from '../workload.js';

export type OtherBuild = {
  /** The path of its kvd. */
  readonly kvd: string;
  /** What its `kvd --version` prints. */
  readonly version: string;
};

/** Asks a kvd for its version. Throws BAD_REQUEST if the file is missing or does not print one. */
export function inspectOtherBuild(kvd: string): OtherBuild {
  if (!existsSync(kvd)) throw new RingraftError('BAD_REQUEST', `--before: there is no ${kvd}`);
  const { stdout, stderr, status, signal } = spawnSync(process.execPath, [kvd, '--version'], {
    encoding: 'utf8',
    // Release 0.1 loads RocksDB before it reads its command line.
    env: { ...process.env, ...rocksdbEnvironment() },
  });
  const version = /^\d+\.\d+\.\d+\S*$/.exec(stdout.trim())?.[0];
  if (version !== undefined) return { kvd, version };
  const exitReason = signal ?? `exit code ${status}`;
  throw new RingraftError(
    'BAD_REQUEST',
    `--before: ${kvd} --version prints no version (${exitReason})\n${stderr}`.trim(),
  );
}

/**
 * A module to preload that drops the flags of `dlopen`. Release 0.2 loads RocksDB with RTLD_DEEPBIND, under which this
 * build's copy of RocksDB aborts.
 */
const plainDlopen = 'const { dlopen } = process; process.dlopen = (module, file) => dlopen(module, file);';

/**
 * Makes another build's kvd load this build's copy of RocksDB. With their own copies on Node 22 and newer, release 0.1 aborts, and release 0.2 may
 * fall back to LevelDB, so that two engines would be compared.
 */
export const rocksdbEnvironment = (): NodeJS.ProcessEnv => ({
  ROCKSDB_PREBUILD: rocksdbDirectory(),
  NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --import=data:text/javascript,${encodeURIComponent(plainDlopen)}`,
});

const isFirstRelease = ({ version }: OtherBuild): boolean => version.startsWith('0.1.');

/** They came with release 0.3, as did `jetstreamDefault` and leaf links. Undefined stands for this build. */
export const hasOrderedBuckets = (build: OtherBuild | undefined): boolean => !/^0\.[12]\./.test(build?.version ?? '');

/** The build's compiled clients. Undefined before release 0.5, and for a package, which has only the bundles. */
export function clientDirectoryOf({ kvd, version }: OtherBuild): string | undefined {
  const directory = join(dirname(kvd), '..', 'src', 'client');
  return !/^0\.[1-4]\./.test(version) && existsSync(join(directory, 'sdk', 'index.js')) ? directory : undefined;
}

/**
 * The arguments of this build's kvd, for the other build. Release 0.1 always runs one process and has no flag for that. Every other
 * argument stays, so a kvd that cannot honour one refuses it by name.
 */
export function argumentsFor(build: OtherBuild, args: readonly string[]): readonly string[] {
  const index = args.indexOf('--processes');
  if (!isFirstRelease(build) || index === -1 || args[index + 1] !== '1') return args;
  return [...args.slice(0, index), ...args.slice(index + 2)];
}

const missingInFirstRelease: Partial<Record<BenchmarkOperationKind, string>> = {
  transact: 'transactions',
  'transact-apart': 'transactions',
  'transact-hot': 'transactions',
  change: 'watches',
};

/** Why the build cannot run a workload, or undefined if it can. */
export function unsupportedReasonOf(build: OtherBuild, workload: BenchmarkWorkload): string | undefined {
  if (!isFirstRelease(build)) return undefined;
  const [feature] = kindsOf(workload).flatMap((kind) => missingInFirstRelease[kind] ?? []);
  return feature === undefined ? undefined : `has no ${feature} in version ${build.version}`;
}

/** Throws BAD_REQUEST, with the name of each workload that the build cannot run. */
export function checkWorkloads(build: OtherBuild, workloads: readonly BenchmarkWorkload[]): void {
  const refusals = workloads.flatMap((workload) => {
    const reason = unsupportedReasonOf(build, workload);
    return reason === undefined ? [] : `--only ${workload.name}: the build of --before ${reason}`;
  });
  if (refusals.length > 0) throw new RingraftError('BAD_REQUEST', refusals.join('\n'));
}
