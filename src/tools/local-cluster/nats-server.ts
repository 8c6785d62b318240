/** nats-server on this machine: where it is, and how it comes here. Also what sets up a checkout installs it with this. */
import { spawnSync } from 'node:child_process';
import { messageOf, RingraftError } from '../../base/index.js';
import { type Environment, programPath } from './programs.js';

type Step = { readonly what: string; readonly command: string; readonly args: readonly string[] };

/** Path of nats-server; undefined: there is none. Where others use its variable it has an address. */
export function natsServerPath(env: Environment): string | undefined {
  const named = env.NATS_SERVER?.includes('://') === true ? undefined : env.NATS_SERVER;
  return named || programPath('nats-server', env);
}

/** The same; UNREACHABLE with what to do when there is none. */
export function findNatsServer(env: Environment): string {
  const found = natsServerPath(env);
  if (found !== undefined) return found;
  const ours = installSteps(env).length > 0 ? '`kvctl up --install-nats` installs it, or ' : '';
  throw new RingraftError(
    'UNREACHABLE',
    `nats-server is missing: ${ours}install it (https://nats.io/download) or set NATS_SERVER to its path`,
  );
}

/** What `nats-server -v` prints; empty if it does not run. */
export const natsServerVersion = (path: string): string => spawnSync(path, ['-v'], { encoding: 'utf8' }).stdout ?? '';

/** With the packages of this system. None: it has none that we know, or does not let this user install them. */
function installSteps(env: Environment): readonly Step[] {
  if (process.platform === 'darwin' && programPath('brew', env) !== undefined) {
    return [{ what: 'Installing nats-server', command: 'brew', args: ['install', 'nats-server'] }];
  }
  if (programPath('apt-get', env) === undefined) return [];
  const isRoot = process.getuid?.() === 0;
  if (!isRoot && spawnSync('sudo', ['-n', 'true']).status !== 0) return [];
  // RUNLEVEL=1 keeps the package from starting a server of its own.
  const settings = ['DEBIAN_FRONTEND=noninteractive', 'RUNLEVEL=1'];
  const asRoot = (what: string, args: readonly string[]): Step => {
    const command = ['env', ...settings, 'apt-get', ...args];
    return isRoot
      ? { what, command: 'env', args: command.slice(1) }
      : { what, command: 'sudo', args: ['-n', ...command] };
  };
  return [
    asRoot('Refreshing the package lists', ['update', '-q']),
    asRoot('Installing nats-server', ['install', '-y', '-q', '--no-install-recommends', 'nats-server']),
  ];
}

/** Installs it where it is missing. UNREACHABLE, with what the installer printed, when that is no use. */
export function installNatsServer(env: Environment, say: (text: string) => void): void {
  if (natsServerPath(env) !== undefined) return;
  for (const { what, command, args } of installSteps(env)) {
    say(`${what} ...`);
    const { status, stdout, stderr, error } = spawnSync(command, args, { encoding: 'utf8' });
    if (status === 0) continue;
    const reason = error === undefined ? `${stdout}${stderr}`.trim() : messageOf(error);
    throw new RingraftError('UNREACHABLE', `${what} failed: ${reason}`);
  }
  findNatsServer(env);
}
