/** What a local cluster runs, in one file, so that a later command finds it again. */
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { RingraftError } from '../../base/index.js';
import type { NetnsPlan } from '../faults/index.js';
import type { LocalProcess } from './process-facts.js';
import { withStateLock } from './state-lock.js';

export type LocalNode = LocalProcess & { readonly id: string };

/** A nats-server: `nats-server` where all nodes share it, `nats-<node>` where each has its own. */
export type LocalBroker = LocalProcess & {
  readonly name: string;
  /** Where clients on this machine reach it. */
  readonly url: string;
  /** How it was started, and is again. */
  readonly command: readonly string[];
};

/** A nats-server for each node, with links between them that can be disturbed. */
export type LocalTopology = {
  readonly backend: Backend;
  /** Holds the links; its end is theirs. undefined: not started yet. */
  readonly faultServer: LocalProcess | undefined;
  readonly command: readonly string[];
  readonly socketPath: string;
  /** Where each node reaches its own broker. */
  readonly nodeUrls: Readonly<Record<string, string>>;
  /** What each host's programs are started through; empty: nothing. */
  readonly prefixes: Readonly<Record<string, readonly string[]>>;
  /** The namespaces, where there are some. */
  readonly netns: NetnsPlan | undefined;
};

export const backends = ['proxy', 'netns'] as const;

export type Backend = (typeof backends)[number];

export type LocalState = {
  readonly cluster: string;
  readonly configPath: string;
  /** The file that configuration came from; undefined: started by a version that did not say. */
  readonly source?: string;
  /** Where its keys and certificates are; undefined: everybody on this machine may connect. */
  readonly secureDirectory?: string | undefined;
  readonly brokers: readonly LocalBroker[];
  readonly nodes: readonly LocalNode[];
  /** undefined: one broker for all. */
  readonly topology?: LocalTopology | undefined;
  /** Settings the nodes were started with, beside the configuration. */
  readonly settings: readonly string[];
  readonly startedAtMs: number;
};

const fileName = 'cluster.json';

export const serversOf = ({ brokers }: LocalState): readonly string[] => brokers.map(({ url }) => url);

/** As `--server` and NATS_URL take it. */
export const serverText = (state: LocalState): string => serversOf(state).join(',');

/** What the file says; undefined when there is none. Whether it still runs is another question. */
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

/** CONFLICT when another command has created one meanwhile. */
export function createState(directory: string, state: LocalState): void {
  withStateLock(directory, () => {
    if (readState(directory) !== undefined) {
      throw new RingraftError('CONFLICT', 'another command is starting a local cluster here');
    }
    writeState(directory, state);
  });
}

/** Reads, changes and writes the file under the lock, so that concurrent commands keep each other's changes. */
export function changeState(directory: string, change: (state: LocalState) => LocalState): LocalState {
  return withStateLock(directory, () => {
    const state = readState(directory);
    if (state === undefined) throw new RingraftError('UNREACHABLE', 'the local cluster was stopped meanwhile');
    const changed = change(state);
    writeState(directory, changed);
    return changed;
  });
}

/** Returns what the file said last. */
export function removeState(directory: string): LocalState | undefined {
  return withStateLock(directory, () => {
    const state = readState(directory);
    rmSync(join(directory, fileName), { force: true });
    return state;
  });
}
