/** Increment: adds to a value that is a decimal integer. A missing key counts as 0. */
import { codeNumber } from '../../../../protocol/wire/index.js';
import { valueIn } from '../../records/stored-values.js';
import { type KeyEffect, refusedOutcome } from '../effect.js';
import { putValue, targetOf } from '../lifetime.js';

const badRequestCode = codeNumber('BAD_REQUEST');
const integerPattern = /^-?\d{1,16}$/;

/** Parses a value as a decimal integer. Returns NaN if it is not one, or is not a safe integer. */
export function parseInteger(value: Buffer): number {
  const text = value.length <= 17 ? value.toString('latin1') : '';
  const number = integerPattern.test(text) ? Number(text) : Number.NaN;
  return Number.isSafeInteger(number) ? number : Number.NaN;
}

export const increment: KeyEffect = (writer, shard, command, previous, current) => {
  const sum = (current === undefined ? 0 : parseInteger(valueIn(current))) + parseInteger(command.value);
  if (!Number.isSafeInteger(sum)) return refusedOutcome(badRequestCode, current);
  const target = targetOf(shard, command, 'value', current);
  const revision = putValue(writer, shard, target, Buffer.from(String(sum)), previous);
  return { code: 0, revision, found: true, number: sum };
};
