/** kvctl fault disk-slow: delays every disk write of a node. */
import { parseDuration } from '../../../../base/text/index.js';
import { type Command, text } from '../../frame/command.js';
import { inject, lastOptions, nodeMeant, nodeWords } from '../../parts/fault-injection.js';

export const diskSlow: Command = {
  command: 'disk-slow <node>',
  describe: 'Delay every disk write of a node',
  builder: (parser) =>
    lastOptions(parser.positional('node', { type: 'string', describe: nodeWords }))
      .option('delay', { type: 'string', default: '200ms', requiresArg: true, describe: 'Added delay per write' })
      .example('$0 fault disk-slow n1 --delay 500ms', 'simulate a failing disk'),
  async run(context, args) {
    const delayMs = parseDuration(text(args, 'delay'));
    return inject(context, args, { kind: 'disk-slow', node: await nodeMeant(context, text(args, 'node')), delayMs });
  },
};
