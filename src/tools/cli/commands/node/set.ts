/** kvctl node set: changes the weight, zone, host or region of a node. */
import { RingraftError } from '../../../../base/index.js';
import { parseWeight, parseZone } from '../../../../base/text/index.js';
import { runAdminCommand } from '../../../../client/admin/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type CliCommand, optionalStringArg } from '../../frame/command.js';
import { parseNodeArgument, printResult, withNodeArgument } from './node-options.js';

export const set: CliCommand = {
  command: 'set <node>',
  describe: 'Change the weight, zone, host or region of a node',
  builder: (parser) =>
    withNodeArgument(parser)
      .option('weight', {
        type: 'string',
        requiresArg: true,
        describe: 'Weight of the node, which sets its share of replicas (normally 1)',
      })
      .option('zone', {
        type: 'string',
        requiresArg: true,
        describe: 'Zone of the node; the replicas of a shard are spread over zones',
      })
      .option('host', {
        type: 'string',
        requiresArg: true,
        describe: "Machine that the node shares with other nodes; '' for a dedicated one",
      })
      .option('region', {
        type: 'string',
        requiresArg: true,
        describe: "Region (data centre) of the node; '' for none",
      })
      .example('$0 node set n2 --weight 2', 'give n2 twice as many replicas as the other nodes')
      .example('$0 node set n2 --weight 2 --zone b', 'change weight and zone together')
      .example('$0 node set n2 --host m1 --region eu', 'declare that n2 runs on machine m1 in region eu'),
  async run(context, args) {
    const node = parseNodeArgument(args);
    const [weight, zone] = [optionalStringArg(args, 'weight'), optionalStringArg(args, 'zone')];
    const [host, region] = [optionalStringArg(args, 'host'), optionalStringArg(args, 'region')];
    if ((weight ?? zone ?? host ?? region) === undefined) {
      throw new RingraftError('BAD_REQUEST', 'node set requires at least one of --weight, --zone, --host and --region');
    }
    const changes = {
      ...(weight === undefined ? {} : { weight: parseWeight(weight, '--weight') }),
      ...(zone === undefined ? {} : { zone: parseZone(zone, '--zone') }),
      ...(host === undefined ? {} : { host: host && parseZone(host, '--host', 'host') }),
      ...(region === undefined ? {} : { region: region && parseZone(region, '--region', 'region') }),
    };
    const client = await context.connect();
    const epoch = await runAdminCommand(client, { op: 'setNode', node, ...changes }, context.timeoutMs);
    const changeTexts = Object.entries(changes).map(([name, value]) =>
      value === '' ? `no ${name}` : `${name} ${value}`,
    );
    await printResult(context, { node, epoch, ...changes }, `${node}: ${changeTexts.join(', ')}`);
    return exitCodes.ok;
  },
};
