/** kvctl cas: compare-and-swap on the value, the revision or the absence of a key. */

import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { operand, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { requestFlags } from '../../options/request-flags.js';
import { prepareWrite, reportWritten } from './key-writes.js';

export const cas = defineCommand({
  name: 'cas',
  describe: 'Compare and swap the value of a key: write only if the value or revision is as expected',
  takesData: true,
  args: {
    key: operand('The key'),
    value: operand('The expected value (with --revision or --absent: the new value)'),
    new: optionalOperand('The new value'),
    ...requestFlags('cas', {
      conditions: ['ifRevision', 'ifAbsent'],
      excludedOptions: ['lease'],
      needsLeader: true,
      help: { ifRevision: 'Expect this revision instead of a value' },
    }),
  },
  conflicts: ['ifRevision', 'ifAbsent'],
  examples: [
    ['kvctl cas state idle busy', 'change idle to busy; exit code 4 if the value is not idle'],
    ['kvctl cas state busy --revision 7', 'write only if the revision is 7'],
    ['kvctl cas lock me --absent --ttl 30s', 'a simple lock'],
  ],
  explainFailure: withWriteAdvice,
  async run(context, args) {
    const key = context.parseKey(args.key);
    const comparesValue = args.ifRevision === undefined && !args.ifAbsent;
    const replacement = args.new;
    if (comparesValue && replacement === undefined) {
      throw new RingraftError(
        'BAD_REQUEST',
        'cas requires the expected value and the new value, or the new value with --revision or --absent',
      );
    }
    if (!comparesValue && replacement !== undefined) {
      throw new RingraftError('BAD_REQUEST', 'with --revision or --absent, cas takes only the key and the new value');
    }
    const firstValue = context.parseValue(args.value);
    const value = replacement === undefined ? firstValue : context.parseValue(replacement);
    const { client, options } = await prepareWrite(context, args, [args.key]);
    const condition = comparesValue ? { ifValue: firstValue } : {};
    try {
      const writeResult = await client.put(context.args.bucket, key, value, { ...options, ...condition });
      await reportWritten(context, key, writeResult);
    } catch (error) {
      if (!isRingraftError(error, 'CONFLICT')) throw error;
      const currentRevision = Number(error.fields.revision ?? 0);
      const conflictText = comparesValue ? 'has another value' : args.ifAbsent ? 'already exists' : 'has changed';
      const stateText = currentRevision === 0 ? 'does not exist' : `${conflictText} (revision ${currentRevision})`;
      throw new RingraftError('CONFLICT', `not written: the key ${stateText}`, { fields: error.fields, cause: error });
    }
  },
});
