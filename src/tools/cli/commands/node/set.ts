/** kvctl node set: changes the weight, zone, host or region of a node. */
import { RingraftError } from '../../../../base/index.js';
import { parseWeight, parseZone } from '../../../../base/text/index.js';
import { runAdminCommand } from '../../../../router/admin-tasks/index.js';
import { option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { nodeOperand } from './node-options.js';

export const set = defineCommand({
  name: 'set',
  describe: 'Change the weight, zone, host or region of a node',
  args: {
    node: nodeOperand,
    weight: option('Weight of the node, which sets its share of replicas (normally 1)', { parse: parseWeight }),
    zone: option('Zone of the node; the replicas of a shard are spread over zones', { parse: parseZone }),
    // Two names are joined into one that is refused, so that neither is dropped silently.
    host: option("Machine that the node shares with other nodes; '' to have it detected", {
      repeats: true,
      parse: (text, label) => text && parseZone(text, label, 'host'),
    }),
    region: option("Region (data centre) of the node; '' for none", {
      parse: (text, label) => text && parseZone(text, label, 'region'),
    }),
  },
  examples: [
    ['kvctl node set n2 --weight 2', 'give n2 twice as many replicas as the other nodes'],
    ['kvctl node set n2 --weight 2 --zone b', 'change weight and zone together'],
    ['kvctl node set n2 --host m1 --region eu', 'declare that n2 runs on machine m1 in region eu'],
  ],
  async run(context, args) {
    const { node, weight, zone, host, region } = args;
    if ((weight ?? zone ?? host ?? region) === undefined) {
      throw new RingraftError('BAD_REQUEST', 'node set requires at least one of --weight, --zone, --host and --region');
    }
    const changes = {
      ...(weight !== undefined && { weight }),
      ...(zone !== undefined && { zone }),
      ...(host !== undefined && { host }),
      ...(region !== undefined && { region }),
    };
    const client = await context.connect();
    const epoch = await runAdminCommand(client, { op: 'setNode', node, ...changes }, context.timeoutMs);
    const changeTexts = Object.entries(changes).map(([name, value]) =>
      value === '' ? `no ${name}` : `${name} ${value}`,
    );
    await context.printLine({ node, epoch, ...changes }, `${node}: ${changeTexts.join(', ')}`);
  },
});
