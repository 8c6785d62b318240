/** kvctl mget: prints the values of several keys. */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { colorsFor, exitCodeOf, exitCodes, inOneLine, json, table, write } from '../../terminal/index.js';
import { type Command, texts } from '../frame/command.js';
import { parserRules } from '../frame/yargs.js';
import { factFields, keyFields, readOptions, valueFields, warnIfStale, withReadOptions } from '../parts/key-options.js';
import { siblingFields, typedMerging } from '../parts/merging-options.js';
import { shownKey, shownRevision, shownValue } from '../parts/shown.js';

export const mget: Command = {
  command: 'mget <keys..>',
  describe: 'Get the values of several keys',
  builder: (parser) =>
    withReadOptions(parser)
      // Without this, yargs keeps only the last positional argument.
      .parserConfiguration({ ...parserRules, 'duplicate-arguments-array': true })
      .positional('keys', { type: 'string', array: true, describe: 'The keys' })
      .example('$0 mget paris rome oslo', 'print the keys that exist; exit code 3 if any is missing')
      .example('$0 mget paris rome -o json', 'include the revision or error of each key'),
  typedOnly: typedMerging,
  async run(context, args) {
    const names = texts(args, 'keys');
    const keys = names.map((name) => context.key(name));
    const client = await context.connectKeys();
    const { out } = context.io;
    const { output = 'table' } = context.args;
    const items: object[] = [];
    const rows: (readonly (string | number)[])[] = [];
    let exitCode: number = exitCodes.ok;
    const settled = await client.getMany(context.args.bucket, keys, readOptions(context, args));
    for (const [at, key] of keys.entries()) {
      const outcome = settled[at];
      if (outcome?.ok === true && outcome.result !== undefined) {
        const { value, siblings, ...facts } = outcome.result;
        warnIfStale(context, facts);
        items.push({ ...keyFields(key), ...valueFields(value), ...siblingFields(siblings), ...factFields(facts) });
        for (const each of siblings ?? [value]) {
          rows.push([shownKey(context, key), shownRevision(facts), shownValue(each)]);
          if (output === 'raw') await write(out, `${context.keyText(key)}\t${context.valueText(each)}\n`);
        }
        continue;
      }
      const missing = new RingraftError('NOT_FOUND', `no such key: ${names[at]}`);
      const error = outcome?.ok === false ? outcome.error : missing;
      if (!isRingraftError(error)) throw error;
      const { code, message, happened } = error;
      items.push({ ...keyFields(key), error: { code, message, happened } });
      if (output !== 'json') context.io.err.write(`kvctl: ${code}: ${inOneLine(message)}\n`);
      exitCode = Math.max(exitCode, exitCodeOf(error));
    }
    if (output === 'json') await write(out, json(items));
    const columns = [{ name: 'KEY' }, { name: 'REVISION', right: true }, { name: 'VALUE' }];
    if (output === 'table' && rows.length > 0) await write(out, table(columns, rows, colorsFor(out, context.io.env)));
    return exitCode;
  },
};
