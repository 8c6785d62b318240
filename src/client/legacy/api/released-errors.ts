/** Nodes up to release 0.3 give the reason for some errors only in their messages. This recovers today's fields. */

import { type OperationName, operationNames, operations } from '../../../protocol/operations/index.js';
import {
  missingKeyMessage,
  missingLeaseMessage,
  missingVersionMessage,
  type PublicError,
} from '../../../protocol/wire/index.js';
import { optionsOf } from '../../core/index.js';

const indexNamePattern = /another key has the same (\S+) \(|, and unique index (\S+) holds at most \d+ of one key; /;

export type ErrorReasonFields = Readonly<Partial<Record<'missing' | 'option' | 'index', string | null | undefined>>>;

function parseMissingKind(message: string): string | undefined {
  if (message === missingKeyMessage) return 'key';
  if (message === missingLeaseMessage) return 'lease';
  return message.startsWith(missingVersionMessage) ? 'version' : undefined;
}

/**
 * Extracts from a node's error message the option that was refused for the bucket's kind. Nodes up to release 0.3
 * send no field for it, so the wording of these refusals is protocol.
 */
function parseRefusedOption(message: string): string | undefined {
  const [name = ''] = message.split(' ', 1);
  const refusal = message.slice(name.length + 1);
  const isRefusedBy = (operation: OperationName): boolean => {
    const { withLeader, leaderless } = optionsOf(operation);
    return [withLeader, leaderless].some(({ kinds }) => kinds.get(name)?.refusal === refusal);
  };
  const keyOperations = operationNames.filter((operation) => !('isLeaseOperation' in operations[operation]));
  return keyOperations.some(isRefusedBy) ? name : undefined;
}

export function errorReasonFieldsOf(error: PublicError): ErrorReasonFields {
  const { code, message, missing, option, index } = error;
  if ((missing ?? option ?? index) != null || !message) return error;
  if (code === 'NOT_FOUND') return { missing: parseMissingKind(message) };
  if (code === 'BAD_REQUEST') return { option: parseRefusedOption(message) };
  const indexMatch = code === 'NOT_UNIQUE' || code === 'TOO_LARGE' ? indexNamePattern.exec(message) : null;
  return { index: indexMatch?.[1] ?? indexMatch?.[2] };
}
