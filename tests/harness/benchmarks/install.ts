/** Installs a Debian package without starting the service that comes with it. */
import { spawnSync } from 'node:child_process';
import { RingraftError } from '../../../src/base/index.js';

const environment = ['DEBIAN_FRONTEND=noninteractive', 'RUNLEVEL=1'];

const commandSucceeds = (command: string, args: readonly string[]): boolean =>
  spawnSync(command, args, { stdio: 'ignore' }).status === 0;

export function installPackage(name: string, log: (text: string) => void): void {
  const isRoot = process.getuid?.() === 0;
  if (!commandSucceeds('apt-get', ['--version']) || !(isRoot || commandSucceeds('sudo', ['-n', 'true']))) {
    throw new RingraftError('DENIED', `cannot install ${name}: it takes apt-get, and root or sudo without a password`);
  }
  const [command, prefixArgs] = isRoot ? ['env', []] : ['sudo', ['-n', 'env']];
  const runApt = (args: readonly string[]): void => {
    const allArgs = [...prefixArgs, ...environment, 'apt-get', ...args];
    const { status, stderr } = spawnSync(command as string, allArgs as string[], { encoding: 'utf8', stdio: 'pipe' });
    if (status !== 0) throw new RingraftError('UNREACHABLE', `apt-get ${args[0]} failed: ${stderr.trim()}`);
  };
  log(`installing ${name}`);
  runApt(['update', '-q']);
  runApt(['install', '-y', '-q', '--no-install-recommends', name]);
}
