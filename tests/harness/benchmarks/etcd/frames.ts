/** Encodes and decodes the HTTP/2 frames (RFC 9113) that a gRPC client needs. */
export const frameTypes = {
  data: 0,
  headers: 1,
  reset: 3,
  settings: 4,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
} as const;

export const flags = { endStream: 1, acknowledge: 1, endHeaders: 4, padded: 8 } as const;

export const headerBytes = 9;

export type Http2Frame = {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
  readonly payload: Buffer;
};

export function writeFrameHeader(
  target: Buffer,
  offset: number,
  length: number,
  type: number,
  frameFlags: number,
  streamId: number,
): void {
  target.writeUIntBE(length, offset, 3);
  target[offset + 3] = type;
  target[offset + 4] = frameFlags;
  target.writeUInt32BE(streamId, offset + 5);
}

export function encodeFrame(type: number, frameFlags: number, streamId: number, payload: Buffer): Buffer {
  const frame = Buffer.allocUnsafe(headerBytes + payload.length);
  writeFrameHeader(frame, 0, payload.length, type, frameFlags, streamId);
  payload.copy(frame, headerBytes);
  return frame;
}

const encodeUint32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
};

export const windowUpdateFrame = (streamId: number, increment: number): Buffer =>
  encodeFrame(frameTypes.windowUpdate, 0, streamId, encodeUint32(increment));

const cancelErrorCode = 8;

export const resetStreamFrame = (streamId: number): Buffer =>
  encodeFrame(frameTypes.reset, 0, streamId, encodeUint32(cancelErrorCode));

export const settingIds = { enablePush: 2, initialWindow: 4, maxFrameBytes: 5 } as const;

export function settingsFrame(settings: readonly (readonly [name: number, value: number])[]): Buffer {
  const payload = Buffer.concat(settings.flatMap(([name, value]) => [Buffer.from([0, name]), encodeUint32(value)]));
  return encodeFrame(frameTypes.settings, 0, 0, payload);
}

export const decodeSettings = (payload: Buffer): readonly (readonly [name: number, value: number])[] =>
  Array.from({ length: Math.floor(payload.length / 6) }, (_, index) => [
    payload.readUInt16BE(6 * index),
    payload.readUInt32BE(6 * index + 2),
  ]);

/** The content of a DATA frame without its padding. */
export function contentOf({ flags: frameFlags, payload }: Http2Frame): Buffer {
  if ((frameFlags & flags.padded) === 0) return payload;
  return payload.subarray(1, payload.length - (payload[0] ?? 0));
}

/** Splits a byte stream into frames. Payloads are views, not copies. */
export class FrameReader {
  private remainder: Buffer = Buffer.alloc(0);

  read(chunk: Buffer, onFrame: (frame: Http2Frame) => void): void {
    const bytes = this.remainder.length === 0 ? chunk : Buffer.concat([this.remainder, chunk]);
    let offset = 0;
    while (bytes.length - offset >= headerBytes) {
      const length = bytes.readUIntBE(offset, 3);
      const end = offset + headerBytes + length;
      if (end > bytes.length) break;
      const streamId = bytes.readUInt32BE(offset + 5) & 0x7fff_ffff;
      const payload = bytes.subarray(offset + headerBytes, end);
      onFrame({ type: bytes[offset + 3] as number, flags: bytes[offset + 4] as number, streamId, payload });
      offset = end;
    }
    this.remainder = bytes.subarray(offset);
  }
}
