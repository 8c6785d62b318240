/** Loads a kvd's configuration: the file, with overrides from flags and environment variables. */
import { statSync } from 'node:fs';
import { RingraftError } from '../../base/index.js';
import { buildJoiningNodeConfig, type ClusterConfig, loadConfig } from '../../protocol/config/index.js';
import type { DaemonFlags } from './flags.js';

const defaultConfigPath = 'cluster.config.json';

export function loadNodeConfig(flags: DaemonFlags, env: Readonly<Record<string, string | undefined>>): ClusterConfig {
  const overrides = [...flags.set];
  if (flags.nats !== undefined) overrides.push(`nats.servers=${JSON.stringify(flags.nats)}`);
  if (flags.logLevel !== undefined) overrides.push(`log.level=${flags.logLevel}`);
  if (flags.processes !== undefined) overrides.push(`processes=${flags.processes}`);
  if (flags.memory !== undefined) overrides.push(`memory=${flags.memory}`);
  const options = { overrides, env };
  if (flags.join === undefined) return loadConfig(flags.config ?? defaultConfigPath, options);
  return buildJoiningNodeConfig(flags.config, { ...flags.join, id: flags.node }, options);
}

/** Like `loadNodeConfig`, for a running node. It refuses a pipe, because reading one again could block the node for good. */
export function rereadConfig(flags: DaemonFlags, env: Readonly<Record<string, string | undefined>>): ClusterConfig {
  if (flags.config === undefined || statSync(flags.config).isFile()) return loadNodeConfig(flags, env);
  throw new RingraftError(
    'CONFIG',
    `cannot reload ${flags.config}: it is not a regular file. Restart the node instead`,
  );
}
