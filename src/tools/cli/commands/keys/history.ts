/** kvctl history: lists the retained versions of a key. */

import { formatTime } from '../../../../base/text/index.js';
import type { KeptVersion } from '../../../../client/core/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import {
  consistencyFields,
  keyFields,
  reportKeyNotFound,
  valueFields,
  warnIfStale,
} from '../../options/key-options.js';
import { leaderlessFlagNames, parseReadOptions, withRequestFlags } from '../../options/request-flags.js';
import { formatValueCell } from '../../output/table-cells.js';

const columns = [{ name: 'REVISION', right: true }, { name: 'WRITTEN' }, { name: 'OP' }, { name: 'VALUE' }];

const rowOf = ({ revision, op, value, writtenAtMs, purged }: KeptVersion): readonly (string | number)[] => [
  revision,
  writtenAtMs === undefined ? '-' : formatTime(writtenAtMs),
  purged ? 'purge' : op,
  op === 'put' ? formatValueCell(value) : '',
];

const jsonItemOf = ({ value, ...version }: KeptVersion): object => ({
  ...version,
  ...(version.op === 'put' ? valueFields(value) : {}),
});

const lineOf = (context: Context, { revision, op, value, purged }: KeptVersion): string =>
  `${revision}\t${purged ? 'purge' : op}${op === 'put' ? `\t${context.valueText(value)}` : ''}\n`;

export const history: CliCommand = withReadAdvice({
  command: 'history <key>',
  describe: 'List the retained versions of a key; oldest first',
  takesData: true,
  readsHelpAsData: true,
  builder: (parser) =>
    withRequestFlags(parser, 'history', { help: { revision: 'Only versions up to this revision' } })
      .positional('key', { type: 'string', describe: 'The key' })
      .example('$0 history -b settings theme', 'includes deletions; the bucket sets how many versions are kept')
      .example('$0 history -b settings theme -o json', 'print the values in full')
      .example('$0 get -b settings theme --revision 7', 'read one version'),
  commandLineOnly: [...leaderlessFlagNames, 'revision'],
  async run(context, args) {
    const key = context.parseKey(stringArg(args, 'key'));
    const client = await context.connectKeyClient();
    const keyHistory = await client.history(context.args.bucket, key, parseReadOptions(context, args));
    if (keyHistory === undefined) return reportKeyNotFound(context, stringArg(args, 'key'));
    warnIfStale(context, keyHistory);
    const { versions, revision } = keyHistory;
    const { out, env } = context.io;
    const { output = 'table' } = context.args;
    if (output === 'json') {
      await write(
        out,
        json({ ...keyFields(key), versions: versions.map(jsonItemOf), revision, ...consistencyFields(keyHistory) }),
      );
    } else if (output === 'raw') await write(out, versions.map((version) => lineOf(context, version)).join(''));
    else await write(out, table(columns, versions.map(rowOf), colorsFor(out, env)));
    return exitCodes.ok;
  },
});
