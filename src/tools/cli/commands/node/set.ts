/** kvctl node set: changes the weight, zone, host or region of a node. */
import { RingraftError } from '../../../../base/index.js';
import { parseWeight, parseZone } from '../../../../base/text/index.js';
import { order } from '../../../../client/admin/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type Command, optionalText } from '../../frame/command.js';
import { nodeArgument, nodeOf, report } from '../../parts/node-options.js';

export const set: Command = {
  command: 'set <node>',
  describe: 'Change the weight, zone, host or region of a node',
  builder: (parser) =>
    nodeArgument(parser)
      .option('weight', { type: 'string', requiresArg: true, describe: 'Its share of replicas, 1 is usual' })
      .option('zone', { type: 'string', requiresArg: true, describe: 'Replicas of a shard are spread over zones' })
      .option('host', {
        type: 'string',
        requiresArg: true,
        describe: "The machine that it shares with others; '': one of its own",
      })
      .option('region', {
        type: 'string',
        requiresArg: true,
        describe: "The data centre that its zone is in; '': none",
      })
      .example('$0 node set n2 --weight 2', 'twice as many replicas as the others')
      .example('$0 node set n2 --weight 2 --zone b', 'both at once')
      .example('$0 node set n2 --host m1 --region eu', 'it holds no shard that another node of m1 holds'),
  async run(context, args) {
    const node = nodeOf(args);
    const [weight, zone] = [optionalText(args, 'weight'), optionalText(args, 'zone')];
    const [host, region] = [optionalText(args, 'host'), optionalText(args, 'region')];
    if ((weight ?? zone ?? host ?? region) === undefined) {
      throw new RingraftError('BAD_REQUEST', 'say what should change: --weight 2, --zone b, --host m1 or --region eu');
    }
    const changes = {
      ...(weight === undefined ? {} : { weight: parseWeight(weight, '--weight') }),
      ...(zone === undefined ? {} : { zone: parseZone(zone, '--zone') }),
      ...(host === undefined ? {} : { host: host && parseZone(host, '--host', 'host') }),
      ...(region === undefined ? {} : { region: region && parseZone(region, '--region', 'region') }),
    };
    const client = await context.connect();
    const epoch = await order(client, { op: 'setNode', node, ...changes }, context.timeoutMs);
    const told = Object.entries(changes).map(([name, value]) => (value === '' ? `no ${name}` : `${name} ${value}`));
    await report(context, { node, epoch, ...changes }, `${node}: ${told.join(', ')} (epoch ${epoch})`);
    return exitCodes.ok;
  },
};
