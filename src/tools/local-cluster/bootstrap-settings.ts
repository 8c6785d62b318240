/**
 * The bootstrap settings of a local cluster, which it keeps: `kvctl up` restarts it with its data, whatever options it
 * was created with.
 *
 * The effective configuration that the nodes ran with is authoritative. `founded.json` records which file it came from,
 * and what that file said before options overrode it. If that file has changed these settings since, or another file
 * differs in them, that is an error and not a request to reconfigure.
 */
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { engineOfFiles, RingraftError } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import { type ClusterConfig, loadConfig } from '../../protocol/config/index.js';
import { commandLineFor } from './advice.js';
import { memberIds } from './nodes.js';
import { dataPathOf, effectiveConfigOf } from './paths.js';

/** The raw content of a configuration file. */
type Settings = Readonly<Record<string, unknown>>;

type Origin = { readonly source: string; readonly said: Readonly<Record<string, string>> };

export type BootstrappedCluster = {
  readonly stateDirectory: string;
  readonly config: ClusterConfig;
  /** The original configuration file if it still exists, otherwise the effective one. */
  readonly source: string;
  /** The directory with the cluster's keys and certificates. Undefined if the cluster is not secured. */
  readonly secureDirectory: string | undefined;
  readonly said: Origin['said'] | undefined;
  readonly members: readonly string[];
  /** The storage engine of the nodes. */
  readonly engine: string;
};

const originOf = (directory: string): string => join(directory, 'founded.json');

function hasData(directory: string): boolean {
  const data = join(directory, 'data');
  return existsSync(data) && readdirSync(data).length > 0;
}

function readOrigin(directory: string): Origin | undefined {
  try {
    return JSON.parse(readFileSync(originOf(directory), 'utf8')) as Origin;
  } catch {
    // The cluster was bootstrapped by a version that did not write this file.
    return undefined;
  }
}

/** Detects the storage engine from the data files, for a configuration that does not name one. */
function engineOf(directory: string, members: readonly string[]): string {
  const found = members.map((id) => {
    const path = join(dataPathOf(directory, id), 'state');
    return existsSync(path) ? engineOfFiles(readdirSync(path)) : undefined;
  });
  return found.find((engine) => engine !== undefined) ?? 'rocksdb';
}

/**
 * Returns undefined if the directory has no cluster data. `usual` is the configuration file to assume if none was
 * recorded.
 */
export function readBootstrappedCluster(directory: string, usual: string): BootstrappedCluster | undefined {
  const path = effectiveConfigOf(directory);
  if (!hasData(directory) || !existsSync(path)) return undefined;
  const config = loadConfig(path);
  const origin = readOrigin(directory);
  const { nkeySeedFile } = config.nats;
  const members = memberIds(directory, path);
  return {
    stateDirectory: directory,
    config,
    source: [origin?.source ?? usual].find(existsSync) ?? path,
    secureDirectory: nkeySeedFile === undefined ? undefined : dirname(nkeySeedFile),
    said: origin?.said,
    members,
    engine: config.engine.type ?? engineOf(directory, members),
  };
}

/**
 * Records the source of the configuration at bootstrap, for the next `kvctl up`. `said` is that configuration before
 * options changed it.
 */
export function recordOrigin(directory: string, source: string, said: ClusterConfig): void {
  const origin: Origin = { source, said: textsOf(said) };
  writeFileSync(originOf(directory), `${JSON.stringify(origin, null, 2)}\n`);
}

export const forgetOrigin = (directory: string): void => rmSync(originOf(directory), { force: true });

const nodeText = ({ id, zone, weight }: ClusterConfig['nodes'][number]): string =>
  `${id} (zone ${zone}${weight === 1 ? '' : `, weight ${weight}`})`;

/** The settings that are fixed at bootstrap, as text for messages. */
const textsOf = ({ cluster, shards, replication, engine, nodes }: ClusterConfig): Readonly<Record<string, string>> => ({
  cluster,
  shards: String(shards),
  replication: String(replication),
  ...(engine.type === undefined ? {} : { 'engine.type': engine.type }),
  nodes: nodes.map(nodeText).sort().join(', '),
});

const idsOf = (nodes: ClusterConfig['nodes']): string =>
  nodes
    .map(({ id }) => id)
    .sort()
    .join();

/** Whether a file was updated to list the current members, after nodes were added or removed. */
const hasMembers = ({ config, members }: BootstrappedCluster, { nodes }: ClusterConfig): boolean =>
  idsOf(nodes) === [...members].sort().join() && idsOf(nodes) !== idsOf(config.nodes);

const anew = ({ stateDirectory }: BootstrappedCluster): string =>
  `To delete all data and start a new cluster, use \`${commandLineFor(stateDirectory, 'up --fresh')}\``;

/**
 * Throws CONFLICT if a configuration file contradicts the bootstrap settings. `isItsOwn` means that the cluster was
 * created from this file, which options may have overridden.
 */
export function checkFile(founded: BootstrappedCluster, path: string, isItsOwn: boolean): void {
  const given = loadConfig(path);
  const texts = textsOf(given);
  const before: typeof texts = { ...textsOf(founded.config), 'engine.type': founded.engine };
  const known = isItsOwn ? (founded.said ?? texts) : before;
  const wrong = Object.keys(texts).filter((name) => {
    if (texts[name] === before[name] || texts[name] === known[name]) return false;
    return name !== 'nodes' || !hasMembers(founded, given);
  });
  if (wrong.length === 0) return;
  const told = wrong.map((name) => `${name} is ${before[name]} in the cluster, but ${texts[name]} in the file`);
  const nodes = wrong.includes('nodes') ? ', and change nodes with `kvctl node add` or `kvctl node decommission`' : '';
  throw new RingraftError(
    'CONFLICT',
    `${path} conflicts with the existing local cluster: ${told.join('; ')}. Correct the file${nodes}. ${anew(founded)}`,
  );
}

export type Counts = { readonly shards?: number | undefined; readonly nodes?: number | undefined };

/** Throws CONFLICT if `--shards` or `--nodes` contradicts the existing cluster. */
export function checkCounts(founded: BootstrappedCluster, { shards, nodes }: Counts): void {
  const { config, members } = founded;
  if (shards !== undefined && shards !== config.shards) {
    const what = `the local cluster was created with ${counted(config.shards, 'shard')}. To add shards, use \`kvctl cluster grow-shards\``;
    throw new RingraftError('CONFLICT', `--shards ${shards}: ${what}. ${anew(founded)}`);
  }
  if (nodes === undefined || nodes === config.nodes.length || nodes === members.length) return;
  const what = `the local cluster has ${counted(members.length, 'node')}: ${members.join(', ')}`;
  throw new RingraftError(
    'CONFLICT',
    `--nodes ${nodes}: ${what}. To add a node, use \`kvctl node add\`. ${anew(founded)}`,
  );
}

/** Returns the settings that were fixed when the cluster was bootstrapped. They override those in `given`. */
export function foundedSettings(directory: string, given: Settings): Settings {
  const { cluster, shards, replication, nodes, engine } = loadConfig(effectiveConfigOf(directory));
  return {
    cluster,
    shards,
    replication,
    nodes,
    engine: { ...(given.engine as object | undefined), type: engine.type },
  };
}
