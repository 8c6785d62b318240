/** A value as the whole output of a command. */

import { shellWord } from '../../../base/text/index.js';
import type { GetResult } from '../../../client/direct/index.js';
import { json, valueInLines, write } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import { factFields, keyFields, valueFields } from './key-options.js';
import { siblingFields } from './merging-options.js';

/** Byte for byte, unless somebody asks for another form. `facts`: what JSON has beside it. */
export async function writeValue(context: Context, key: Buffer, value: Buffer, facts: object): Promise<void> {
  const { out } = context.io;
  if (context.args.output === 'json') {
    await write(out, json({ ...keyFields(key), ...valueFields(value), ...facts }));
  } else if (context.args.valueEncoding !== 'utf8') {
    await write(out, `${context.valueText(value)}\n`);
  } else if (out.isTTY === true) {
    // A prompt should not stand behind the value.
    await write(out, valueInLines(value).replace(/(?<!\n)$/, '\n'));
  } else {
    await write(out, value);
  }
}

/** Several values that stand side by side, each on a line of its own; and how they become one. */
export async function writeSiblings(
  context: Context,
  key: Buffer,
  found: GetResult,
  siblings: readonly Buffer[],
): Promise<void> {
  const { io, args } = context;
  if (args.output === 'json') {
    const facts = { ...siblingFields(siblings), ...factFields(found) };
    await write(io.out, json({ ...keyFields(key), ...valueFields(found.value), ...facts }));
    return;
  }
  for (const value of siblings) await write(io.out, `${context.valueText(value)}\n`);
  const how = `kvctl -b ${args.bucket} put ${shellWord(context.keyText(key))} VALUE --context=${found.context}`;
  io.err.write(`kvctl: ${siblings.length} values stand side by side; one takes their place: ${how}\n`);
}
