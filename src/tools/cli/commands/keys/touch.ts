/** kvctl touch: sets or removes the TTL of a key. */

import { RingraftError } from '../../../../base/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { type CliCommand, flagArg, optionalStringArg, stringArg } from '../../frame/command.js';
import { keyFields, reportKeyNotFound } from '../../options/key-options.js';
import { warnIfQuorumMissed, writeResultFields, writeResultText } from '../../options/leaderless-options.js';
import { leaderlessFlagNames, parseWriteOptions, withRequestFlags } from '../../options/request-flags.js';

export const touch: CliCommand = withWriteAdvice({
  command: 'touch <key>',
  describe: 'Set or remove the TTL of a key',
  takesData: true,
  builder: (parser) =>
    withRequestFlags(parser, 'touch', { help: { ttlMs: 'New TTL, counted from now (10s, 5m, 1h)' } })
      .positional('key', { type: 'string', describe: 'The key' })
      .option('forever', { type: 'boolean', describe: 'Remove the TTL' })
      .conflicts('ttl', 'forever')
      .example('$0 touch lock --ttl 30s', 'like EXPIRE in Redis; exit code 3 if the key does not exist')
      .example('$0 touch session --forever', 'like PERSIST in Redis'),
  commandLineOnly: leaderlessFlagNames,
  async run(context, args) {
    if (optionalStringArg(args, 'ttl') === undefined && !flagArg(args, 'forever')) {
      throw new RingraftError('BAD_REQUEST', 'touch requires --ttl DURATION or --forever');
    }
    const key = context.parseKey(stringArg(args, 'key'));
    const { ttlMs, ...options } = parseWriteOptions(context, args);
    const client = await context.connectKeyClient();
    const touchResult = await client.touch(context.args.bucket, key, ttlMs, options);
    const { found } = touchResult;
    const { output } = context.args;
    if (output === 'json')
      await write(context.io.out, json({ ...keyFields(key), found, ...writeResultFields(touchResult) }));
    else if (output === 'table' && found) await write(context.io.out, `${writeResultText(touchResult)}\n`);
    warnIfQuorumMissed(context, touchResult, 'stored on');
    return found ? exitCodes.ok : reportKeyNotFound(context, stringArg(args, 'key'));
  },
});
