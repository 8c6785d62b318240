/** The options that every command takes. */
import { encodings } from '../../../base/text/index.js';
import { consistencies } from '../../../protocol/calls/index.js';
import { choice, flag, namedArguments, option } from './arguments.js';

const outputFormats = ['table', 'json', 'raw'] as const;

export type OutputFormat = (typeof outputFormats)[number];

export const defaultTimeout = '5s';

export const globalOptions = {
  output: choice('Output format', outputFormats, { alias: 'o' }),
  bucket: option('Bucket to use', { alias: 'b', default: 'default', selects: true }),
  server: option('NATS URL [default: the local cluster, otherwise from --config]', { alias: 's' }),
  cluster: option('Cluster name [default: from the configuration, or the only cluster on the server]'),
  config: option(
    'Configuration file, which names the servers [default for up, init and ring --offline: cluster.config.json]',
    { alias: 'c' },
  ),
  timeout: option('Timeout for each operation', {
    alias: 't',
    defaultDescription: `${defaultTimeout}; a running scan, count or export may stall for 30s`,
  }),
  consistency: choice('Read consistency level [default: the level of the bucket]', consistencies),
  keyEncoding: choice('Encoding of keys in arguments and output', encodings, { default: 'utf8' }),
  valueEncoding: choice('Encoding of values in arguments and output', encodings, { default: 'utf8' }),
  stateDir: option('State directory of the local cluster [default: .ringraft]'),
};

/** yargs has its own descriptions of these. */
const builtInOptions = {
  version: flag('', { ignoresEnvironment: true }),
  help: flag('', { alias: 'h', ignoresEnvironment: true }),
};

export const commonOptions = namedArguments({ ...globalOptions, ...builtInOptions });
