/** kvctl mset: stores several keys with one request. */

import { RingraftError } from '../../../../base/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { operands } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { writeResultFields } from '../../options/leaderless-options.js';
import { requestFlags } from '../../options/request-flags.js';
import { reportKeyOutcomes } from '../../options/several-keys.js';
import { prepareWrite } from './key-writes.js';

/** Returns every other word. Throws BAD_REQUEST unless the words are pairs with distinct keys. */
function keyNamesOf(words: readonly string[]): readonly string[] {
  if (words.length % 2 === 1) {
    throw new RingraftError(
      'BAD_REQUEST',
      `key ${JSON.stringify(words.at(-1))} has no value. Quote a value that contains spaces, and name a bucket with -b BUCKET`,
    );
  }
  const names = words.filter((_, index) => index % 2 === 0);
  const duplicateName = names.find((name, index) => names.indexOf(name) < index);
  if (duplicateName === undefined) return names;
  throw new RingraftError('BAD_REQUEST', `key ${JSON.stringify(duplicateName)} is given more than once`);
}

export const mset = defineCommand({
  name: 'mset',
  describe: 'Set the values of several keys (not atomic)',
  takesData: true,
  args: {
    pairs: operands('Keys and values, in turn', { isRequired: true }),
    ...requestFlags('put', { excludedOptions: ['requestId'] }),
  },
  examples: [['kvctl mset a 1 b 2 c 3', 'one request; for all or nothing, use kvctl txn']],
  explainFailure: withWriteAdvice,
  async run(context, args) {
    const { pairs: words } = args;
    const names = keyNamesOf(words);
    const keys = names.map((name) => context.parseKey(name));
    const entries = keys.map((key, index) => [key, context.parseValue(words[2 * index + 1] as string)] as const);
    const { client, options } = await prepareWrite(context, args, names);
    const outcomes = await client.putMany(context.args.bucket, entries, options);
    return reportKeyOutcomes(context, { names, keys, outcomes }, (writeResult) => ({
      item: writeResultFields(writeResult),
    }));
  },
});
