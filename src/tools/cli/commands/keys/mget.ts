/** kvctl mget: prints the values of several keys. */

import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { colorsFor, escapeToOneLine, exitCodeOf, exitCodes, json, table, write } from '../../../terminal/index.js';
import { type CliCommand, stringListArg } from '../../frame/command.js';
import { parserConfiguration } from '../../frame/yargs.js';
import { keyFields, metadataFields, valueFields, warnIfStale } from '../../options/key-options.js';
import { siblingFields } from '../../options/leaderless-options.js';
import { leaderlessFlagNames, parseReadOptions, withRequestFlags } from '../../options/request-flags.js';
import { formatKeyCell, formatRevisionCell, formatValueCell } from '../../output/table-cells.js';

export const mget: CliCommand = {
  command: 'mget <keys..>',
  describe: 'Get the values of several keys',
  takesData: true,
  readsHelpAsData: true,
  builder: (parser) =>
    withRequestFlags(parser, 'get', { excludedOptions: ['revision'] })
      // Without this, yargs keeps only the last positional argument.
      .parserConfiguration({ ...parserConfiguration, 'duplicate-arguments-array': true })
      .positional('keys', { type: 'string', array: true, describe: 'The keys' })
      .example('$0 mget paris rome oslo', 'print the keys that exist; exit code 3 if any is missing')
      .example('$0 mget paris rome -o json', 'include the revision or error of each key'),
  commandLineOnly: leaderlessFlagNames,
  async run(context, args) {
    const names = stringListArg(args, 'keys');
    const keys = names.map((name) => context.parseKey(name));
    const client = await context.connectKeyClient();
    const { out } = context.io;
    const { output = 'table' } = context.args;
    const items: object[] = [];
    const rows: (readonly (string | number)[])[] = [];
    let exitCode: number = exitCodes.ok;
    const outcomes = await client.getMany(context.args.bucket, keys, parseReadOptions(context, args));
    for (const [index, key] of keys.entries()) {
      const outcome = outcomes[index];
      if (outcome?.ok === true && outcome.result !== undefined) {
        const { value, siblings, ...metadata } = outcome.result;
        warnIfStale(context, metadata);
        items.push({
          ...keyFields(key),
          ...valueFields(value),
          ...siblingFields(siblings),
          ...metadataFields(metadata),
        });
        for (const sibling of siblings ?? [value]) {
          rows.push([formatKeyCell(context, key), formatRevisionCell(metadata), formatValueCell(sibling)]);
          if (output === 'raw') await write(out, `${context.keyText(key)}\t${context.valueText(sibling)}\n`);
        }
        continue;
      }
      const notFoundError = new RingraftError('NOT_FOUND', `no such key: ${names[index]}`);
      const error = outcome?.ok === false ? outcome.error : notFoundError;
      if (!isRingraftError(error)) throw error;
      const { code, message, happened } = error;
      items.push({ ...keyFields(key), error: { code, message, happened } });
      if (output !== 'json') context.io.err.write(`kvctl: ${code}: ${escapeToOneLine(message)}\n`);
      exitCode = Math.max(exitCode, exitCodeOf(error));
    }
    if (output === 'json') await write(out, json(items));
    const columns = [{ name: 'KEY' }, { name: 'REVISION', right: true }, { name: 'VALUE' }];
    if (output === 'table' && rows.length > 0) await write(out, table(columns, rows, colorsFor(out, context.io.env)));
    return exitCode;
  },
};
