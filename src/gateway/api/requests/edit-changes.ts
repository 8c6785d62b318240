/** Parses the changes of an `edit` request. */
import type { Change } from '../../../protocol/calls/index.js';
import { checkEditItems } from '../../../protocol/wire/index.js';
import { badRequest, quoted, type RequestFieldReader, requiredBytes } from './fields.js';

function parseChangeArguments(op: string, fields: RequestFieldReader): Change {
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

const opsWithTtl: ReadonlySet<string> = new Set(['add', 'put', 'incr', 'enable']);

function parseChange(fields: RequestFieldReader): Change {
  const op = fields.string('op');
  if (op === undefined) throw badRequest(`${fields.nameOf('op')} of a change is missing`);
  const field = fields.bytes('field');
  const change = parseChangeArguments(op, fields);
  const ttlMs = opsWithTtl.has(op) ? fields.integer('ttlMs', 1) : undefined;
  fields.finish();
  return { ...change, ...(field !== undefined && { field }), ...(ttlMs !== undefined && { ttlMs }) };
}

/** Throws BAD_REQUEST or TOO_LARGE. */
export function parseChanges(fields: RequestFieldReader): readonly Change[] {
  const openers = fields.list('changes');
  if (openers === undefined) throw badRequest(`${fields.nameOf('changes')} is missing`);
  checkEditItems(openers.length);
  return openers.map((openFields) => parseChange(openFields()));
}
