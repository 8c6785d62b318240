/** kvctl exists: checks whether a key exists. */
import { exitCodes, json, write } from '../../terminal/index.js';
import { type Command, text } from '../frame/command.js';
import { factFields, keyFields, readOptions, warnIfStale, withReadOptions } from '../parts/key-options.js';
import { typedMerging } from '../parts/merging-options.js';
import { advisedRead } from '../parts/without-majority.js';

export const exists: Command = advisedRead({
  command: 'exists <key>',
  describe: 'Check whether a key exists',
  builder: (parser) =>
    withReadOptions(parser.positional('key', { type: 'string', describe: 'The key' }))
      .example('$0 exists paris', 'print true, or false with exit code 3')
      .example('$0 exists paris -o json', 'include the revision'),
  typedOnly: typedMerging,
  async run(context, args) {
    const key = context.key(text(args, 'key'));
    const client = await context.connectKeys();
    const found = await client.exists(context.args.bucket, key, readOptions(context, args));
    if (found !== undefined) warnIfStale(context, found);
    const isThere = found !== undefined;
    const facts = found === undefined ? {} : factFields(found);
    const isJson = context.args.output === 'json';
    await write(context.io.out, isJson ? json({ ...keyFields(key), found: isThere, ...facts }) : `${isThere}\n`);
    return isThere ? exitCodes.ok : exitCodes.notFound;
  },
});
