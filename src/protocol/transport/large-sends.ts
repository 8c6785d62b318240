/**
 * Writes large payloads to the socket without copying. The client library (2.29) concatenates everything it sends into
 * a new buffer, and each such buffer brings V8's next full collection closer. This file depends on the library's
 * internals, which a conformance test checks.
 */
import type { Socket } from 'node:net';

/** A smaller payload is cheaper to copy than to write separately. */
const largeBytes = 4 * 1024;
const lineEnd = Buffer.from('\r\n');

type Protocol = {
  readonly connected: boolean;
  readonly outbound: { readonly buffers: Uint8Array[]; size(): number; reset(): void };
  readonly transport: { readonly socket?: Socket; send(bytes: Uint8Array): void };
  sendCommand(line: string, ...pieces: readonly Uint8Array[]): void;
  flushPending(): void;
};

const protocolOf = (connection: object): Protocol => (connection as { readonly protocol: Protocol }).protocol;

/** Patches an established connection. */
export function enableZeroCopySends(connection: object): void {
  const protocol = protocolOf(connection);
  const flush = protocol.flushPending.bind(protocol);
  protocol.flushPending = () => {
    const { outbound, transport, connected } = protocol;
    const hasLarge = outbound.size() >= largeBytes && outbound.buffers.some(({ length }) => length >= largeBytes);
    if (!hasLarge || !connected) return flush();
    const pieces = outbound.buffers.slice();
    outbound.reset();
    // Corking writes all pieces in one system call.
    transport.socket?.cork();
    let from = 0;
    for (const [at, piece] of pieces.entries()) {
      if (piece.length < largeBytes) continue;
      if (at > from) transport.send(Buffer.concat(pieces.slice(from, at)));
      transport.send(piece);
      from = at + 1;
    }
    if (from < pieces.length) transport.send(Buffer.concat(pieces.slice(from)));
    transport.socket?.uncork();
  };
}

/** Publishes one message without headers. Its payload is the pieces, whose total size is `bytes`. */
export function publishPieces(
  connection: object,
  { subject, replyTo, bytes }: { readonly subject: string; readonly replyTo: string; readonly bytes: number },
  pieces: readonly Buffer[],
): void {
  protocolOf(connection).sendCommand(`PUB ${subject} ${replyTo} ${bytes}\r\n`, ...pieces, lineEnd);
}
