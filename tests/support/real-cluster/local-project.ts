/** A temporary project directory in which a test runs kvctl. A free port stands in for 4222. */
import { readdirSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { killLocalCluster, portOfUrl, readState } from '../../../src/tools/local-cluster/index.js';
import { kvctlPath, runProgram } from '../cluster.js';
import { freePort } from '../free-port.js';
import { inDirectory } from '../temporary-directory.js';

/** Throws if the command fails. */
type Kvctl = (...args: readonly string[]) => Promise<{ readonly out: string; readonly err: string }>;

type Project = {
  readonly cwd: string;
  readonly defaultPort: number;
  readonly kvctl: Kvctl;
  /** Runs kvctl in a subdirectory. */
  kvctlIn(subdirectory: string): Kvctl;
  /** The client and leafnode ports of each nats-server. */
  ports(): readonly (readonly number[])[];
};

export const inProject = (work: (project: Project) => Promise<void>): Promise<void> =>
  inDirectory('address', async (directory) => {
    const cwd = realpathSync(directory);
    const defaultPort = await freePort();
    const env = { NATS_URL: '', KVCTL_TIMEOUT: '60s', RINGRAFT_DEFAULT_PORT: String(defaultPort) };
    const kvctlIn =
      (subdirectory: string): Kvctl =>
      async (...args) => {
        const { code, stdout, stderr } = await runProgram(kvctlPath, args, { cwd: join(cwd, subdirectory), env });
        if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: exit code ${code}\n${stderr}`);
        return { out: stdout.toString().trim(), err: stderr };
      };
    const ports = () =>
      readState(join(cwd, '.ringraft'))?.brokers.map(({ url, leafUrl = '' }) => [url, leafUrl].map(portOfUrl)) ?? [];
    try {
      await work({ cwd, defaultPort, kvctl: kvctlIn('.'), kvctlIn, ports });
    } finally {
      for (const parent of ['.', ...readdirSync(cwd)]) await killLocalCluster(join(cwd, parent, '.ringraft'));
    }
  });

export const smallClusterArgs = ['--nodes', '1', '--shards', '1'];
