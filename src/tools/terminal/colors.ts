/** Terminal colours. */
import { styleText } from 'node:util';
import { markTrusted } from './guard.js';
import type { Io } from './io.js';

const styleNames = ['bold', 'dim', 'red', 'green', 'yellow', 'blue', 'magenta', 'cyan'] as const;

type StyleName = (typeof styleNames)[number];
type Style = (text: string | number) => string;

export type Colors = Readonly<Record<StyleName, Style>>;

/**
 * Returns a style whose escape sequences pass the stream's guard. The style resumes after a nested style has ended.
 */
function trustedStyle(stream: object, name: StyleName): Style {
  const [open = '', close = ''] = styleText(name, ' ', { validateStream: false })
    .split(' ')
    .map((sequence) => markTrusted(stream, sequence));
  return (text) => open + String(text).replaceAll(close, close + open) + close;
}

/** Enables colours only if the stream is a capable terminal and NO_COLOR is not set. */
export function colorsFor(stream: { readonly isTTY?: boolean }, env: Io['env']): Colors {
  const isEnabled = stream.isTTY === true && !env.NO_COLOR && env.TERM !== 'dumb';
  return Object.fromEntries(
    styleNames.map((name) => [name, isEnabled ? trustedStyle(stream, name) : String]),
  ) as Colors;
}
