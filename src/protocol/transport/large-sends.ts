/**
 * Large payloads go to the socket as they are. The client library (2.29) joins all that it sends into a new buffer, and each such buffer
 * brings V8's next whole collection nearer. This reaches into the library; a conformance test needs it to be as it is.
 */
import type { Socket } from 'node:net';

/** What is smaller is copied sooner than it is written by itself. */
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

/** Of a connection that stands, from now on. */
export function sendLargeAsItIs(connection: object): void {
  const protocol = protocolOf(connection);
  const flush = protocol.flushPending.bind(protocol);
  protocol.flushPending = () => {
    const { outbound, transport, connected } = protocol;
    const hasLarge = outbound.size() >= largeBytes && outbound.buffers.some(({ length }) => length >= largeBytes);
    if (!hasLarge || !connected) return flush();
    const pieces = outbound.buffers.slice();
    outbound.reset();
    // One system call for all of them.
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

/** One message without headers, whose payload is these pieces of so many bytes together. */
export function publishPieces(
  connection: object,
  { subject, replyTo, bytes }: { readonly subject: string; readonly replyTo: string; readonly bytes: number },
  pieces: readonly Buffer[],
): void {
  protocolOf(connection).sendCommand(`PUB ${subject} ${replyTo} ${bytes}\r\n`, ...pieces, lineEnd);
}
