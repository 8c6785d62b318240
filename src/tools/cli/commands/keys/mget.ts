/** kvctl mget: prints the values of several keys. */

import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { escapeToOneLine, exitCodeOf, exitCodes } from '../../../terminal/index.js';
import { operands } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { keyFields, metadataFields, valueFields, warnIfStale } from '../../options/key-options.js';
import { siblingFields } from '../../options/leaderless-options.js';
import { parseReadOptions, requestFlags } from '../../options/request-flags.js';
import { formatKeyCell, formatRevisionCell, formatValueCell } from '../../output/table-cells.js';

export const mget = defineCommand({
  name: 'mget',
  describe: 'Get the values of several keys',
  takesData: true,
  onlyReads: true,
  args: {
    keys: operands('The keys', { isRequired: true }),
    ...requestFlags('get', { excludedOptions: ['revision'] }),
  },
  examples: [
    ['kvctl mget paris rome oslo', 'print the keys that exist; exit code 3 if any is missing'],
    ['kvctl mget paris rome -o json', 'include the revision or error of each key'],
  ],
  async run(context, args) {
    const names = args.keys;
    const keys = names.map((name) => context.parseKey(name));
    const client = await context.connectKeyClient();
    const rawLines: string[] = [];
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
          rows.push([formatKeyCell(context, key), formatRevisionCell(metadata), formatValueCell(context, sibling)]);
          rawLines.push(`${context.keyText(key)}\t${context.valueText(sibling)}\n`);
        }
        continue;
      }
      const notFoundError = new RingraftError('NOT_FOUND', `no such key: ${names[index]}`);
      const error = outcome?.ok === false ? outcome.error : notFoundError;
      if (!isRingraftError(error)) throw error;
      const { code, message, happened } = error;
      items.push({ ...keyFields(key), error: { code, message, happened } });
      context.remark(`kvctl: ${code}: ${escapeToOneLine(message)}\n`);
      exitCode = Math.max(exitCode, exitCodeOf(error));
    }
    const columns = [{ name: 'KEY' }, { name: 'REVISION', right: true }, { name: 'VALUE' }];
    await context.print(items, (format) =>
      format === 'raw' || rows.length === 0 ? rawLines.join('') : context.table(columns, rows),
    );
    return exitCode;
  },
});
