/** kvctl cas: compare-and-swap on the value, the revision or the absence of a key. */

import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { type CliCommand, flagArg, optionalStringArg, stringArg } from '../../frame/command.js';
import { parseWriteOptions, withRequestFlags } from '../../options/request-flags.js';
import { reportWritten } from './key-writes.js';

export const cas: CliCommand = withWriteAdvice({
  command: 'cas <key> <value> [new]',
  describe: 'Compare and swap the value of a key: write only if the value or revision is as expected',
  takesData: true,
  builder: (parser) =>
    withRequestFlags(parser, 'cas', {
      conditions: ['ifRevision', 'ifAbsent'],
      excludedOptions: ['lease'],
      needsLeader: true,
      help: { ifRevision: 'Expect this revision instead of a value' },
    })
      .positional('key', { type: 'string', describe: 'The key' })
      .positional('value', {
        type: 'string',
        describe: 'The expected value (with --revision or --absent: the new value)',
      })
      .positional('new', { type: 'string', describe: 'The new value' })
      .conflicts('revision', 'absent')
      .example('$0 cas state idle busy', 'change idle to busy; exit code 4 if the value is not idle')
      .example('$0 cas state busy --revision 7', 'write only if the revision is 7')
      .example('$0 cas lock me --absent --ttl 30s', 'a simple lock'),
  async run(context, args) {
    const key = context.parseKey(stringArg(args, 'key'));
    const comparesValue = optionalStringArg(args, 'revision') === undefined && !flagArg(args, 'absent');
    const replacement = optionalStringArg(args, 'new');
    if (comparesValue && replacement === undefined) {
      throw new RingraftError(
        'BAD_REQUEST',
        'cas requires the expected value and the new value, or the new value with --revision or --absent',
      );
    }
    if (!comparesValue && replacement !== undefined) {
      throw new RingraftError('BAD_REQUEST', 'with --revision or --absent, cas takes only the key and the new value');
    }
    const firstValue = context.parseValue(stringArg(args, 'value'));
    const value = replacement === undefined ? firstValue : context.parseValue(replacement);
    const options = { ...parseWriteOptions(context, args), ...(comparesValue ? { ifValue: firstValue } : {}) };
    const client = await context.connectKeyClient();
    try {
      const writeResult = await client.put(context.args.bucket, key, value, options);
      await reportWritten(context, key, writeResult);
      return exitCodes.ok;
    } catch (error) {
      if (!isRingraftError(error, 'CONFLICT')) throw error;
      const currentRevision = Number(error.fields.revision ?? 0);
      const conflictText = comparesValue
        ? 'has another value'
        : flagArg(args, 'absent')
          ? 'already exists'
          : 'has changed';
      const stateText = currentRevision === 0 ? 'does not exist' : `${conflictText} (revision ${currentRevision})`;
      throw new RingraftError('CONFLICT', `not written: the key ${stateText}`, { fields: error.fields, cause: error });
    }
  },
});
