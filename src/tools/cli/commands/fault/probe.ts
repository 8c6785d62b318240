/** kvctl fault probe: tests connectivity between every pair of nats-servers. */
import { RingraftError } from '../../../../base/index.js';
import { counted } from '../../../../base/text/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import type { Command } from '../../frame/command.js';
import { faultGroundOf } from '../../parts/fault-injection.js';

const probeMs = 1000;

export const probe: Command = {
  command: 'probe',
  describe: 'Test connectivity between all nats-servers',
  async run(context) {
    const { io, args } = context;
    const ground = faultGroundOf(context);
    if (ground.control === undefined) {
      throw new RingraftError(
        'BAD_REQUEST',
        "probe requires a nats-server for each node. In the cluster's directory, run `kvctl down` and `kvctl up --topology clustered`",
      );
    }
    const reaches = await ground.control.probe(probeMs);
    if (args.output === 'json') {
      await write(io.out, json(reaches));
      return exitCodes.ok;
    }
    const colors = colorsFor(io.out, io.env);
    const names = [...new Set(reaches.map(({ from }) => from))];
    const cell = (from: string, to: string): string => {
      if (from === to) return '·';
      const reach = reaches.find((each) => each.from === from && each.to === to);
      if (reach?.reached !== true) return colors.red('-');
      return colors.green(`${(reach.afterMs ?? 0).toFixed(1)} ms`);
    };
    const rows = names.map((from) => [from, ...names.map((to) => cell(from, to))]);
    const columns = [{ name: 'FROM' }, ...names.map((name) => ({ name: `TO ${name}`, right: true }))];
    await write(io.out, table(columns, rows, colors));
    const silent = reaches.filter(({ reached }) => !reached).length;
    io.err.write(
      silent === 0
        ? 'every nats-server reaches every other\n'
        : `no message arrived in ${counted(silent, 'direction')}\n`,
    );
    return exitCodes.ok;
  },
};
