/**
 * A minimal gRPC connection for unary calls and bidirectional streams. With node:http2 a call costs 56 us of CPU, more
 * than etcd itself needs for many calls, so the benchmark would measure the client.
 *
 * Invariants:
 * 1. It never sends more than the flow-control windows of the connection and the stream allow (RFC 9113, 5.2).
 * 2. Streams are opened in the order of their ids: the header block is sent when the id is assigned.
 * 3. A call succeeds only with a complete message and the end of its stream. gRPC errors carry no message. Their text
 *    is not decoded, and can be found in the server's log.
 */
import { connect as connectSocket, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { RingraftError } from '../../../../src/base/index.js';
import { PeerError } from '../peer.js';
import {
  contentOf,
  decodeSettings,
  encodeFrame,
  FrameReader,
  flags,
  frameTypes,
  type Http2Frame,
  headerBytes,
  resetStreamFrame,
  settingIds,
  settingsFrame,
  windowUpdateFrame,
  writeFrameHeader,
} from './frames.js';
import { RequestHeaders } from './request-headers.js';

const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
const defaultWindowBytes = 65_535;
const maxWindowBytes = 2 ** 31 - 1;
/** A WINDOW_UPDATE is sent after this many received bytes. */
const windowUpdateBytes = 2 ** 28;
/** The size of a gRPC message prefix: a compression flag and the length. */
const messagePrefixBytes = 5;
const connectTimeoutMs = 10_000;

type GrpcCall = {
  readonly resolve: (message: Buffer) => void;
  readonly reject: (error: Error) => void;
  readonly chunks: Buffer[];
  /** The stream's flow-control window: the bytes that may still be sent. */
  windowBytes: number;
  /** The bytes that have not been sent yet. */
  unsentBytes: Buffer;
  /** Set for a bidirectional stream, which exchanges messages until it is closed. */
  readonly onMessage?: (message: Buffer) => void;
  receivedBytes: number;
};

export type GrpcStream = { send(message: Uint8Array): void; close(): void };

function withMessagePrefix(message: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(messagePrefixBytes + message.length);
  bytes[0] = 0;
  bytes.writeUInt32BE(message.length, 1);
  bytes.set(message, messagePrefixBytes);
  return bytes;
}

export class GrpcConnection {
  private readonly calls = new Map<number, GrpcCall>();
  /** The streams with unsent bytes, in order. */
  private readonly blockedStreams = new Set<number>();
  private readonly reader = new FrameReader();
  private readonly headers: RequestHeaders;
  private outgoing: Buffer[] = [];
  private nextStreamId = 1;
  private windowBytes = defaultWindowBytes;
  private initialWindow = defaultWindowBytes;
  private maxFrameBytes = 16_384;
  private receivedBytes = 0;
  private closeError: Error | undefined;

  private constructor(
    private readonly socket: Socket,
    authority: string,
    hasTls: boolean,
  ) {
    this.headers = new RequestHeaders(authority, hasTls);
    socket.setNoDelay(true);
    socket.on('data', (chunk: Buffer) => this.reader.read(chunk, (frame) => this.onFrame(frame)));
    socket.on('error', (cause) => this.failAll(`the connection to etcd failed: ${cause.message}`));
    socket.on('close', () => this.failAll('etcd closed the connection'));
    this.send(preface);
    this.send(
      settingsFrame([
        [settingIds.enablePush, 0],
        [settingIds.initialWindow, maxWindowBytes],
      ]),
    );
    this.send(windowUpdateFrame(0, maxWindowBytes - defaultWindowBytes));
  }

  /** `server` is `host:port`. With `authorityPem`, the connection has TLS. */
  static connect(server: string, authorityPem?: string): Promise<GrpcConnection> {
    const [host = '', port = ''] = server.split(':');
    return new Promise((resolve, reject) => {
      const address = { host, port: Number(port), timeout: connectTimeoutMs };
      const hasTls = authorityPem !== undefined;
      const socket: Socket = hasTls
        ? connectTls({ ...address, ca: authorityPem, ALPNProtocols: ['h2'] })
        : connectSocket(address);
      const fail = (): void => {
        socket.destroy();
        reject(new RingraftError('UNREACHABLE', `no etcd answers at ${server}`));
      };
      socket.once('error', fail).once('timeout', fail);
      socket.once(hasTls ? 'secureConnect' : 'connect', () => {
        socket.setTimeout(0).off('error', fail).off('timeout', fail);
        resolve(new GrpcConnection(socket, server, hasTls));
      });
    });
  }

  /** Makes a unary call and resolves with the response message. */
  call(path: string, message: Uint8Array): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      if (this.closeError !== undefined) {
        reject(this.closeError);
        return;
      }
      const call = {
        resolve,
        reject,
        chunks: [],
        windowBytes: this.initialWindow,
        unsentBytes: withMessagePrefix(message),
        receivedBytes: 0,
      };
      this.openStream(path, call);
    });
  }

  /** Opens a bidirectional stream. `onEnd` is called when the server ends it or the connection is lost. */
  stream(path: string, onMessage: (message: Buffer) => void, onEnd: (error: Error) => void): GrpcStream {
    if (this.closeError !== undefined) throw this.closeError;
    const resolve = (): void => onEnd(new PeerError('CLOSED', 'etcd ended the stream'));
    const unsentBytes = Buffer.alloc(0);
    const call: GrpcCall = {
      resolve,
      reject: onEnd,
      chunks: [],
      windowBytes: this.initialWindow,
      unsentBytes,
      onMessage,
      receivedBytes: 0,
    };
    const stream = this.openStream(path, call);
    return {
      send: (message) => {
        call.unsentBytes = Buffer.concat([call.unsentBytes, withMessagePrefix(message)]);
        if (!this.sendData(stream, call)) this.blockedStreams.add(stream);
      },
      close: () => {
        if (this.removeCall(stream) !== undefined) this.send(resetStreamFrame(stream));
      },
    };
  }

  private openStream(path: string, call: GrpcCall): number {
    const stream = this.nextStreamId;
    this.nextStreamId += 2;
    this.calls.set(stream, call);
    this.send(encodeFrame(frameTypes.headers, flags.endHeaders, stream, this.headers.blockOf(path)));
    if (!this.sendData(stream, call)) this.blockedStreams.add(stream);
    return stream;
  }

  close(): void {
    this.failAll('closed');
    this.socket.destroy();
  }

  /** Sends as much of a message as the windows allow. Returns true if all of it was sent. */
  private sendData(stream: number, call: GrpcCall): boolean {
    while (call.unsentBytes.length > 0) {
      const length = Math.min(call.unsentBytes.length, this.maxFrameBytes, this.windowBytes, call.windowBytes);
      if (length <= 0) return false;
      const isLast = length === call.unsentBytes.length;
      const frame = Buffer.allocUnsafe(headerBytes + length);
      writeFrameHeader(
        frame,
        0,
        length,
        frameTypes.data,
        isLast && call.onMessage === undefined ? flags.endStream : 0,
        stream,
      );
      call.unsentBytes.copy(frame, headerBytes, 0, length);
      this.send(frame);
      this.windowBytes -= length;
      call.windowBytes -= length;
      call.unsentBytes = call.unsentBytes.subarray(length);
    }
    return true;
  }

  private sendBlockedStreams(): void {
    for (const stream of this.blockedStreams) {
      if (this.windowBytes <= 0) return;
      const call = this.calls.get(stream);
      if (call === undefined || this.sendData(stream, call)) this.blockedStreams.delete(stream);
    }
  }

  /** All frames queued in one tick go out in one write. */
  private send(bytes: Buffer): void {
    if (this.outgoing.length === 0) process.nextTick(() => this.flush());
    this.outgoing.push(bytes);
  }

  private flush(): void {
    const { outgoing } = this;
    this.outgoing = [];
    if (!this.socket.destroyed) this.socket.write(Buffer.concat(outgoing));
  }

  private onFrame(frame: Http2Frame): void {
    switch (frame.type) {
      case frameTypes.data:
        this.onData(frame);
        return;
      case frameTypes.headers:
        // A HEADERS frame either starts a response or, as trailers, ends it.
        if ((frame.flags & flags.endStream) !== 0) this.onStreamEnd(frame.streamId);
        return;
      case frameTypes.reset:
        this.removeCall(frame.streamId)?.reject(new PeerError('RESET', 'etcd gave the call up'));
        return;
      case frameTypes.settings:
        this.onSettings(frame);
        return;
      case frameTypes.ping:
        if ((frame.flags & flags.acknowledge) === 0) {
          this.send(encodeFrame(frameTypes.ping, flags.acknowledge, 0, Buffer.from(frame.payload)));
        }
        return;
      case frameTypes.goAway:
        this.failAll('etcd takes no more calls on this connection');
        return;
      case frameTypes.windowUpdate:
        this.onWindowUpdate(frame);
        return;
    }
  }

  private onData(frame: Http2Frame): void {
    this.receivedBytes += frame.payload.length;
    if (this.receivedBytes >= windowUpdateBytes) {
      this.send(windowUpdateFrame(0, this.receivedBytes));
      this.receivedBytes = 0;
    }
    const call = this.calls.get(frame.streamId);
    call?.chunks.push(contentOf(frame));
    if (call?.onMessage !== undefined) this.deliverMessages(frame, call, call.onMessage);
    if ((frame.flags & flags.endStream) !== 0) this.onStreamEnd(frame.streamId);
  }

  private deliverMessages(
    { streamId, payload }: Http2Frame,
    call: GrpcCall,
    onMessage: (message: Buffer) => void,
  ): void {
    call.receivedBytes += payload.length;
    if (call.receivedBytes >= windowUpdateBytes) {
      this.send(windowUpdateFrame(streamId, call.receivedBytes));
      call.receivedBytes = 0;
    }
    let bytes = call.chunks.length === 1 ? (call.chunks[0] as Buffer) : Buffer.concat(call.chunks);
    while (bytes.length >= messagePrefixBytes && bytes.length >= messagePrefixBytes + bytes.readUInt32BE(1)) {
      const end = messagePrefixBytes + bytes.readUInt32BE(1);
      onMessage(bytes.subarray(messagePrefixBytes, end));
      bytes = bytes.subarray(end);
    }
    call.chunks.length = 0;
    if (bytes.length > 0) call.chunks.push(bytes);
  }

  private onStreamEnd(stream: number): void {
    const call = this.removeCall(stream);
    if (call === undefined) return;
    const { chunks } = call;
    const response = chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks);
    const isComplete =
      response.length >= messagePrefixBytes && response.readUInt32BE(1) === response.length - messagePrefixBytes;
    if (isComplete) call.resolve(response.subarray(messagePrefixBytes));
    else call.reject(new PeerError('REFUSED', 'etcd refused the call; its log says why'));
  }

  private removeCall(stream: number): GrpcCall | undefined {
    const call = this.calls.get(stream);
    this.calls.delete(stream);
    this.blockedStreams.delete(stream);
    return call;
  }

  private onSettings({ flags: frameFlags, payload }: Http2Frame): void {
    if ((frameFlags & flags.acknowledge) !== 0) return;
    for (const [name, value] of decodeSettings(payload)) {
      if (name === settingIds.maxFrameBytes) this.maxFrameBytes = value;
      if (name !== settingIds.initialWindow) continue;
      for (const call of this.calls.values()) call.windowBytes += value - this.initialWindow;
      this.initialWindow = value;
    }
    this.send(encodeFrame(frameTypes.settings, flags.acknowledge, 0, Buffer.alloc(0)));
    this.sendBlockedStreams();
  }

  private onWindowUpdate({ streamId, payload }: Http2Frame): void {
    const increment = payload.readUInt32BE(0) & maxWindowBytes;
    const call = this.calls.get(streamId);
    if (streamId === 0) this.windowBytes += increment;
    else if (call !== undefined) call.windowBytes += increment;
    this.sendBlockedStreams();
  }

  private failAll(message: string): void {
    if (this.closeError !== undefined) return;
    this.closeError = new PeerError('CLOSED', message);
    for (const call of this.calls.values()) call.reject(this.closeError);
    this.calls.clear();
    this.blockedStreams.clear();
  }
}
