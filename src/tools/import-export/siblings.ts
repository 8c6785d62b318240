/**
 * Values that stand side by side under a key of a leaderless bucket: how a file has them, and how an import brings them back. Each is written
 * with what had been seen before the first of them: that is replaced, and none of them replaces another one. To import them again leaves the
 * same values.
 */
import { bytesOfShown, RingraftError, shownBytes } from '../../base/index.js';
import type { BatchOperation, RingraftClient, Settled, WriteOptions } from '../../client/direct/index.js';
import { atLine } from './record.js';

export function siblingsText(siblings: readonly Buffer[], mayBeText: (text: string) => boolean): string {
  const shown = (bytes: Buffer) =>
    mayBeText(bytes.toString()) ? shownBytes(bytes) : { base64: bytes.toString('base64') };
  return JSON.stringify(siblings.map(shown));
}

/** undefined also where decoding would change it: half of a character, or characters that base64 does not have. */
function exactBytes(shown: unknown): Buffer | undefined {
  const bytes = bytesOfShown(shown);
  if (typeof shown === 'string') return bytes?.toString() === shown ? bytes : undefined;
  return bytes !== undefined && /^[\w+/-]*={0,2}$/.test((shown as { base64: string }).base64) ? bytes : undefined;
}

/** `value`: what the record has as its value, which is one of them. undefined: it is the only one. */
export function siblingsIn(text: string, value: Buffer, line: number): readonly Buffer[] | undefined {
  let list: unknown;
  try {
    list = JSON.parse(text);
  } catch {
    list = undefined;
  }
  const values = Array.isArray(list) ? list.map(exactBytes) : [undefined];
  if (!values.every((each) => each !== undefined)) {
    throw atLine(line, '"siblings" is a JSON list of texts, or of {"base64":"..."}');
  }
  if (!values.some((each) => each.equals(value))) throw atLine(line, '"siblings" does not have the value');
  return values.length > 1 ? values : undefined;
}

export type SiblingsRecord = {
  readonly key: Buffer;
  readonly siblings: readonly Buffer[];
  readonly options: WriteOptions;
};

/** The outcome of the first write that failed, if one did. */
export async function storeSiblings(
  client: Pick<RingraftClient, 'lookUp' | 'batch'>,
  bucket: string,
  { key, siblings, options }: SiblingsRecord,
  timeoutMs: number,
): Promise<Settled<unknown>> {
  try {
    const { context } = await client.lookUp(bucket, key, { timeoutMs });
    if (context === undefined) throw noRoom(bucket, siblings);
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

export const noRoom = (bucket: string, { length }: readonly Buffer[]): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `the key has ${length} values side by side, and one in bucket ${bucket}: leaderless buckets that merge siblings hold them all`,
  );
