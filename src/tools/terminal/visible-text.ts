/**
 * Text of users on a terminal: keys, values, names, and errors that speak of them. What would be a command to the terminal is
 * shown there and not obeyed.
 */
import { isUtf8 } from 'node:buffer';

const named: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

const escaped = (character: string): string =>
  named[character] ?? `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`;

/** In one line. */
export const inOneLine = (text: string): string => text.replace(/\p{Cc}/gu, escaped);

/** Lines and tabs stay what they are. */
export const inLines = (text: string): string => text.replace(/\r(?!\n)|[^\P{Cc}\r\n\t]/gu, escaped);

/** A value: text, or bytes that are none and stand there one by one. */
export const valueInLines = (value: Buffer): string =>
  isUtf8(value) ? inLines(value.toString()) : inLines(value.toString('latin1')).replace(/[^\p{ASCII}]/gu, escaped);

/** Embeddings, overrides and isolates reorder the text that follows them. */
const bidirectionalControls = /[\u202a-\u202e\u2066-\u2069]/g;

/** As JSON escapes it, so that JSON on a terminal stays valid. */
const escapedAsJson = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

export const inCell = (text: string): string => inOneLine(text).replace(bidirectionalControls, escapedAsJson);

/** Any output: lines and tabs stay what they are. */
export const onTerminal = (text: string): string =>
  inLines(text.replace(/[\u007f-\u009f]/g, escapedAsJson)).replace(bidirectionalControls, escapedAsJson);
