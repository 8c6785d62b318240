/** Nodes up to release 0.3 give the reason for some errors only in their messages. This recovers today's fields. */
import {
  missingKeyMessage,
  missingLeaseMessage,
  missingVersionMessage,
  type PublicError,
} from '../../protocol/wire/index.js';
import { optionRefusedIn } from '../core/index.js';

const namesIndex = /another key has the same (\S+) \(|, and unique index (\S+) holds at most \d+ of one key; /;

export type Reason = Readonly<Partial<Record<'missing' | 'option' | 'index', string | null | undefined>>>;

function missingIn(message: string): string | undefined {
  if (message === missingKeyMessage) return 'key';
  if (message === missingLeaseMessage) return 'lease';
  return message.startsWith(missingVersionMessage) ? 'version' : undefined;
}

export function reasonOf(error: PublicError): Reason {
  const { code, message, missing, option, index } = error;
  if ((missing ?? option ?? index) != null || !message) return error;
  if (code === 'NOT_FOUND') return { missing: missingIn(message) };
  if (code === 'BAD_REQUEST') return { option: optionRefusedIn(message) };
  const named = code === 'NOT_UNIQUE' || code === 'TOO_LARGE' ? namesIndex.exec(message) : null;
  return { index: named?.[1] ?? named?.[2] };
}
