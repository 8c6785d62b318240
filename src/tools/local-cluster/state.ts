/**
 * The state file of a local cluster, `cluster.json`. It lists the cluster's processes, so that later commands can find
 * them.
 */
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { RingraftError } from '../../base/index.js';
import { commandLineFor } from './advice.js';
import type { LocalProcess } from './process-info.js';
import { withStateLock } from './state-lock.js';

export type LocalNode = LocalProcess & { readonly id: string };

/**
 * A nats-server process. It is named `nats-server` if all nodes share it, and `nats-<node>` if each node has its own.
 */
export type LocalBroker = LocalProcess & {
  readonly name: string;
  /** The URL for clients on this machine. */
  readonly url: string;
  /** The URL of its leafnode port, if the nodes use one. */
  readonly leafUrl?: string | undefined;
  /** The command that started it, which a restart uses again. */
  readonly command: readonly string[];
};

/** A topology with one nats-server per node, connected by links that faults can be injected into. */
export type LocalTopology = {
  /**
   * The process that injects the link faults. It also runs the proxies, so proxied links close when it exits. Undefined
   * if it is not started yet.
   */
  readonly faultServer: LocalProcess | undefined;
  readonly command: readonly string[];
  readonly socketPath: string;
  /** The URL at which each node reaches its own broker. */
  readonly nodeUrls: Readonly<Record<string, string>>;
  /** The URL at which each node reaches the leafnode port of its own broker. */
  readonly nodeLeafUrls?: Readonly<Record<string, string>>;
  /** The command prefix that starts a program on each host. It is empty without namespaces. */
  readonly prefixes: Readonly<Record<string, readonly string[]>>;
};

export type LocalState = {
  readonly cluster: string;
  readonly configPath: string;
  /** The file that the configuration came from. */
  readonly source: string;
  /** The directory with the cluster's keys and certificates. Undefined if the cluster is not secured. */
  readonly secureDirectory?: string | undefined;
  readonly brokers: readonly LocalBroker[];
  readonly nodes: readonly LocalNode[];
  /** Undefined if the nodes share their brokers. */
  readonly topology?: LocalTopology | undefined;
  /** The settings that the nodes were started with, in addition to the configuration. */
  readonly settings: readonly string[];
  readonly startedAtMs: number;
  /** The modification time of the secured configuration that the brokers last reloaded. */
  readonly reloadedConfigMs?: number;
};

const fileName = 'cluster.json';

export const serverUrlsOf = ({ brokers }: LocalState): readonly string[] => brokers.map(({ url }) => url);

/** The broker URLs in the format of `--server` and NATS_URL. */
export const serverUrlsText = (state: LocalState): string => serverUrlsOf(state).join(',');

/** Returns undefined if there is no state file. The processes that it lists may have ended. */
export function readState(directory: string): LocalState | undefined {
  try {
    return JSON.parse(readFileSync(join(directory, fileName), 'utf8')) as LocalState;
  } catch {
    return undefined;
  }
}

/** Takes no lock: commands use `createState` and `changeState`. */
export function writeState(directory: string, state: LocalState): void {
  mkdirSync(directory, { recursive: true });
  const path = join(directory, fileName);
  writeFileSync(`${path}.new`, `${JSON.stringify(state, null, 2)}\n`);
  renameSync(`${path}.new`, path);
}

/** Throws CONFLICT if another command has created the state file meanwhile. */
export function createState(directory: string, state: LocalState): void {
  withStateLock(directory, () => {
    if (readState(directory) !== undefined) {
      throw new RingraftError(
        'CONFLICT',
        'another command is starting a local cluster here. Try again when it has finished',
      );
    }
    writeState(directory, state);
  });
}

export const stoppedMeanwhileError = (directory: string): RingraftError =>
  new RingraftError(
    'UNREACHABLE',
    `another command has stopped the local cluster. Start it with \`${commandLineFor(directory, 'up')}\``,
  );

/** Reads, changes and writes the file under the lock, so that concurrent commands keep each other's changes. */
export function changeState(directory: string, change: (state: LocalState) => LocalState): LocalState {
  return withStateLock(directory, () => {
    const state = readState(directory);
    if (state === undefined) throw stoppedMeanwhileError(directory);
    const newState = change(state);
    writeState(directory, newState);
    return newState;
  });
}

/** Removes the state file, and returns its last content. */
export function removeState(directory: string): LocalState | undefined {
  return withStateLock(directory, () => {
    const state = readState(directory);
    rmSync(join(directory, fileName), { force: true });
    return state;
  });
}
