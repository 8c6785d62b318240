/**
 * Escapes control characters in user data (keys, values, names and error messages), so that a terminal displays them
 * instead of interpreting them.
 */
import { isUtf8 } from 'node:buffer';

const namedEscapes: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

const escapeCharacter = (character: string): string =>
  namedEscapes[character] ?? `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`;

/** Escapes all control characters, including newlines and tabs. */
export const escapeToOneLine = (text: string): string => text.replace(/\p{Cc}/gu, escapeCharacter);

/** Escapes control characters, except line endings and tabs. */
export const escapeKeepingLines = (text: string): string => text.replace(/\r(?!\n)|[^\P{Cc}\r\n\t]/gu, escapeCharacter);

/** Like `escapeKeepingLines`, for a value. If it is not valid UTF-8, each non-ASCII byte is escaped too. */
export const escapeValue = (value: Buffer): string =>
  isUtf8(value)
    ? escapeKeepingLines(value.toString())
    : escapeKeepingLines(value.toString('latin1')).replace(/[^\p{ASCII}]/gu, escapeCharacter);

/** Embeddings, overrides and isolates reorder the text that follows them. */
const bidirectionalControls = /[\u202a-\u202e\u2066-\u2069]/g;

/** Uses JSON's escape syntax, so that JSON printed on a terminal stays valid. */
const escapeAsJson = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

export const escapeForCell = (text: string): string =>
  escapeToOneLine(text).replace(bidirectionalControls, escapeAsJson);

/** Escapes arbitrary output for a terminal, preserving line endings and tabs. */
export const escapeForTerminal = (text: string): string =>
  escapeKeepingLines(text.replace(/[\u007f-\u009f]/g, escapeAsJson)).replace(bidirectionalControls, escapeAsJson);
