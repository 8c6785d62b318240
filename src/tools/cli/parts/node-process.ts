/** Shared code of the commands that start and stop single local nodes. */
import { parseDuration } from '../../../base/text/index.js';
import { type Arguments, text } from '../frame/command.js';
import type { Argv } from '../frame/yargs.js';

export const withSigterm = "stop the node's process with SIGTERM";

export const startElsewhere = "start kvd on the node's machine";

export const timeoutOption = (parser: Argv, usual: string): Argv =>
  parser.option('wait-timeout', {
    type: 'string',
    default: usual,
    requiresArg: true,
    describe: 'Maximum time to wait',
  });

export const timeoutOf = (args: Arguments): number => parseDuration(text(args, 'waitTimeout'));
