/** Nodes up to release 0.3 give the reason for some errors only in their messages. This recovers today's fields. */
import {
  missingKeyMessage,
  missingLeaseMessage,
  missingVersionMessage,
  type PublicError,
} from '../../../protocol/wire/index.js';
import { parseRefusedOption } from '../../core/index.js';

const indexNamePattern = /another key has the same (\S+) \(|, and unique index (\S+) holds at most \d+ of one key; /;

export type ErrorReasonFields = Readonly<Partial<Record<'missing' | 'option' | 'index', string | null | undefined>>>;

function parseMissingKind(message: string): string | undefined {
  if (message === missingKeyMessage) return 'key';
  if (message === missingLeaseMessage) return 'lease';
  return message.startsWith(missingVersionMessage) ? 'version' : undefined;
}

export function errorReasonFieldsOf(error: PublicError): ErrorReasonFields {
  const { code, message, missing, option, index } = error;
  if ((missing ?? option ?? index) != null || !message) return error;
  if (code === 'NOT_FOUND') return { missing: parseMissingKind(message) };
  if (code === 'BAD_REQUEST') return { option: parseRefusedOption(message) };
  const indexMatch = code === 'NOT_UNIQUE' || code === 'TOO_LARGE' ? indexNamePattern.exec(message) : null;
  return { index: indexMatch?.[1] ?? indexMatch?.[2] };
}
