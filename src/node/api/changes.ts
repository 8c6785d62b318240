/** Parses the changes of an `edit` request. */
import type { Change } from '../../client/core/index.js';
import { checkEditItems } from '../../protocol/wire/index.js';
import { badRequest, type Fields, quoted, requiredBytes } from './fields.js';

function takenBy(op: string, fields: Fields): Change {
  switch (op) {
    case 'add':
    case 'remove': {
      const members = fields.byteStrings?.('members');
      if (members === undefined) throw badRequest(`${fields.nameOf('members')} is missing`);
      return { op, members };
    }
    case 'put':
      return { op, value: requiredBytes(fields, 'value') };
    case 'incr':
      return { op, by: fields.integer('by', Number.MIN_SAFE_INTEGER) ?? 1 };
    case 'del':
    case 'delete':
    case 'enable':
    case 'disable':
      return { op };
    default:
      throw badRequest(
        `unknown op ${quoted(op)} in an edit; it must be one of add, remove, put, incr, enable, disable, del`,
      );
  }
}

const takingTtl: ReadonlySet<string> = new Set(['add', 'put', 'incr', 'enable']);

function changeIn(fields: Fields): Change {
  const op = fields.string('op');
  if (op === undefined) throw badRequest(`${fields.nameOf('op')} of a change is missing`);
  const field = fields.bytes('field');
  const change = takenBy(op, fields);
  const ttlMs = takingTtl.has(op) ? fields.integer('ttlMs', 1) : undefined;
  fields.finish();
  return { ...change, ...(field !== undefined && { field }), ...(ttlMs !== undefined && { ttlMs }) };
}

/** Throws BAD_REQUEST or TOO_LARGE. */
export function changesIn(fields: Fields): readonly Change[] {
  const opens = fields.list('changes');
  if (opens === undefined) throw badRequest(`${fields.nameOf('changes')} is missing`);
  checkEditItems(opens.length);
  return opens.map((open) => changeIn(open()));
}
