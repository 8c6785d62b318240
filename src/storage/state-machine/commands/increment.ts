/** Increment: adds to a value that is a decimal integer. A missing key counts as 0. */
import { codeNumber } from '../../../protocol/wire/index.js';
import { valueIn } from '../records/stored-values.js';
import { expiryAfter, type KeyEffect, refused } from './effect.js';

const badRequest = codeNumber('BAD_REQUEST');
const wholeNumber = /^-?\d{1,16}$/;

/** Parses a value as a decimal integer. Returns NaN if it is not one, or is not a safe integer. */
export function numberIn(value: Buffer): number {
  const text = value.length <= 17 ? value.toString('latin1') : '';
  const number = wholeNumber.test(text) ? Number(text) : Number.NaN;
  return Number.isSafeInteger(number) ? number : Number.NaN;
}

export const increment: KeyEffect = (writer, shard, command, before, current) => {
  const sum = (current === undefined ? 0 : numberIn(valueIn(current))) + numberIn(command.value);
  if (!Number.isSafeInteger(sum)) return refused(badRequest, current);
  const expiresAtMs = expiryAfter(shard, command, current);
  const revision = writer.put(shard, command, expiresAtMs, Buffer.from(String(sum)), before);
  return { code: 0, revision, found: true, number: sum };
};
