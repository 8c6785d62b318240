/**
 * Protects the terminal from escape sequence injection. A guarded stream displays control characters and bidirectional
 * overrides as escaped text. Pipes and files are not guarded and get the exact bytes.
 *
 * Invariant: only escape sequences marked by `markTrusted` pass the guard. The marker is random for each process and is
 * never printed, so no key or value can contain it.
 */
import { closeSync, constants, openSync, statSync } from 'node:fs';
import { StringDecoder } from 'node:string_decoder';
import { isatty } from 'node:tty';
import type { Io } from './io.js';
import { escapeForTerminal } from './visible-text.js';

type Stream = Io['out'];

const trustMarker = `\x00${crypto.randomUUID()}`;
/** Captures the sequence, so that `split` returns text at even indexes and sequences at odd ones. */
const markedSequence = new RegExp(`${trustMarker}(\\x1b\\[[\\d;]*[A-Za-z])`);

const terminalByGuardedStream = new WeakMap<object, Stream>();

const isGuarded = (stream: object): boolean => terminalByGuardedStream.has(stream);

/**
 * Returns the underlying terminal, for writers that print no keys or values: progress bars, and commands that the user
 * asked to run.
 */
export const unguardedStream = (stream: Stream): Stream => terminalByGuardedStream.get(stream) ?? stream;

/** Marks one of kvctl's own control sequences, so that it passes the stream's guard. */
export const markTrusted = (stream: object, sequence: string): string =>
  isGuarded(stream) ? trustMarker + sequence : sequence;

/** Applies `transform` to the text between trusted sequences, which keep their marks. */
export const mapUntrustedText = (text: string, transform: (part: string) => string): string =>
  text.includes(trustMarker)
    ? text
        .split(markedSequence)
        .map((part, index) => (index % 2 === 0 ? transform(part) : trustMarker + part))
        .join('')
    : transform(text);

export const withoutTrustMarkers = (text: string): string => text.replaceAll(trustMarker, '');

function guardStream(terminal: Stream): Stream {
  if (terminal.isTTY !== true || isGuarded(terminal)) return terminal;
  const decoder = new StringDecoder();
  const write = (data: string | Uint8Array, ...rest: []): boolean => {
    const text = typeof data === 'string' ? data : decoder.write(data);
    return terminal.write(withoutTrustMarkers(mapUntrustedText(text, escapeForTerminal)), ...rest);
  };
  // A `Proxy`, unlike a second stream, has no buffer of its own, so standard output and standard error stay in order.
  const stream = new Proxy(terminal, {
    get(target, name) {
      const member: unknown = name === 'write' ? write : Reflect.get(target, name);
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
  terminalByGuardedStream.set(stream, terminal);
  return stream;
}

export const withGuardedTerminals = (io: Io): Io => ({ ...io, out: guardStream(io.out), err: guardStream(io.err) });

function isTerminalPath(path: string): boolean {
  try {
    if (!statSync(path).isCharacterDevice()) return false;
    const descriptor = openSync(path, constants.O_WRONLY | constants.O_NOCTTY);
    const isTerminal = isatty(descriptor);
    closeSync(descriptor);
    return isTerminal;
  } catch {
    // The error is left to the code that writes the file: it creates a missing file, and reports one that it cannot
    // open.
    return false;
  }
}

/**
 * Returns the escaping function for an output file that the user named. `/dev/tty` and `/dev/stdout` may be the
 * terminal too.
 */
export const escaperForPath = (path: string): ((text: string) => string) =>
  isTerminalPath(path) ? escapeForTerminal : (text) => text;
