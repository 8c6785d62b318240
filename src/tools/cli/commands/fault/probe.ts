/** kvctl fault probe: tests connectivity between every pair of nats-servers. */
import { RingraftError } from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import { colorsFor, table } from '../../../terminal/index.js';
import { defineCommand } from '../../frame/command.js';
import { faultTargetOf } from './fault-injection.js';

const probeTimeoutMs = 1000;

export const probe = defineCommand({
  name: 'probe',
  describe: 'Test connectivity between all nats-servers',
  async run(context) {
    const { io } = context;
    const faultTarget = faultTargetOf(context);
    if (faultTarget.control === undefined) {
      throw new RingraftError(
        'BAD_REQUEST',
        "probe requires a nats-server for each node. In the cluster's directory, run `kvctl down` and `kvctl up --topology clustered`",
      );
    }
    const probeResults = await faultTarget.control.probe(probeTimeoutMs);
    const colors = colorsFor(io.out, io.env);
    const serverNames = [...new Set(probeResults.map(({ from }) => from))];
    const cell = (from: string, to: string): string => {
      if (from === to) return '·';
      const probeResult = probeResults.find((result) => result.from === from && result.to === to);
      if (probeResult?.reached !== true) return colors.red('-');
      return colors.green(`${(probeResult.afterMs ?? 0).toFixed(1)} ms`);
    };
    const rows = serverNames.map((from) => [from, ...serverNames.map((to) => cell(from, to))]);
    const columns = [{ name: 'FROM' }, ...serverNames.map((name) => ({ name: `TO ${name}`, right: true }))];
    await context.print(probeResults, table(columns, rows, colors));
    const unreachedCount = probeResults.filter(({ reached }) => !reached).length;
    context.remark(
      unreachedCount === 0
        ? 'every nats-server reaches every other\n'
        : `no message arrived in ${pluralize(unreachedCount, 'direction')}\n`,
    );
  },
});
