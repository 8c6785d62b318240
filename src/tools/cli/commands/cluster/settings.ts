/** kvctl cluster settings: shows the cluster settings. */
import { supports } from '../../../../base/index.js';
import { fetchView } from '../../../../client/admin/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import type { CliCommand } from '../../frame/command.js';
import { settingRows } from '../../options/cluster-settings.js';
import { levelText } from './feature-level.js';

export const settings: CliCommand = {
  command: 'settings',
  describe: 'Show the cluster settings',
  builder: (parser) =>
    parser.example('$0 cluster settings', 'list the settings in the form that `cluster set` accepts'),
  async run(context) {
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const { epoch, settings, replication, level, load } = await fetchView(client, timeoutMs);
    if (context.args.output === 'json') {
      await write(io.out, json({ cluster: context.cluster, epoch, settings, replication, level }));
      return exitCodes.ok;
    }
    const defaults = { ...(level && { level: 0 }), ...(load && { leadersByLoad: true, autoSplit: false }) };
    const defaultModes =
      level && supports(level.highest, 'packedLeaders') && ({ leaders: 'spread', receivers: 'auto' } as const);
    const effectiveSettings = {
      ...defaults,
      ...defaultModes,
      ...(replication !== undefined && { replication }),
      ...settings,
    };
    const rows = settingRows(effectiveSettings).map(({ name, value, meaning }) => [name, value, meaning]);
    const columns = [{ name: 'SETTING' }, { name: 'VALUE' }, { name: '' }];
    await write(io.out, table(columns, rows, colorsFor(io.out, io.env)));
    if (level !== undefined) await write(io.out, `\nfeature level ${levelText(level)}\n`);
    return exitCodes.ok;
  },
};
