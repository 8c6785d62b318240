/** The confirmation prompt before an irreversible action. */
import { RingraftError } from '../../../base/index.js';
import type { Io } from '../../terminal/index.js';

/**
 * Returns whether the user confirms. Throws BAD_REQUEST, suggesting `--yes`, if standard input is not a terminal. `action`
 * completes "this would", and `consequence` is a whole sentence.
 */
export async function askConfirmation(io: Io, action: string, consequence?: string): Promise<boolean> {
  const consequenceText = consequence === undefined ? '' : ` ${consequence}`;
  if (io.in.isTTY !== true) {
    const advice = 'Standard input is not a terminal, so pass --yes to confirm';
    throw new RingraftError('BAD_REQUEST', `this would ${action}.${consequenceText} ${advice}`);
  }
  io.err.write(`${action.charAt(0).toUpperCase()}${action.slice(1)}?${consequenceText} [y/N] `);
  const reply = await readFirstLine(io);
  return /^y(es)?$/i.test(reply.trim());
}

/** Reads up to the first newline or the end of the input. Returns an empty string after Ctrl-C. */
async function readFirstLine({ in: input, signal }: Io): Promise<string> {
  const iterator = input[Symbol.asyncIterator]();
  const interrupted = new Promise<undefined>((resolve) => {
    if (signal.aborted) resolve(undefined);
    signal.addEventListener('abort', () => resolve(undefined), { once: true });
  });
  let text = '';
  while (!text.includes('\n')) {
    const chunk = await Promise.race([iterator.next(), interrupted]);
    if (chunk === undefined) return '';
    if (chunk.done === true) break;
    text += Buffer.from(chunk.value).toString();
  }
  await iterator.return?.();
  return text.split('\n', 1)[0] ?? '';
}
