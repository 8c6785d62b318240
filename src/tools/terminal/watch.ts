/** Refreshes a command's output every second until Ctrl-C: in place on a terminal, otherwise by appending. */
import { type Clock, pauseUnlessAborted } from '../../base/index.js';
import { markTrusted } from './guard.js';
import { type Io, write } from './io.js';

export const refreshMs = 1000;

/** `render` produces the text to print. With `showsTimestamp`, the text is prefixed with the time and redrawn in place. */
export async function refreshUntilInterrupted(
  { io, clock }: { readonly io: Io; readonly clock: Clock },
  render: () => Promise<string>,
  { showsTimestamp }: { readonly showsTimestamp: boolean },
): Promise<void> {
  for (let isFirst = true; !io.signal.aborted; isFirst = false) {
    const text = await render();
    await write(io.out, showsTimestamp ? redrawInPlace(text, isFirst, io.out, clock) : text);
    await pauseUnlessAborted(clock, refreshMs, io.signal);
  }
}

/** Overwrites the previous output line by line instead of clearing the screen, which avoids flicker. */
function redrawInPlace(text: string, isFirst: boolean, out: Io['out'], clock: Clock): string {
  const timestampedText = `${new Date(clock.wallMs()).toTimeString().slice(0, 8)}  ${text}`;
  if (out.isTTY !== true) return isFirst ? timestampedText : `\n${timestampedText}`;
  const control = (code: string): string => markTrusted(out, `\x1b[${code}`);
  return `${isFirst ? control('2J') : ''}${control('H')}${timestampedText.replaceAll('\n', `${control('K')}\n`)}${control('J')}`;
}
