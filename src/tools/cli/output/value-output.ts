/** Prints a value as the entire output of a command. */

import { shellQuote } from '../../../base/text/index.js';
import type { GetResult } from '../../../client/core/index.js';
import { escapeValue, json, write } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import { keyFields, metadataFields, valueFields } from '../options/key-options.js';
import { siblingFields } from '../options/leaderless-options.js';

/**
 * Writes the exact bytes, unless the output is JSON, another encoding or a terminal. `extraFields` are additional JSON
 * fields.
 */
export async function writeValue(context: Context, key: Buffer, value: Buffer, extraFields: object): Promise<void> {
  const { out } = context.io;
  if (context.args.output === 'json') {
    await write(out, json({ ...keyFields(key), ...valueFields(value), ...extraFields }));
  } else if (context.args.valueEncoding !== 'utf8') {
    await write(out, `${context.valueText(value)}\n`);
  } else if (out.isTTY === true) {
    // End with a newline, so that the shell prompt starts on its own line.
    await write(out, escapeValue(value).replace(/(?<!\n)$/, '\n'));
  } else {
    await write(out, value);
  }
}

/** Prints each sibling on its own line, and shows on stderr the command that resolves the conflict. */
export async function writeSiblings(
  context: Context,
  key: Buffer,
  entry: GetResult,
  siblings: readonly Buffer[],
): Promise<void> {
  const { io, args } = context;
  if (args.output === 'json') {
    const extraFields = { ...siblingFields(siblings), ...metadataFields(entry) };
    await write(io.out, json({ ...keyFields(key), ...valueFields(entry.value), ...extraFields }));
    return;
  }
  for (const value of siblings) await write(io.out, `${context.valueText(value)}\n`);
  const resolveCommand = `kvctl -b ${args.bucket} put ${shellQuote(context.keyText(key))} VALUE --context=${entry.context}`;
  io.err.write(
    `kvctl: the key has ${siblings.length} siblings (concurrent values). To replace them with one value: ${resolveCommand}\n`,
  );
}
