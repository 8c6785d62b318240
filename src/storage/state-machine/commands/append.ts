/** Append: adds bytes to the end of the value, up to the command's size limit. A missing key starts empty. */
import { codeNumber } from '../../../protocol/wire/index.js';
import { valueIn } from '../records/stored-values.js';
import { expiryAfter, type KeyEffect, refused } from './effect.js';

const tooLarge = codeNumber('TOO_LARGE');

export const append: KeyEffect = (writer, shard, command, before, current) => {
  const value = current === undefined ? command.value : Buffer.concat([valueIn(current), command.value]);
  if (value.length > command.maxValueBytes) return refused(tooLarge, current);
  const revision = writer.put(shard, command, expiryAfter(shard, command, current), value, before);
  return { code: 0, revision, found: true, number: value.length };
};
