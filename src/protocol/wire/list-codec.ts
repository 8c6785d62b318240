/** Repeated and nested messages, for protobuf codecs that are written by hand. */
import { lengthFieldBytes, type WireReader, type WireWriter } from '../proto/index.js';

type Write<T> = (writer: WireWriter, item: T) => void;
type Read<T> = (reader: WireReader, into?: T) => T;

/** Most lists have one item or none. What grows from an empty list has room for 17. */
export const none: readonly never[] = [];
export function added<T>(list: readonly T[], item: T): readonly T[] {
  if (list.length === 0) return [item];
  (list as T[]).push(item);
  return list;
}

export function listBytes<T>(list: readonly T[], bytesOf: (item: T) => number): number {
  let bytes = 0;
  for (const item of list) bytes += lengthFieldBytes(bytesOf(item));
  return bytes;
}

export function writeList<T>(
  writer: WireWriter,
  tag: number,
  list: readonly T[],
  bytesOf: (item: T) => number,
  write: Write<T>,
): void {
  for (const item of list) {
    writer.lengthField(tag, bytesOf(item));
    write(writer, item);
  }
}

export function readInner<T>(reader: WireReader, read: Read<T>, into?: T): T {
  const outer = reader.enter();
  const item = read(reader, into);
  reader.leave(outer);
  return item;
}
