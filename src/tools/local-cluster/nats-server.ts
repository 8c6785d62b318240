/** Finds and installs nats-server on this machine. The setup script of a checkout uses this too. */
import { execFile, spawnSync } from 'node:child_process';
import { messageOf, RingraftError } from '../../base/index.js';
import { type Environment, programPath } from './programs.js';

const maxOutputBytes = 64 << 20;

type InstallStep = { readonly description: string; readonly command: string; readonly args: readonly string[] };

/**
 * Returns the path of nats-server, or undefined. NATS_SERVER is ignored if it holds a URL, as it does for some other
 * programs.
 */
export function natsServerPath(env: Environment): string | undefined {
  const configuredPath = env.NATS_SERVER?.includes('://') === true ? undefined : env.NATS_SERVER;
  return configuredPath || programPath('nats-server', env);
}

/** Returns the path of nats-server. Throws UNREACHABLE with installation advice if it is missing. */
export function findNatsServer(env: Environment): string {
  const serverPath = natsServerPath(env);
  if (serverPath !== undefined) return serverPath;
  const installAdvice =
    installSteps(env).length > 0 ? 'Run `kvctl up --install-nats`, install it yourself' : 'Install it';
  throw new RingraftError(
    'UNREACHABLE',
    `nats-server is missing. ${installAdvice} (https://nats.io/download), or set NATS_SERVER to its path`,
  );
}

/** Returns the output of `nats-server -v`, or an empty string if it cannot be run. */
export const natsServerVersion = (path: string): string => spawnSync(path, ['-v'], { encoding: 'utf8' }).stdout ?? '';

/**
 * Returns the commands that install nats-server with the system's package manager. There are none if that is not
 * supported, or if this user may not install packages.
 */
function installSteps(env: Environment): readonly InstallStep[] {
  if (process.platform === 'darwin' && programPath('brew', env) !== undefined) {
    return [{ description: 'Installing nats-server', command: 'brew', args: ['install', 'nats-server'] }];
  }
  if (programPath('apt-get', env) === undefined) return [];
  const isRoot = process.getuid?.() === 0;
  if (!isRoot && spawnSync('sudo', ['-n', 'true']).status !== 0) return [];
  // RUNLEVEL=1 keeps the package from starting a server of its own.
  const envSettings = ['DEBIAN_FRONTEND=noninteractive', 'RUNLEVEL=1'];
  const asRoot = (description: string, args: readonly string[]): InstallStep => {
    const command = ['env', ...envSettings, 'apt-get', ...args];
    return isRoot
      ? { description, command: 'env', args: command.slice(1) }
      : { description: `${description} with sudo apt-get`, command: 'sudo', args: ['-n', ...command] };
  };
  return [
    asRoot('Refreshing the package lists', ['update', '-q']),
    asRoot('Installing nats-server', ['install', '-y', '-q', '--no-install-recommends', 'nats-server']),
  ];
}

/** Installs nats-server if it is missing. Throws UNREACHABLE with the installer's output if that fails. */
export async function installNatsServer(env: Environment, log: (text: string) => void): Promise<void> {
  if (natsServerPath(env) !== undefined) return;
  for (const { description, command, args } of installSteps(env)) {
    log(`${description} ...`);
    await new Promise<void>((resolve, reject) => {
      execFile(command, args, { maxBuffer: maxOutputBytes }, (error, stdout, stderr) => {
        if (error === null) return resolve();
        const reason = `${stdout}${stderr}`.trim() || messageOf(error);
        reject(new RingraftError('UNREACHABLE', `${description} failed: ${reason}`));
      }).stdin?.end();
    });
  }
  findNatsServer(env);
}
