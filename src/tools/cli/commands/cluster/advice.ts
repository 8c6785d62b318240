/** kvctl cluster advice: recommends a number of nodes for the current load, with reasons. */

import { formatCount, pluralize } from '../../../../base/text/index.js';
import type { LoadView } from '../../../../protocol/wire/index.js';
import { type ScalingAdvice, scalingAdviceFor } from '../../../autoscale/index.js';
import { type Colors, colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import type { CliCommand } from '../../frame/command.js';
import { clusterLoadPoller, parseLoadTargets, withTargetOptions } from '../scaling/load-targets.js';

function verdictOf({ nodes, wantedNodes }: ScalingAdvice): string {
  if (wantedNodes === nodes) return `keep ${pluralize(nodes, 'node')}`;
  const changeText = `${wantedNodes > nodes ? 'add' : 'remove'} ${pluralize(Math.abs(wantedNodes - nodes), 'node')}`;
  return `${changeText}: the cluster has ${nodes}, and needs ${wantedNodes}`;
}

function formatLoadTable({ nodes }: LoadView, colors: Colors): string {
  const columns = [{ name: 'NODE' }, { name: 'OPERATIONS/S', right: true }, { name: 'PROCESSOR', right: true }];
  const rows = nodes.map(({ node, operationsPerSecond, processorShare }) => [
    node,
    formatCount(operationsPerSecond),
    `${Math.round(100 * processorShare)} %`,
  ]);
  return table(columns, rows, colors);
}

export const advice: CliCommand = {
  command: 'advice',
  describe: 'Recommend a number of nodes for the current load',
  builder: (parser) =>
    withTargetOptions(parser)
      .example('$0 cluster advice', 'based on CPU usage')
      .example('$0 cluster advice --target-ops 20000', 'based on operations per second'),
  async run(context, args) {
    const targets = parseLoadTargets(args);
    const { io, timeoutMs } = context;
    const observation = await clusterLoadPoller(await context.connect(), timeoutMs)();
    const scalingAdvice = scalingAdviceFor(observation, targets);
    const { load } = observation.view;
    if (context.args.output === 'json') {
      await write(
        io.out,
        json({ cluster: context.cluster, ...scalingAdvice, shards: observation.shards, targets, load }),
      );
      return exitCodes.ok;
    }
    const lines = [
      verdictOf(scalingAdvice),
      ...scalingAdvice.reasons.map((reason) => `  ${reason}`),
      ...scalingAdvice.hints,
    ];
    const loadTable = load?.isComplete === true ? `\n${formatLoadTable(load, colorsFor(io.out, io.env))}` : '';
    await write(io.out, `${lines.join('\n')}\n${loadTable}`);
    return exitCodes.ok;
  },
};
