/**
 * Escapes control characters in user data (keys, values, names and error messages), so that a terminal displays them
 * instead of interpreting them.
 */
import { isUtf8 } from 'node:buffer';

const named: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

const escaped = (character: string): string =>
  named[character] ?? `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`;

/** Escapes all control characters, including newlines and tabs. */
export const inOneLine = (text: string): string => text.replace(/\p{Cc}/gu, escaped);

/** Escapes control characters, except line endings and tabs. */
export const inLines = (text: string): string => text.replace(/\r(?!\n)|[^\P{Cc}\r\n\t]/gu, escaped);

/** Like `inLines`, for a value. If it is not valid UTF-8, each non-ASCII byte is escaped too. */
export const valueInLines = (value: Buffer): string =>
  isUtf8(value) ? inLines(value.toString()) : inLines(value.toString('latin1')).replace(/[^\p{ASCII}]/gu, escaped);

/** Embeddings, overrides and isolates reorder the text that follows them. */
const bidirectionalControls = /[\u202a-\u202e\u2066-\u2069]/g;

/** Uses JSON's escape syntax, so that JSON printed on a terminal stays valid. */
const escapedAsJson = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

export const inCell = (text: string): string => inOneLine(text).replace(bidirectionalControls, escapedAsJson);

/** Escapes arbitrary output for a terminal, preserving line endings and tabs. */
export const onTerminal = (text: string): string =>
  inLines(text.replace(/[\u007f-\u009f]/g, escapedAsJson)).replace(bidirectionalControls, escapedAsJson);
