/** The arguments, advice and output that the `kvctl node` commands share. */

import { parseDuration, parseNodeId } from '../../../../base/text/index.js';
import { json, write } from '../../../terminal/index.js';
import { type Arguments, stringArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import type { Argv } from '../../frame/yargs.js';

export const withNodeArgument = (parser: Argv): Argv =>
  parser.positional('node', { type: 'string', describe: 'Node name' });

export const parseNodeArgument = (args: Arguments): string => parseNodeId(stringArg(args, 'node'), 'the node');

export async function printResult({ io, args }: Context, data: object, line: string): Promise<void> {
  await write(io.out, args.output === 'json' ? json(data) : `${line}\n`);
}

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
