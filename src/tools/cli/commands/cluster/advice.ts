/** kvctl cluster advice: recommends a number of nodes for the current load, with reasons. */

import { formatCount, pluralize } from '../../../../base/text/index.js';
import type { LoadView } from '../../../../protocol/wire/index.js';
import { type ScalingAdvice, scalingAdviceFor } from '../../../autoscale/index.js';
import { type Colors, colorsFor, table } from '../../../terminal/index.js';
import { defineCommand } from '../../frame/command.js';
import { clusterLoadPoller, parseLoadTargets, targetOptions } from '../scaling/load-targets.js';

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

export const advice = defineCommand({
  name: 'advice',
  describe: 'Recommend a number of nodes for the current load',
  args: targetOptions,
  examples: [
    ['kvctl cluster advice', 'based on CPU usage'],
    ['kvctl cluster advice --target-ops 20000', 'based on operations per second'],
  ],
  async run(context, args) {
    const targets = parseLoadTargets(args);
    const { io, timeoutMs } = context;
    const observation = await clusterLoadPoller(await context.connect(), timeoutMs)();
    const scalingAdvice = scalingAdviceFor(observation, targets);
    const { load } = observation.view;
    const lines = [
      verdictOf(scalingAdvice),
      ...scalingAdvice.reasons.map((reason) => `  ${reason}`),
      ...scalingAdvice.hints,
    ];
    const loadTable = load?.isComplete === true ? `\n${formatLoadTable(load, colorsFor(io.out, io.env))}` : '';
    await context.print(
      { cluster: context.cluster, ...scalingAdvice, shards: observation.shards, targets, load },
      `${lines.join('\n')}\n${loadTable}`,
    );
  },
});
