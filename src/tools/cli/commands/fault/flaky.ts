/** kvctl fault flaky: adds packet loss and latency to the link between two nodes. */
import { RingraftError } from '../../../../base/index.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import { parseDelay, parseLossRate } from './fault-arguments.js';
import { injectAndHealFault, resolveNodePair, withNodePair } from './fault-injection.js';

export const flaky: CliCommand = {
  command: 'flaky <a> <b>',
  describe: 'Add packet loss and latency between two nodes',
  builder: (parser) =>
    withNodePair(parser)
      .option('loss', { type: 'string', default: '0%', requiresArg: true, describe: 'Packet loss rate' })
      .option('delay', {
        type: 'string',
        default: '0ms',
        requiresArg: true,
        describe: 'Added latency: 50ms, or 50ms±20ms with jitter',
      })
      .example('$0 fault flaky n1 n2 --loss 20% --delay 50ms±20ms', 'TCP retransmits, so loss appears as delay'),
  async run(context, args) {
    const { delayMs, jitterMs } = parseDelay(stringArg(args, 'delay'));
    const lossShare = parseLossRate(stringArg(args, 'loss'));
    if (delayMs === 0 && lossShare === 0)
      throw new RingraftError('BAD_REQUEST', 'flaky requires --loss or --delay, such as --loss 20% or --delay 50ms');
    return injectAndHealFault(context, args, {
      kind: 'flaky',
      nodes: await resolveNodePair(context, args),
      lossShare,
      delayMs,
      jitterMs,
    });
  },
};
