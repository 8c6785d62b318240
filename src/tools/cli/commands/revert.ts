/** kvctl revert: writes an older version of a key again. */
import { RingraftError } from '../../../base/index.js';
import { parseCount, shellWord, shortList } from '../../../base/text/index.js';
import type { HistoryResult } from '../../../client/core/index.js';
import { exitCodes } from '../../terminal/index.js';
import { type Command, text } from '../frame/command.js';
import { keepTtlOption, reportMissing, ttlOption, writeOptions } from '../parts/key-options.js';
import { reportWritten } from '../parts/key-writes.js';
import { advisedWrite } from '../parts/without-majority.js';

/** Explains why the history has no value with this revision. */
function notRevertible({ versions }: HistoryResult, revision: number, bucket: string, key: string): RingraftError {
  const kept = versions.filter(({ op }) => op === 'put').map((version) => String(version.revision));
  const problem = versions.some((version) => version.revision === revision)
    ? `revision ${revision} of ${shellWord(key)} is a deletion, and has no value`
    : `revision ${revision} of ${shellWord(key)} is not in its history`;
  const advice =
    versions.length > 1
      ? `The revisions with a value are ${shortList(kept.toReversed()) || 'gone'}`
      : `The key has no older version. A bucket keeps older versions only after kvctl bucket config ${bucket} --history N`;
  return new RingraftError('NOT_FOUND', `not reverted: ${problem}. ${advice}`);
}

export const revert: Command = advisedWrite({
  command: 'revert <key> <revision>',
  describe: 'Restore an older value of a key: writes it as a new version, also if the key was deleted',
  builder: (parser) =>
    parser
      .positional('key', { type: 'string', describe: 'The key' })
      .positional('revision', { type: 'string', describe: 'The revision to restore, as `kvctl history` lists it' })
      .option('ttl', ttlOption)
      .option('keep-ttl', keepTtlOption)
      .example('$0 revert -b settings theme 7', 'exit code 3 and no change if that revision is no longer kept'),
  async run(context, args) {
    const { bucket } = context.args;
    const { timeoutMs } = context;
    const name = text(args, 'key');
    const key = context.key(name);
    const revision = parseCount(text(args, 'revision'), 'the revision', 1);
    // For other writes, `revision` is a condition.
    const options = writeOptions(context, { ...args, revision: undefined });
    const client = await context.connectKeys();
    const history = await client.history(bucket, key, { timeoutMs, consistency: 'linearizable' });
    if (history === undefined) return reportMissing(context, name);
    const old = history.versions.find((version) => version.revision === revision);
    if (old?.op !== 'put') throw notRevertible(history, revision, bucket, name);
    await reportWritten(context, key, await client.put(bucket, key, old.value, options));
    return exitCodes.ok;
  },
});
