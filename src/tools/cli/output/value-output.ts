/** Prints a value as the entire output of a command. */

import { shellQuote } from '../../../base/text/index.js';
import type { GetResult } from '../../../protocol/calls/index.js';
import { escapeValue } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import { keyFields, metadataFields, valueFields } from '../options/key-options.js';
import { siblingFields } from '../options/leaderless-options.js';

/**
 * Writes the exact bytes, unless the output is JSON, another encoding or a terminal. `extraFields` are additional JSON
 * fields.
 */
export function writeValue(context: Context, key: Buffer, value: Buffer, extraFields: object): Promise<void> {
  return context.print({ ...keyFields(key), ...valueFields(value), ...extraFields }, () => {
    if (context.args.valueEncoding !== 'utf8') return `${context.valueText(value)}\n`;
    // On a terminal, end with a newline, so that the shell prompt starts on its own line.
    return context.io.out.isTTY === true ? escapeValue(value).replace(/(?<!\n)$/, '\n') : value;
  });
}

/** Prints each sibling on its own line, and shows on stderr the command that resolves the conflict. */
export async function writeSiblings(
  context: Context,
  key: Buffer,
  entry: GetResult,
  siblings: readonly Buffer[],
): Promise<void> {
  await context.print(
    { ...keyFields(key), ...valueFields(entry.value), ...siblingFields(siblings), ...metadataFields(entry) },
    siblings.map((value) => `${context.valueText(value)}\n`).join(''),
  );
  const resolveCommand = `kvctl -b ${context.args.bucket} put ${shellQuote(context.keyText(key))} VALUE --context=${entry.context}`;
  context.remark(
    `kvctl: the key has ${siblings.length} siblings (concurrent values). To replace them with one value: ${resolveCommand}\n`,
  );
}
