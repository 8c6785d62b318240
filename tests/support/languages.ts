/**
 * Builds and runs programs that use the NATS clients of other languages. They need
 * `apt-get install golang-go golang-github-nats-io-go-nats-dev gcc libc6-dev libnats-dev` and `pip install nats-py`.
 */
import { execFile, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

export type Command = readonly [program: string, ...args: string[]];

export type Toolchain = {
  /** Why the language cannot be tested on this machine, or false. */
  readonly lacking: string | false;
  /** Returns the command that runs the program. */
  readonly build: (source: string, binary: string) => Promise<Command>;
};

/** For sources, binaries and Go's cache. */
export const buildDirectory = mkdtempSync(join(tmpdir(), 'ringraft languages '));
export const removeBuildDirectory = (): void => rmSync(buildDirectory, { recursive: true, force: true });

const goPackages = '/usr/share/gocode';
const goCache = join(buildDirectory, 'cache');
const env = { ...process.env, GOPATH: goPackages, GO111MODULE: 'off', GOCACHE: goCache, GOFLAGS: '' };

/** Returns what the command prints. Rejects if it fails. */
export const run = async ([program, ...args]: Command): Promise<string> =>
  (await promisify(execFile)(program, args, { env })).stdout;

export const lackingProgram = (program: string): string | false =>
  spawnSync(program, ['--help']).error !== undefined && `${program} is not installed`;

const lacking = (compiler: string, client: string): string | false =>
  lackingProgram(compiler) || (!existsSync(client) && `${client} is not there`);

export const toolchains: Readonly<Record<'Go' | 'Python' | 'C', Toolchain>> = {
  Go: {
    lacking: lacking('go', join(goPackages, 'src', 'github.com', 'nats-io', 'nats.go')),
    build: (source, binary) => run(['go', 'build', '-o', binary, source]).then(() => [binary]),
  },
  Python: {
    lacking: spawnSync('python3', ['-c', 'import nats.js']).status !== 0 && 'python3 with nats-py is not installed',
    // Without `-u`, output to a pipe would appear only when the program ends.
    build: async (source) => ['python3', '-u', source],
  },
  C: {
    lacking: lacking('gcc', '/usr/include/nats/nats.h'),
    build: (source, binary) => run(['gcc', '-o', binary, source, '-lnats']).then(() => [binary]),
  },
};
