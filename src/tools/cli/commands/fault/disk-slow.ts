/** kvctl fault disk-slow: delays every disk write of a node. */
import { parseDuration } from '../../../../base/text/index.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import { injectAndHealFault, nodeArgumentHelp, resolveNode, withDurationOptions } from './fault-injection.js';

export const diskSlow: CliCommand = {
  command: 'disk-slow <node>',
  describe: 'Delay every disk write of a node',
  builder: (parser) =>
    withDurationOptions(parser.positional('node', { type: 'string', describe: nodeArgumentHelp }))
      .option('delay', { type: 'string', default: '200ms', requiresArg: true, describe: 'Added delay per write' })
      .example('$0 fault disk-slow n1 --delay 500ms', 'simulate a failing disk'),
  async run(context, args) {
    const delayMs = parseDuration(stringArg(args, 'delay'));
    return injectAndHealFault(context, args, {
      kind: 'disk-slow',
      node: await resolveNode(context, stringArg(args, 'node')),
      delayMs,
    });
  },
};
