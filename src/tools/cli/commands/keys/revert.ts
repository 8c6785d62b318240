/** kvctl revert: writes an older version of a key again. */

import { RingraftError } from '../../../../base/index.js';
import { formatShortList, shellQuote } from '../../../../base/text/index.js';
import { withKeptLifetime } from '../../../../client/core/index.js';
import type { HistoryResult } from '../../../../protocol/calls/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { operand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { reportKeyNotFound } from '../../options/key-options.js';
import { countFrom } from '../../options/parsers.js';
import { requestFlags } from '../../options/request-flags.js';
import { prepareWrite, reportWritten } from './key-writes.js';

/** Explains why the history has no value with this revision. */
function notRevertibleError({ versions }: HistoryResult, revision: number, bucket: string, key: string): RingraftError {
  const revertibleRevisions = versions.filter(({ op }) => op === 'put').map((version) => String(version.revision));
  const problem = versions.some((version) => version.revision === revision)
    ? `revision ${revision} of ${shellQuote(key)} is a deletion, and has no value`
    : `revision ${revision} of ${shellQuote(key)} is not in its history`;
  const advice =
    versions.length > 1
      ? `The revisions with a value are ${formatShortList(revertibleRevisions.toReversed()) || 'gone'}`
      : `The key has no older version. A bucket keeps older versions only after kvctl bucket config ${bucket} --history N`;
  return new RingraftError('NOT_FOUND', `not reverted: ${problem}. ${advice}`);
}

export const revert = defineCommand({
  name: 'revert',
  describe: 'Restore an older value of a key: writes it as a new version, also if the key was deleted',
  takesData: true,
  args: {
    ...requestFlags('put', { excludedOptions: ['requestId', 'lease', 'keepLifetime'], needsLeader: true }),
    key: operand('The key'),
    revision: operand('The revision to restore, as `kvctl history` lists it', { parse: countFrom(1) }),
  },
  examples: [['kvctl revert -b settings theme 7', 'exit code 3 and no change if that revision is no longer kept']],
  explainFailure: withWriteAdvice,
  async run(context, args) {
    const { bucket } = context.args;
    const { timeoutMs } = context;
    const name = args.key;
    const key = context.parseKey(name);
    const { revision } = args;
    const { client, options } = await prepareWrite(context, args, [name]);
    const history = await client.history(bucket, key, { timeoutMs, consistency: 'linearizable' });
    if (history === undefined) return reportKeyNotFound(context, name);
    const oldVersion = history.versions.find((version) => version.revision === revision);
    if (oldVersion?.op !== 'put') throw notRevertibleError(history, revision, bucket, name);
    const putOptions = await withKeptLifetime(client, bucket, key, { ...options, timeoutMs });
    await reportWritten(context, key, await client.put(bucket, key, oldVersion.value, putOptions));
    return exitCodes.ok;
  },
});
