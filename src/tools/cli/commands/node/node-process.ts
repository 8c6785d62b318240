/** Shared code of the commands that start and stop single local nodes. */
import { parseDuration } from '../../../../base/text/index.js';
import { type Arguments, stringArg } from '../../frame/command.js';
import type { Argv } from '../../frame/yargs.js';

export const manualStopAdvice = "stop the node's process with SIGTERM";

export const manualStartAdvice = "start kvd on the node's machine";

export const withWaitTimeout = (parser: Argv, defaultTimeout: string): Argv =>
  parser.option('wait-timeout', {
    type: 'string',
    default: defaultTimeout,
    requiresArg: true,
    describe: 'Maximum time to wait',
  });

export const parseWaitTimeout = (args: Arguments): number => parseDuration(stringArg(args, 'waitTimeout'));
