/** Protobuf bodies from the published schema, as a program in another language has them, without the product's generated code. */
import { join } from 'node:path';
import protobuf from 'protobufjs';
import { packageRoot } from '../../../src/base/index.js';
import type { ModelFields } from './vocabulary.js';

const schema = protobuf.loadSync(join(packageRoot(), 'src/protocol/proto/service.proto')).resolveAll();

export const messageFields = (message: string): readonly string[] => Object.keys(schema.lookupType(message).fields);

const unknownFieldNumber = 99;
const [varint, lengthDelimited] = [0, 2];

/** A name that the schema lacks gets an unknown number. A value gets the wire type of its JavaScript type, whatever the schema says. */
export function encodeMessage(message: string, fields: ModelFields): Uint8Array {
  const writer = protobuf.Writer.create();
  for (const [name, fieldValue] of Object.entries(fields)) {
    const { id = unknownFieldNumber, type = 'KvRequest' } = schema.lookupType(message).fields[name] ?? {};
    for (const value of [fieldValue].flat()) {
      if (typeof value === 'number' || typeof value === 'boolean') {
        writer.uint32((id << 3) | varint)[type === 'sint64' ? 'sint64' : 'int64'](Number(value));
        continue;
      }
      const isBytes = typeof value === 'string' || value instanceof Uint8Array;
      const bytes = isBytes ? Buffer.from(value as string) : encodeMessage(type, value as ModelFields);
      writer.uint32((id << 3) | lengthDelimited).bytes(bytes);
    }
  }
  return writer.finish();
}

export function decodeMessage(message: string, bytes: Uint8Array): ModelFields {
  const type = schema.lookupType(message);
  const { siblings, ...fields } = type.toObject(type.decode(bytes), { longs: Number, defaults: true });
  return siblings?.length > 0 ? { ...fields, siblings } : fields;
}
