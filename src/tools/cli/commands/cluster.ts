/** kvctl cluster: `history` and `settings`, and the list of all subcommands in help order. */
import { formatTime } from '../../../base/text/index.js';
import { fetchMapHistory, fetchView } from '../../../router/admin-tasks/index.js';
import { option } from '../frame/arguments.js';
import { defineCommand } from '../frame/command.js';
import { settingRows } from '../options/cluster-settings.js';
import { countFrom } from '../options/parsers.js';
import { advice } from './cluster/advice.js';
import { levelText } from './cluster/feature-level.js';
import { growShards } from './cluster/grow-shards.js';
import { recover } from './cluster/recover.js';
import { rollingRestart } from './cluster/rolling-restart.js';
import { set } from './cluster/set.js';
import { status } from './cluster/status.js';

const history = defineCommand({
  name: 'history',
  describe: 'List the changes of the cluster map; oldest first',
  args: {
    limit: option('Maximum number of changes', { default: '20', parse: countFrom(1) }),
    before: option('Only changes before this epoch (version of the cluster map)', { parse: countFrom(1) }),
  },
  examples: [
    ['kvctl cluster history', 'show the last 20 changes'],
    ['kvctl cluster history --before 40 --limit 100', 'show older changes'],
    ['kvctl cluster history -o json', 'include the details of each change'],
  ],
  async run(context, args) {
    const { limit, before: beforeEpoch } = args;
    const { timeoutMs } = context;
    const client = await context.connect();
    const newestFirst = await fetchMapHistory(client, limit, beforeEpoch, timeoutMs);
    const changes = [...newestFirst].sort((a, b) => a.epoch - b.epoch);
    const rows = changes.map(({ epoch, atMs, kind, summary }) => [epoch, formatTime(atMs), kind, summary]);
    const columns = [{ name: 'EPOCH', right: true }, { name: 'TIME' }, { name: 'KIND' }, { name: 'SUMMARY' }];
    await context.print({ cluster: context.cluster, changes }, context.table(columns, rows));
    const oldestEpoch = changes[0]?.epoch ?? 0;
    if (changes.length >= limit && oldestEpoch > 1)
      context.remark(`to list older changes, use --before ${oldestEpoch}\n`);
  },
});

const settings = defineCommand({
  name: 'settings',
  describe: 'Show the cluster settings',
  examples: [['kvctl cluster settings', 'list the settings in the form that `cluster set` accepts']],
  async run(context) {
    const { timeoutMs } = context;
    const client = await context.connect();
    const { epoch, settings, replication, level } = await fetchView(client, timeoutMs);
    const defaults = { level: 0, leadersByLoad: true, autoSplit: false, leaders: 'spread', receivers: 'auto' } as const;
    const rows = settingRows({ ...defaults, replication, ...settings }).map(({ name, value, meaning }) => [
      name,
      value,
      meaning,
    ]);
    const columns = [{ name: 'SETTING' }, { name: 'VALUE' }, { name: '' }];
    await context.print(
      { cluster: context.cluster, epoch, settings, replication, level },
      `${context.table(columns, rows)}\nfeature level ${levelText(level)}\n`,
    );
  },
});

export const cluster = defineCommand({
  name: 'cluster',
  describe: 'Inspect and manage the cluster',
  subcommands: [status, advice, history, settings, set, growShards, rollingRestart, recover],
});
