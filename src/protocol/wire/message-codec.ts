/** Encodes and decodes messages with the code that protobufjs generates. */
import { messageOf, RingraftError } from '../../base/index.js';
import { encoded, type Reader, type Writer } from '../proto/index.js';

type Decoder<Message> = { decode(payload: Uint8Array | InstanceType<typeof Reader>): Message };
type Codec<Message> = Decoder<Message> & {
  encode(message: Message, writer: InstanceType<typeof Writer>): unknown;
};

/**
 * Casts a protobufjs codec to a domain type with the same field names; protobufjs declares the same shape with weaker
 * types. Absent fields get their defaults from the prototype, so a decoded message is used without a copy.
 */
export const codec = <Message>(generated: unknown): Codec<Message> => generated as Codec<Message>;

export const encode = <Message>(kind: Codec<Message>, message: Message): Buffer =>
  encoded((writer) => kind.encode(message, writer));

/**
 * Decoded bytes are views of the input. Malformed input throws BAD_REQUEST with a message that begins with `complaint`.
 */
export function decode<Message>(
  kind: Decoder<Message>,
  payload: Uint8Array | InstanceType<typeof Reader>,
  complaint: string,
): Message {
  try {
    return kind.decode(payload);
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `${complaint}: ${messageOf(cause)}`, { cause });
  }
}
