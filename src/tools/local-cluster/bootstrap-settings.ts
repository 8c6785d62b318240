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
import { detectEngineType, RingraftError } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import { type ClusterConfig, loadConfig } from '../../protocol/config/index.js';
import { commandLineFor } from './advice.js';
import { memberNodeIds } from './nodes.js';
import { dataPathOf, effectiveConfigPathOf } from './paths.js';

/** The raw content of a configuration file. */
type RawConfig = Readonly<Record<string, unknown>>;

type Origin = { readonly source: string; readonly said: Readonly<Record<string, string>> };

export type BootstrappedCluster = {
  readonly stateDirectory: string;
  readonly config: ClusterConfig;
  /** The original configuration file if it still exists, otherwise the effective one. */
  readonly source: string;
  readonly said: Origin['said'] | undefined;
  readonly members: readonly string[];
  /** The storage engine of the nodes. */
  readonly engine: string;
};

const originPathOf = (directory: string): string => join(directory, 'founded.json');

function hasData(directory: string): boolean {
  const data = join(directory, 'data');
  return existsSync(data) && readdirSync(data).length > 0;
}

function readOrigin(directory: string): Origin | undefined {
  try {
    return JSON.parse(readFileSync(originPathOf(directory), 'utf8')) as Origin;
  } catch {
    // The cluster was bootstrapped by a version that did not write this file.
    return undefined;
  }
}

/** Detects the storage engine from the data files, for a configuration that does not name one. */
function engineOf(directory: string, members: readonly string[]): string {
  const detectedEngines = members.map((id) => {
    const path = join(dataPathOf(directory, id), 'state');
    return existsSync(path) ? detectEngineType(readdirSync(path)) : undefined;
  });
  return detectedEngines.find((engine) => engine !== undefined) ?? 'rocksdb';
}

/** The directory with the keys of the last start, even if its data is gone. Damaged files must not prevent a new cluster. */
export function lastSecureDirectory(directory: string): string | undefined {
  try {
    const { nkeySeedFile } = loadConfig(effectiveConfigPathOf(directory)).nats;
    return nkeySeedFile && dirname(nkeySeedFile);
  } catch {
    return undefined;
  }
}

/**
 * Returns undefined if the directory has no cluster data. `defaultConfigPath` is the configuration file to assume if none was
 * recorded.
 */
export function readBootstrappedCluster(directory: string, defaultConfigPath: string): BootstrappedCluster | undefined {
  const path = effectiveConfigPathOf(directory);
  if (!hasData(directory) || !existsSync(path)) return undefined;
  const config = loadConfig(path);
  const origin = readOrigin(directory);
  const members = memberNodeIds(directory, path);
  return {
    stateDirectory: directory,
    config,
    source: [origin?.source ?? defaultConfigPath].find(existsSync) ?? path,
    said: origin?.said,
    members,
    engine: config.engine.type ?? engineOf(directory, members),
  };
}

/**
 * Records the source of the configuration at bootstrap, for the next `kvctl up`. `said` is that configuration before
 * options changed it.
 */
export function recordOrigin(directory: string, source: string, originalConfig: ClusterConfig): void {
  const origin: Origin = { source, said: bootstrapTextsOf(originalConfig) };
  writeFileSync(originPathOf(directory), `${JSON.stringify(origin, null, 2)}\n`);
}

export const removeOrigin = (directory: string): void => rmSync(originPathOf(directory), { force: true });

const nodeText = ({ id, zone, weight }: ClusterConfig['nodes'][number]): string =>
  `${id} (zone ${zone}${weight === 1 ? '' : `, weight ${weight}`})`;

/** The settings that are fixed at bootstrap, as text for messages. */
const bootstrapTextsOf = ({
  cluster,
  shards,
  replication,
  engine,
  nodes,
}: ClusterConfig): Readonly<Record<string, string>> => ({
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
const listsCurrentMembers = ({ config, members }: BootstrappedCluster, { nodes }: ClusterConfig): boolean =>
  idsOf(nodes) === [...members].sort().join() && idsOf(nodes) !== idsOf(config.nodes);

const freshStartAdvice = ({ stateDirectory }: BootstrappedCluster): string =>
  `To delete all data and start a new cluster, use \`${commandLineFor(stateDirectory, 'up --fresh')}\``;

/**
 * Throws CONFLICT if a configuration file contradicts the bootstrap settings. `isOriginFile` means that the cluster was
 * created from this file, which options may have overridden.
 */
export function checkConfigMatchesCluster(
  existingCluster: BootstrappedCluster,
  path: string,
  isOriginFile: boolean,
): void {
  const fileConfig = loadConfig(path);
  const fileTexts = bootstrapTextsOf(fileConfig);
  const clusterTexts: typeof fileTexts = {
    ...bootstrapTextsOf(existingCluster.config),
    'engine.type': existingCluster.engine,
  };
  const originalTexts = isOriginFile ? (existingCluster.said ?? fileTexts) : clusterTexts;
  const conflictingSettings = Object.keys(fileTexts).filter((name) => {
    if (fileTexts[name] === clusterTexts[name] || fileTexts[name] === originalTexts[name]) return false;
    return name !== 'nodes' || !listsCurrentMembers(existingCluster, fileConfig);
  });
  if (conflictingSettings.length === 0) return;
  const conflictMessages = conflictingSettings.map(
    (name) => `${name} is ${clusterTexts[name]} in the cluster, but ${fileTexts[name]} in the file`,
  );
  const nodes = conflictingSettings.includes('nodes')
    ? ', and change nodes with `kvctl node add` or `kvctl node decommission`'
    : '';
  throw new RingraftError(
    'CONFLICT',
    `${path} conflicts with the existing local cluster: ${conflictMessages.join('; ')}. Correct the file${nodes}. ${freshStartAdvice(existingCluster)}`,
  );
}

export type RequestedCounts = { readonly shards?: number | undefined; readonly nodes?: number | undefined };

/** Throws CONFLICT if `--shards` or `--nodes` contradicts the existing cluster. */
export function checkShardAndNodeCounts(
  existingCluster: BootstrappedCluster,
  { shards, nodes }: RequestedCounts,
): void {
  const { config, members } = existingCluster;
  if (shards !== undefined && shards !== config.shards) {
    const explanation = `the local cluster was created with ${pluralize(config.shards, 'shard')}`;
    const growAdvice = shards > config.shards ? 'To add shards, use `kvctl cluster grow-shards`. ' : '';
    throw new RingraftError(
      'CONFLICT',
      `--shards ${shards}: ${explanation}. ${growAdvice}${freshStartAdvice(existingCluster)}`,
    );
  }
  if (nodes === undefined || nodes === config.nodes.length || nodes === members.length) return;
  const explanation = `the local cluster has ${pluralize(members.length, 'node')}: ${members.join(', ')}`;
  throw new RingraftError(
    'CONFLICT',
    `--nodes ${nodes}: ${explanation}. To add a node, use \`kvctl node add\`. ${freshStartAdvice(existingCluster)}`,
  );
}

/** Returns the settings that were fixed when the cluster was bootstrapped. They override those in `fileConfig`. */
export function bootstrapSettings(directory: string, fileConfig: RawConfig): RawConfig {
  const { cluster, shards, replication, nodes, engine } = loadConfig(effectiveConfigPathOf(directory));
  return {
    cluster,
    shards,
    replication,
    nodes,
    engine: { ...(fileConfig.engine as object | undefined), type: engine.type },
  };
}
