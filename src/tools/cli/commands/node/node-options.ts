/** The node argument and the result output that the `kvctl node` commands share. */

import { parseNodeId } from '../../../../base/text/index.js';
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
