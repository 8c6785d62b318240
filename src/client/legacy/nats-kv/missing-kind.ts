/** Nodes up to release 0.3 say what is missing only in the message. */
import { missingKeyMessage, missingVersionMessage } from '../../../protocol/wire/index.js';

export function parseMissingKind(message: string): string | undefined {
  if (message.startsWith(missingKeyMessage)) return 'key';
  return message.startsWith(missingVersionMessage) ? 'version' : undefined;
}
