/** Builds the initial cluster configuration from the options of `kvctl init`. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { RingraftError, readTextFile } from '../../../../base/index.js';
import { parseCount, parseNodeId, parseNumericId } from '../../../../base/text/index.js';
import { type JetStreamSubjects, loadConfig } from '../../../../protocol/config/index.js';
import { effectiveConfigPathOf } from '../../../local-cluster/index.js';
import { parseName } from '../../../security/index.js';
import type { Context } from '../../frame/context.js';
import type { InitialBucket } from './initial-buckets.js';

export const defaultPort = 4222;
const leafPortOffset = 3200;

const defaultNodes = ['n1', 'n2', 'n3'];

const hostPattern = /^[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$|^[0-9a-fA-F:]*:[0-9a-fA-F:.]*$/;

type InitialConfig = JetStreamSubjects & {
  readonly cluster: string;
  readonly subjectPrefix?: string;
  readonly nodes: readonly { readonly id: string }[];
  readonly replication?: number;
  readonly buckets?: readonly InitialBucket[];
  readonly [setting: string]: unknown;
};

export const isHost = (text: string): boolean => hostPattern.test(text);

export function parseHost(text: string): string {
  if (isHost(text)) return text;
  throw new RingraftError('BAD_REQUEST', `--host must be a host name or an IP address, not ${JSON.stringify(text)}`);
}

/** Parses node names, or a count, which yields n1, n2 and so on. */
export function parseNodes(values: readonly string[]): readonly string[] {
  const [firstValue = ''] = values;
  const isCount = values.length === 1 && /^\d+$/.test(firstValue);
  const names = isCount
    ? Array.from({ length: parseCount(firstValue, '--nodes', 1) }, (_, index) => `n${index + 1}`)
    : values;
  return [...new Set(names.map((name) => parseNodeId(name, '--nodes')))];
}

const membersOf = (ids: readonly string[]): Pick<InitialConfig, 'nodes' | 'replication'> => ({
  nodes: ids.map((id, index) => ({ id, zone: `z${index + 1}` })),
  replication: ids.length < 3 ? 1 : 3,
});

/** Reads the existing configuration that `--secure` should secure. */
export function readExistingConfig(path: string): InitialConfig {
  const { dataDirectory } = loadConfig(path);
  const { $schema, nats, ...existingConfig } = JSON.parse(readTextFile(path)) as InitialConfig;
  return { ...existingConfig, dataDirectory };
}

type InitialChoices = {
  readonly nodes: readonly string[];
  readonly jetstreamDomain?: string | undefined;
  readonly jetstreamDefault?: boolean | undefined;
};

export function initialConfig(
  context: Context,
  { nodes, jetstreamDomain: domain, jetstreamDefault }: InitialChoices,
  existingConfig: InitialConfig | undefined,
): InitialConfig & Required<Pick<InitialConfig, 'buckets'>> {
  const baseConfig = existingConfig ?? { cluster: 'main', ...membersOf(defaultNodes) };
  const buckets = baseConfig.buckets ?? [{ name: 'default', id: 1 }];
  const { cluster } = context.args;
  return {
    ...baseConfig,
    ...(cluster === undefined ? {} : { cluster: parseName(cluster, '--cluster') }),
    ...(nodes.length === 0 ? {} : membersOf(parseNodes(nodes))),
    ...(domain === undefined ? {} : { jetstreamDomain: parseName(domain, '--jetstream-domain') }),
    ...(jetstreamDefault === true && { jetstreamDefault: true }),
    buckets,
  };
}

/**
 * Writes a default configuration for a local cluster into its state directory, where the nodes read it. Returns the path.
 */
export function writeInitialConfig(context: Context, nodeCount: number | undefined): string {
  const { stateDirectory } = context;
  const path = effectiveConfigPathOf(stateDirectory);
  mkdirSync(stateDirectory, { recursive: true });
  const config = initialConfig(context, { nodes: nodeCount === undefined ? [] : [String(nodeCount)] }, undefined);
  writeFileSync(path, `${JSON.stringify(config, null, 2)}\n`);
  return path;
}

export const portOf = (text = String(defaultPort), label = '--port'): number => {
  const port = parseNumericId(text, label, 1);
  if (port <= 65_535) return port;
  throw new RingraftError('BAD_REQUEST', `${label} must be at most 65535, not ${port}`);
};

/** The leafnode port: 7422 for 4222, and as far from any other client port. */
export const leafPortOf = (port: number): number =>
  port + leafPortOffset <= 65_535 ? port + leafPortOffset : port - leafPortOffset;
