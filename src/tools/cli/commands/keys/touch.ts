/** kvctl touch: sets or removes the TTL of a key. */

import { RingraftError } from '../../../../base/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { flag, operand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { keyFields, reportKeyNotFound } from '../../options/key-options.js';
import { warnIfQuorumMissed, writeResultFields, writeResultText } from '../../options/leaderless-options.js';
import { requestFlags } from '../../options/request-flags.js';
import { prepareWrite } from './key-writes.js';

export const touch = defineCommand({
  name: 'touch',
  describe: 'Set or remove the TTL of a key',
  takesData: true,
  args: {
    key: operand('The key'),
    ...requestFlags('touch', { help: { ttlMs: 'New TTL, counted from now (10s, 5m, 1h)' } }),
    forever: flag('Remove the TTL'),
  },
  conflicts: ['ttlMs', 'forever'],
  examples: [
    ['kvctl touch lock --ttl 30s', 'like EXPIRE in Redis; exit code 3 if the key does not exist'],
    ['kvctl touch session --forever', 'like PERSIST in Redis'],
  ],
  explainFailure: withWriteAdvice,
  async run(context, args) {
    if (args.ttlMs === undefined && !args.forever) {
      throw new RingraftError('BAD_REQUEST', 'touch requires --ttl DURATION or --forever');
    }
    const key = context.parseKey(args.key);
    const { client, options } = await prepareWrite(context, args, [args.key]);
    const { ttlMs, ...otherOptions } = options;
    const touchResult = await client.touch(context.args.bucket, key, ttlMs, otherOptions);
    const { found } = touchResult;
    await context.print({ ...keyFields(key), found, ...writeResultFields(touchResult) }, (format) =>
      format === 'table' && found ? `${writeResultText(touchResult)}\n` : '',
    );
    warnIfQuorumMissed(context, touchResult, 'stored on');
    return found ? exitCodes.ok : reportKeyNotFound(context, args.key);
  },
});
