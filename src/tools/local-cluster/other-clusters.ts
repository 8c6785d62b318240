/** Finds the local clusters of other directories by the command lines of their nats-servers, without connecting to any. */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { readState } from './state.js';

/** Each line has a process id and its arguments. Small containers have no `ps`, and macOS has no /proc. */
function commandLines(): readonly string[] {
  if (!existsSync('/proc/self/cmdline')) {
    return (spawnSync('ps', ['-Aww', '-o', 'pid=', '-o', 'args='], { encoding: 'utf8' }).stdout ?? '').split('\n');
  }
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  return pids.flatMap((pid) => {
    try {
      return `${pid} ${readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ')}`;
    } catch {
      return [];
    }
  });
}

const brokerCommandPattern = /^\s*(\d+) .* -c (\/.+)\/(?:broker|brokers\/[^/]+)\.conf(?: |$)/;

const hostAndPort = (url: string): string =>
  url
    .replace(/^\w+:\/\/(.*@)?/, '')
    .replace('localhost', '127.0.0.1')
    .replace(/^[^:]+$/, '$&:4222');

/** Returns the running local cluster that has this name and listens at one of the servers. */
export function localClusterAt(
  cluster: string,
  servers: readonly string[],
): { readonly stateDirectory: string; readonly url: string } | undefined {
  for (const line of commandLines()) {
    const [, pid, stateDirectory] = brokerCommandPattern.exec(line) ?? [];
    if (stateDirectory === undefined) continue;
    const state = readState(stateDirectory);
    const url =
      state?.cluster === cluster ? state.brokers.find((broker) => broker.pid === Number(pid))?.url : undefined;
    if (url !== undefined && servers.map(hostAndPort).includes(hostAndPort(url))) return { stateDirectory, url };
  }
  return undefined;
}
