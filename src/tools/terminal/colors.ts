/** Terminal colours. This is the only file that imports picocolors. */
import picocolors from 'picocolors';
import { isGuarded, markTrusted } from './guard.js';
import type { Io } from './io.js';

export type Colors = ReturnType<typeof picocolors.createColors>;
type Style = Colors['bold'];

/**
 * Wraps a style so that its escape sequences pass the stream's guard. The style resumes after a nested style has ended.
 */
function trustedStyle(stream: object, style: Style): Style {
  const [open = '', close = ''] = style(' ')
    .split(' ')
    .map((sequence) => markTrusted(stream, sequence));
  return (text) => open + String(text).replaceAll(close, close + open) + close;
}

/** Enables colours only if the stream is a capable terminal and NO_COLOR is not set. */
export function colorsFor(stream: { readonly isTTY?: boolean }, env: Io['env']): Colors {
  const colors = picocolors.createColors(stream.isTTY === true && !env.NO_COLOR && env.TERM !== 'dumb');
  if (!colors.isColorSupported || !isGuarded(stream)) return colors;
  const { isColorSupported: _, ...styles } = colors;
  const entries = Object.entries(styles).map(([name, style]) => [name, trustedStyle(stream, style)]);
  return { ...colors, ...Object.fromEntries(entries) };
}
