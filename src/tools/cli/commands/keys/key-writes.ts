/** Reads the value for a write (from the argument, a file or standard input), and prints the write's result. */
import { readFile } from 'node:fs/promises';
import { messageOf, RingraftError } from '../../../../base/index.js';
import type { PutResult } from '../../../../client/core/index.js';
import { readAll } from '../../../terminal/index.js';
import type { Context } from '../../frame/context.js';
import { keyFields } from '../../options/key-options.js';
import { warnIfQuorumMissed, writeResultFields, writeResultText } from '../../options/leaderless-options.js';

type ValueSource = { readonly value?: string | undefined; readonly fromFile?: string | undefined };

export async function readValue(context: Context, { value, fromFile: file }: ValueSource): Promise<Buffer> {
  if (file !== undefined && value !== undefined) {
    throw new RingraftError('BAD_REQUEST', 'a value cannot be combined with --from-file. Pass one or the other');
  }
  if (file !== undefined) {
    return readFile(file).catch((cause: unknown) => {
      throw new RingraftError('BAD_REQUEST', `cannot read ${file}: ${messageOf(cause)}`, { cause });
    });
  }
  if (value !== undefined) return context.parseValue(value);
  const { in: input } = context.io;
  if (input.isTTY === true)
    context.warn('reading the value from standard input; end it with Ctrl-D, or cancel with Ctrl-C');
  const bytes = await readAll(input);
  // The command before a pipe may have failed, or the value may have been read as an option.
  if (bytes.length === 0 && !context.signal.aborted)
    context.warn('the value is empty, because standard input is empty');
  return bytes;
}

export async function reportWritten(context: Context, key: Buffer, writeResult: PutResult): Promise<void> {
  await context.print({ ...keyFields(key), ...writeResultFields(writeResult) }, (format) =>
    format === 'table' ? `${writeResultText(writeResult)}\n` : '',
  );
  warnIfQuorumMissed(context, writeResult, 'stored on');
}
