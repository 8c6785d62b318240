/**
 * Protects the terminal from escape sequence injection. A guarded stream displays control characters and bidirectional
 * overrides as escaped text. Pipes and files are not guarded and get the exact bytes.
 *
 * Invariant: only escape sequences marked by `trusted` pass the guard. The marker is random for each process and is
 * never printed, so no key or value can contain it.
 */
import { closeSync, constants, openSync, statSync } from 'node:fs';
import { StringDecoder } from 'node:string_decoder';
import { isatty } from 'node:tty';
import type { Io } from './io.js';
import { onTerminal } from './visible-text.js';

type Stream = Io['out'];

const mark = `\x00${crypto.randomUUID()}`;
/** Captures the sequence, so that `split` returns text at even indexes and sequences at odd ones. */
const markedSequence = new RegExp(`${mark}(\\x1b\\[[\\d;]*[A-Za-z])`);

const terminals = new WeakMap<object, Stream>();

export const isGuarded = (stream: object): boolean => terminals.has(stream);

/**
 * Returns the underlying terminal, for writers that print no keys or values: progress bars, and commands that the user
 * asked to run.
 */
export const unguarded = (stream: Stream): Stream => terminals.get(stream) ?? stream;

/** Marks one of kvctl's own control sequences, so that it passes the stream's guard. */
export const trusted = (stream: object, sequence: string): string => (isGuarded(stream) ? mark + sequence : sequence);

/** Applies `change` to the text between trusted sequences, which keep their marks. */
export const betweenTrusted = (text: string, change: (part: string) => string): string =>
  text.includes(mark)
    ? text
        .split(markedSequence)
        .map((part, at) => (at % 2 === 0 ? change(part) : mark + part))
        .join('')
    : change(text);

export const withoutMarks = (text: string): string => text.replaceAll(mark, '');

function guarded(terminal: Stream): Stream {
  if (terminal.isTTY !== true || isGuarded(terminal)) return terminal;
  const decoder = new StringDecoder();
  const write = (data: string | Uint8Array, ...rest: []): boolean => {
    const text = typeof data === 'string' ? data : decoder.write(data);
    return terminal.write(withoutMarks(betweenTrusted(text, onTerminal)), ...rest);
  };
  // A `Proxy`, unlike a second stream, has no buffer of its own, so standard output and standard error stay in order.
  const stream = new Proxy(terminal, {
    get(target, name) {
      const member: unknown = name === 'write' ? write : Reflect.get(target, name);
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
  terminals.set(stream, terminal);
  return stream;
}

export const withGuardedTerminals = (io: Io): Io => ({ ...io, out: guarded(io.out), err: guarded(io.err) });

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
export const guardOfPath = (path: string): ((text: string) => string) =>
  isTerminalPath(path) ? onTerminal : (text) => text;
