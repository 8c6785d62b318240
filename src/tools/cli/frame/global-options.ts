/** The options that every command takes. */

import { encodings } from '../../../base/text/index.js';
import { consistencies } from '../../../client/core/index.js';
import { defaultTimeout, outputFormats } from './context.js';
import type { Argv } from './yargs.js';

export const globalOptionNames = [
  'output',
  'bucket',
  'server',
  'cluster',
  'config',
  'timeout',
  'consistency',
  'key-encoding',
  'value-encoding',
  'state-dir',
];

export function globalOptions(parser: Argv): Argv {
  return parser
    .option('output', { alias: 'o', choices: outputFormats, describe: 'Output format', global: true })
    .option('bucket', { alias: 'b', type: 'string', default: 'default', requiresArg: true, describe: 'Bucket to use' })
    .option('server', {
      alias: 's',
      type: 'string',
      requiresArg: true,
      describe: 'NATS URL [default: the local cluster, otherwise from --config]',
    })
    .option('cluster', {
      type: 'string',
      requiresArg: true,
      describe: 'Cluster name [default: from the configuration, or the only cluster on the server]',
    })
    .option('config', {
      alias: 'c',
      type: 'string',
      requiresArg: true,
      describe:
        'Configuration file, which names the servers [default for up, init and ring --offline: cluster.config.json]',
    })
    .option('timeout', {
      alias: 't',
      type: 'string',
      requiresArg: true,
      defaultDescription: `${defaultTimeout}; a running scan, count or export may stall for 30s`,
      describe: 'Timeout for each operation',
    })
    .option('consistency', {
      choices: consistencies,
      describe: 'Read consistency level [default: the level of the bucket]',
    })
    .option('key-encoding', {
      choices: encodings,
      default: 'utf8' as const,
      describe: 'Encoding of keys in arguments and output',
    })
    .option('value-encoding', {
      choices: encodings,
      default: 'utf8' as const,
      describe: 'Encoding of values in arguments and output',
    })
    .option('state-dir', {
      type: 'string',
      requiresArg: true,
      describe: 'State directory of the local cluster [default: .ringraft]',
    });
}
