/** kvctl cas: compare-and-swap on the value, the revision or the absence of a key. */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { exitCodes } from '../../terminal/index.js';
import { type Command, flag, optionalText, text } from '../frame/command.js';
import { keepTtlOption, ttlOption, withRequestId, writeOptions } from '../parts/key-options.js';
import { reportWritten } from '../parts/key-writes.js';
import { advisedWrite } from '../parts/without-majority.js';

export const cas: Command = advisedWrite({
  command: 'cas <key> <value> [new]',
  describe: 'Compare and swap the value of a key: write only if the value or revision is as expected',
  builder: (parser) =>
    withRequestId(parser)
      .positional('key', { type: 'string', describe: 'The key' })
      .positional('value', {
        type: 'string',
        describe: 'The expected value (with --revision or --absent: the new value)',
      })
      .positional('new', { type: 'string', describe: 'The new value' })
      .option('revision', { type: 'string', requiresArg: true, describe: 'Expect this revision instead of a value' })
      .option('absent', { type: 'boolean', describe: 'Write only if the key does not exist' })
      .option('ttl', ttlOption)
      .option('keep-ttl', keepTtlOption)
      .conflicts('revision', 'absent')
      .example('$0 cas state idle busy', 'change idle to busy; exit code 4 if the value is not idle')
      .example('$0 cas state busy --revision 7', 'write only if the revision is 7')
      .example('$0 cas lock me --absent --ttl 30s', 'a simple lock'),
  async run(context, args) {
    const key = context.key(text(args, 'key'));
    const byValue = optionalText(args, 'revision') === undefined && !flag(args, 'absent');
    const replacement = optionalText(args, 'new');
    if (byValue && replacement === undefined) {
      throw new RingraftError(
        'BAD_REQUEST',
        'cas requires the expected value and the new value, or the new value with --revision or --absent',
      );
    }
    if (!byValue && replacement !== undefined) {
      throw new RingraftError('BAD_REQUEST', 'with --revision or --absent, cas takes only the key and the new value');
    }
    const first = context.value(text(args, 'value'));
    const value = replacement === undefined ? first : context.value(replacement);
    const options = { ...writeOptions(context, args), ...(byValue ? { ifValue: first } : {}) };
    const client = await context.connectKeys();
    try {
      const written = await client.put(context.args.bucket, key, value, options);
      await reportWritten(context, key, written);
      return exitCodes.ok;
    } catch (error) {
      if (!isRingraftError(error, 'CONFLICT')) throw error;
      const found = Number(error.fields.revision ?? 0);
      const state = byValue ? 'has another value' : flag(args, 'absent') ? 'already exists' : 'has changed';
      const now = found === 0 ? 'does not exist' : `${state} (revision ${found})`;
      throw new RingraftError('CONFLICT', `not written: the key ${now}`, { fields: error.fields, cause: error });
    }
  },
});
