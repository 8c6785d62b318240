/**
 * The code that is generated from the .proto files, and the only module that imports protobufjs. Other modules get the
 * message types from src/protocol/wire. The messages on the hot path have their own codecs
 * (scripts/build/generate-codecs.mjs), which produce the same bytes with `WireWriter` and `WireReader`.
 */
import protobuf from 'protobufjs/minimal.js';

export * from './generated/codecs.js';
export { ringraft as messages } from './generated/messages.js';
export * from './generated/typed-messages.js';
export * from './generated/types.js';
export * from './wire-reader.js';
export * from './wire-writer.js';

/** A reader that makes `decode` keep unknown fields in `$unknowns` instead of skipping them. */
export function readerKeepingUnknownFields(payload: Uint8Array): protobuf.Reader {
  const reader = protobuf.Reader.create(payload);
  reader.discardUnknown = false;
  return reader;
}

/** For the protocols of other systems, whose messages are written and read field by field. */
export const { Reader, Writer } = protobuf;

/** The initial size of the shared writer's buffer. A larger message grows it, up to the maximum NATS payload. */
const initialBufferBytes = 64 * 1024;
const maxRetainedBufferBytes = 4 * 1024 * 1024;

/**
 * One writer is shared by all messages, because a new writer starts small and copies its contents each time it grows.
 * This is safe because no encoder re-enters `encodeWith`.
 */
let sharedWriter: protobuf.Writer | undefined;

function newWriter(): protobuf.Writer {
  const writer = protobuf.Writer.create();
  writer.buf = Buffer.allocUnsafeSlow(initialBufferBytes);
  return writer;
}

/** Returns what `write` writes, in a new buffer. */
export function encodeWith(write: (writer: protobuf.Writer) => unknown): Buffer {
  const writer = sharedWriter ?? newWriter();
  // If `write` throws, the half-used writer is not reused.
  sharedWriter = undefined;
  write(writer);
  const bytes = writer.finish() as Buffer;
  writer.pos = 0;
  if (writer.buf.length <= maxRetainedBufferBytes) sharedWriter = writer;
  return bytes;
}
