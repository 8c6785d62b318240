/** The confirmation prompt before an irreversible action. */
import { RingraftError } from '../../../base/index.js';
import type { Io } from '../../terminal/index.js';

/** Returns whether the user confirms. Throws BAD_REQUEST, suggesting `--yes`, if standard input is not a terminal. */
export async function confirmed(io: Io, question: string): Promise<boolean> {
  if (io.in.isTTY !== true)
    throw new RingraftError('BAD_REQUEST', `${question} Standard input is not a terminal, so pass --yes to confirm`);
  io.err.write(`${question} [y/N] `);
  const answer = await firstLine(io);
  return /^y(es)?$/i.test(answer.trim());
}

/** Reads up to the first newline or the end of the input. Returns an empty string after Ctrl-C. */
async function firstLine({ in: input, signal }: Io): Promise<string> {
  const reading = input[Symbol.asyncIterator]();
  const interrupted = new Promise<undefined>((resolve) => {
    if (signal.aborted) resolve(undefined);
    signal.addEventListener('abort', () => resolve(undefined), { once: true });
  });
  let typed = '';
  while (!typed.includes('\n')) {
    const next = await Promise.race([reading.next(), interrupted]);
    if (next === undefined) return '';
    if (next.done === true) break;
    typed += Buffer.from(next.value).toString();
  }
  await reading.return?.();
  return typed.split('\n', 1)[0] ?? '';
}
