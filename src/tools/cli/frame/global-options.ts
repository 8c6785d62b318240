/** The options that every command takes. */

import { encodings } from '../../../base/text/index.js';
import { consistencies } from '../../../client/direct/index.js';
import { defaultTimeout } from './context.js';
import { outputs } from './outputs.js';
import type { Argv } from './yargs.js';

export function globalOptions(parser: Argv): Argv {
  return parser
    .option('output', { alias: 'o', choices: outputs, describe: 'How to print', global: true })
    .option('bucket', { alias: 'b', type: 'string', default: 'default', requiresArg: true, describe: 'The bucket' })
    .option('server', {
      alias: 's',
      type: 'string',
      requiresArg: true,
      describe: 'NATS URL [default: the local cluster, else of --config]',
    })
    .option('cluster', {
      type: 'string',
      requiresArg: true,
      describe: 'Name of the cluster [default: from the configuration]',
    })
    .option('config', {
      alias: 'c',
      type: 'string',
      requiresArg: true,
      describe:
        'Configuration file, with the servers to ask [default of up, init, ring --offline: cluster.config.json]',
    })
    .option('timeout', {
      alias: 't',
      type: 'string',
      requiresArg: true,
      defaultDescription: `${defaultTimeout}; once scan, count or export has begun 30s without progress`,
      describe: 'Most an operation may take',
    })
    .option('consistency', {
      choices: consistencies,
      describe: 'Of reads [default: that of the bucket]',
    })
    .option('key-encoding', { choices: encodings, default: 'utf8' as const, describe: 'How keys are written' })
    .option('value-encoding', { choices: encodings, default: 'utf8' as const, describe: 'How values are written' })
    .option('state-dir', {
      type: 'string',
      requiresArg: true,
      describe: 'Where a local cluster lives [default: .ringraft]',
    });
}
