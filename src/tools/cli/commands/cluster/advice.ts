/** kvctl cluster advice: recommends a number of nodes for the current load, with reasons. */

import { counted, formatCount } from '../../../../base/text/index.js';
import type { LoadView } from '../../../../protocol/wire/index.js';
import { type Advice, adviceFor } from '../../../autoscale/index.js';
import { type Colors, colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import type { Command } from '../../frame/command.js';
import { loadPoller, targetOptions, targetsOf } from '../../parts/load-targets.js';

function verdictOf({ nodes, wantedNodes }: Advice): string {
  if (wantedNodes === nodes) return `keep ${counted(nodes, 'node')}`;
  const change = `${wantedNodes > nodes ? 'add' : 'remove'} ${counted(Math.abs(wantedNodes - nodes), 'node')}`;
  return `${change}: the cluster has ${nodes}, and needs ${wantedNodes}`;
}

function drawLoads({ nodes }: LoadView, colors: Colors): string {
  const columns = [{ name: 'NODE' }, { name: 'OPERATIONS/S', right: true }, { name: 'PROCESSOR', right: true }];
  const rows = nodes.map(({ node, operationsPerSecond, processorShare }) => [
    node,
    formatCount(operationsPerSecond),
    `${Math.round(100 * processorShare)} %`,
  ]);
  return table(columns, rows, colors);
}

export const advice: Command = {
  command: 'advice',
  describe: 'Recommend a number of nodes for the current load',
  builder: (parser) =>
    targetOptions(parser)
      .example('$0 cluster advice', 'based on CPU usage')
      .example('$0 cluster advice --target-ops 20000', 'based on operations per second'),
  async run(context, args) {
    const targets = targetsOf(args);
    const { io, timeoutMs } = context;
    const seen = await loadPoller(await context.connect(), timeoutMs)();
    const found = adviceFor(seen, targets);
    const { load } = seen.view;
    if (context.args.output === 'json') {
      await write(io.out, json({ cluster: context.cluster, ...found, shards: seen.shards, targets, load }));
      return exitCodes.ok;
    }
    const lines = [verdictOf(found), ...found.reasons.map((reason) => `  ${reason}`), ...found.hints];
    const loads = load?.isComplete === true ? `\n${drawLoads(load, colorsFor(io.out, io.env))}` : '';
    await write(io.out, `${lines.join('\n')}\n${loads}`);
    return exitCodes.ok;
  },
};
