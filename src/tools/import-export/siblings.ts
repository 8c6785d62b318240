/**
 * Exports and imports siblings: the concurrent values of one key in a leaderless bucket. An import writes all siblings
 * with the same causal context, read before the first write. They therefore replace the existing values but not each
 * other, and a repeated import leaves the same values.
 */
import { fromJsonBytes, RingraftError, toJsonBytes } from '../../base/index.js';
import type { BatchOperation, Settled, WriteOptions } from '../../protocol/calls/index.js';
import type { ImportClient } from './record.js';
import { errorAtLine } from './record-errors.js';

export function siblingsText(siblings: readonly Buffer[], mayBeText: (text: string) => boolean): string {
  const encodeSibling = (bytes: Buffer) =>
    mayBeText(bytes.toString()) ? toJsonBytes(bytes) : { base64: bytes.toString('base64') };
  return JSON.stringify(siblings.map(encodeSibling));
}

/**
 * Decodes one sibling. Returns undefined if it is malformed or decoding would lose data: a lone surrogate, or
 * characters outside base64.
 */
function exactBytes(encoded: unknown): Buffer | undefined {
  const bytes = fromJsonBytes(encoded);
  if (typeof encoded === 'string') return bytes?.toString() === encoded ? bytes : undefined;
  return bytes !== undefined && /^[\w+/-]*={0,2}$/.test((encoded as { base64: string }).base64) ? bytes : undefined;
}

/**
 * Parses the `siblings` field, which must include the record's `value`. Returns undefined if that is the only value.
 */
export function siblingsIn(text: string, value: Buffer, line: number): readonly Buffer[] | undefined {
  let list: unknown;
  try {
    list = JSON.parse(text);
  } catch {
    list = undefined;
  }
  const values = Array.isArray(list) ? list.map(exactBytes) : [undefined];
  if (!values.every((sibling) => sibling !== undefined)) {
    throw errorAtLine(line, '"siblings" must be a JSON list of strings or of {"base64":"..."}');
  }
  if (!values.some((sibling) => sibling.equals(value)))
    throw errorAtLine(line, '"siblings" must include the record\'s "value"');
  return values.length > 1 ? values : undefined;
}

export type SiblingsRecord = {
  readonly key: Buffer;
  readonly siblings: readonly Buffer[];
  readonly options: WriteOptions;
};

/** Returns the outcome of the first write that failed, or success. */
export async function storeSiblings(
  client: Pick<ImportClient, 'lookUp' | 'batch'>,
  bucket: string,
  { key, siblings, options }: SiblingsRecord,
  timeoutMs: number,
): Promise<Settled<unknown>> {
  try {
    const { context } = await client.lookUp(bucket, key, { timeoutMs });
    if (context === undefined) throw siblingsNotSupported(bucket, siblings);
    const writes = siblings.map(
      (value): BatchOperation => ({ op: 'put', key, value, options: { ...options, context } }),
    );
    const outcomes = await client.batch(bucket, writes);
    return outcomes.find(({ ok }) => !ok) ?? { ok: true, result: undefined };
  } catch (error) {
    if (error instanceof RingraftError) return { ok: false, error };
    throw error;
  }
}

export const siblingsNotSupported = (bucket: string, { length }: readonly Buffer[]): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `the key has ${length} siblings, but bucket ${bucket} holds one value per key. Import into a bucket created with --kind leaderless --merge siblings`,
  );
