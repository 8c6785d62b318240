/** kvctl history: lists the retained versions of a key. */

import { isRingraftError } from '../../../../base/index.js';
import { formatTime } from '../../../../base/text/index.js';
import type { KeptVersion } from '../../../../protocol/calls/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import { operand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import {
  consistencyFields,
  keyFields,
  reportKeyNotFound,
  valueFields,
  warnIfStale,
} from '../../options/key-options.js';
import { parseReadOptions, requestFlags } from '../../options/request-flags.js';
import { formatValueCell } from '../../output/table-cells.js';

const columns = [{ name: 'REVISION', right: true }, { name: 'WRITTEN' }, { name: 'OP' }, { name: 'VALUE' }];

const rowOf = (
  context: Context,
  { revision, op, value, writtenAtMs, purged }: KeptVersion,
): readonly (string | number)[] => [
  revision,
  writtenAtMs === undefined ? '-' : formatTime(writtenAtMs),
  purged ? 'purge' : op,
  op === 'put' ? formatValueCell(context, value) : '',
];

const jsonItemOf = ({ value, ...version }: KeptVersion): object => ({
  ...version,
  ...(version.op === 'put' ? valueFields(value) : {}),
});

const lineOf = (context: Context, { revision, op, value, purged }: KeptVersion): string =>
  `${revision}\t${purged ? 'purge' : op}${op === 'put' ? `\t${context.valueText(value)}` : ''}\n`;

/** A failure to find out must not fail a read that has succeeded. */
async function remarkIfHistoryIsOff(context: Context, key: Buffer): Promise<void> {
  const name = context.args.bucket;
  try {
    const { bucket } = await lookUpBucket(context, name, key);
    if (bucket === undefined || (bucket.history ?? 1) > 1) return;
    context.remark(
      `bucket ${name} keeps only the current version. To keep more from now on, run \`kvctl bucket config ${name} --history 10\`\n`,
    );
  } catch (error) {
    if (!isRingraftError(error)) throw error;
  }
}

export const history = defineCommand({
  name: 'history',
  describe: 'List the retained versions of a key; oldest first',
  takesData: true,
  onlyReads: true,
  args: {
    key: operand('The key'),
    ...requestFlags('history', { help: { revision: 'Only versions up to this revision' } }),
  },
  examples: [
    ['kvctl history -b settings theme', 'includes deletions; the bucket sets how many versions are kept'],
    ['kvctl history -b settings theme -o json', 'print the values in full'],
    ['kvctl get -b settings theme --revision 7', 'read one version'],
  ],
  explainFailure: withReadAdvice,
  async run(context, args) {
    const key = context.parseKey(args.key);
    const client = await context.connectKeyClient();
    const keyHistory = await client.history(context.args.bucket, key, parseReadOptions(context, args));
    if (keyHistory === undefined) return reportKeyNotFound(context, args.key);
    warnIfStale(context, keyHistory);
    const { versions, revision } = keyHistory;
    await context.print(
      { ...keyFields(key), versions: versions.map(jsonItemOf), revision, ...consistencyFields(keyHistory) },
      (format) =>
        format === 'raw'
          ? versions.map((version) => lineOf(context, version)).join('')
          : context.table(
              columns,
              versions.map((version) => rowOf(context, version)),
            ),
    );
    const gapEnd = versions.find(({ afterGap }) => afterGap);
    if (gapEnd !== undefined && !context.wantsJson)
      context.io.err.write(
        `kvctl: versions before revision ${gapEnd.revision} were dropped, because the versions of one key can have at most 900,000 bytes together\n`,
      );
    if (versions.length === 1 && context.args.output !== 'raw') await remarkIfHistoryIsOff(context, key);
    return exitCodes.ok;
  },
});
