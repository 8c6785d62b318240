/** Increment: adds to the number that the value is the text of. A key that is not there counts from 0. */
import { codeNumber } from '../../../protocol/wire/index.js';
import { valueIn } from '../records/stored-values.js';
import { expiryAfter, type KeyEffect, refused } from './effect.js';

const badRequest = codeNumber('BAD_REQUEST');
const wholeNumber = /^-?\d{1,16}$/;

/** The number a value is the decimal text of; NaN when it is none, or cannot be counted with exactly. */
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
