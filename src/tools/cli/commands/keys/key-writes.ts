/** The steps that all writes of keys share: reading the value, checking the line, and printing the result. */
import { readFile } from 'node:fs/promises';
import { messageOf, RingraftError } from '../../../../base/index.js';
import type { KeyClient } from '../../../../client/core/index.js';
import type { PutResult, WriteOptions } from '../../../../protocol/calls/index.js';
import { refuseBucketAsKey } from '../../connection/bucket-hints.js';
import type { Context } from '../../frame/context.js';
import { keyFields } from '../../options/key-options.js';
import { warnIfQuorumMissed, writeResultFields, writeResultText } from '../../options/leaderless-options.js';
import { parseWriteOptions } from '../../options/request-flags.js';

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
  if (context.io.in.isTTY === true)
    context.warn('reading the value from standard input; end it with Ctrl-D, or cancel with Ctrl-C');
  return context.readInput();
}

/** Connects for a write of the keys that the line names, unless the first of them may be meant as the bucket. */
export async function prepareWrite(
  context: Context,
  args: Parameters<typeof parseWriteOptions>[1],
  names: readonly string[],
): Promise<{ readonly client: KeyClient; readonly options: WriteOptions }> {
  const options = parseWriteOptions(context, args);
  await refuseBucketAsKey(context, names);
  return { client: await context.connectWriter(), options };
}

export async function reportWritten(context: Context, key: Buffer, writeResult: PutResult): Promise<void> {
  await context.print({ ...keyFields(key), ...writeResultFields(writeResult) }, (format) =>
    format === 'table' ? `${writeResultText(writeResult)}\n` : '',
  );
  warnIfQuorumMissed(context, writeResult, 'stored on');
}
