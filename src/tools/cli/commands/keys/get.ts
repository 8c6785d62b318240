/** kvctl get: prints the value of a key. */

import { exitCodes } from '../../../terminal/index.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import { operand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { metadataFields, reportKeyNotFound, warnIfStale } from '../../options/key-options.js';
import { parseReadOptions, requestFlags } from '../../options/request-flags.js';
import { writeSiblings, writeValue } from '../../output/value-output.js';

export const get = defineCommand({
  name: 'get',
  describe: 'Get the value of a key',
  takesData: true,
  onlyReads: true,
  args: { key: operand('The key'), ...requestFlags('get') },
  examples: [
    ['kvctl get paris', 'print the raw value'],
    ['kvctl get -b cities FR/11/Paris -o json', 'include the revision and the consistency level'],
    ['kvctl get cart -o json', 'leaderless: print all siblings and their causal context'],
    ['kvctl get paris --consistency one --max-staleness 2s', 'read from any replica that is at most 2s behind'],
    ['kvctl get -b settings theme --revision 7', 'read an older version that `kvctl history` lists'],
  ],
  explainFailure: withReadAdvice,
  async run(context, args) {
    const key = context.parseKey(args.key);
    const client = await context.connectKeyClient();
    const entry = await client.get(context.args.bucket, key, parseReadOptions(context, args));
    if (entry === undefined) return reportKeyNotFound(context, args.key);
    warnIfStale(context, entry);
    const { value, siblings } = entry;
    if (siblings === undefined) await writeValue(context, key, value, metadataFields(entry));
    else await writeSiblings(context, key, entry, siblings);
    return exitCodes.ok;
  },
});
