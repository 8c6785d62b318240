/** Encodes and decodes messages with the code that protobufjs generates. */
import { messageOf, RingraftError } from '../../../base/index.js';
import { encodeWith, type Reader, type Writer } from '../../proto/index.js';

type Decoder<Message> = { decode(payload: Uint8Array | InstanceType<typeof Reader>): Message };
type Codec<Message> = Decoder<Message> & {
  encode(message: Message, writer: InstanceType<typeof Writer>): unknown;
};

/**
 * Casts a protobufjs codec to a domain type with the same field names; protobufjs declares the same shape with weaker
 * types. Absent fields get their defaults from the prototype, so a decoded message is used without a copy.
 */
export const typedCodec = <Message>(generatedCodec: unknown): Codec<Message> => generatedCodec as Codec<Message>;

export const encode = <Message>(messageCodec: Codec<Message>, message: Message): Buffer =>
  encodeWith((writer) => messageCodec.encode(message, writer));

/**
 * Decoded bytes are views of the input. Malformed input throws BAD_REQUEST with a message that begins with `errorPrefix`.
 */
export function decode<Message>(
  messageCodec: Decoder<Message>,
  payload: Uint8Array | InstanceType<typeof Reader>,
  errorPrefix: string,
): Message {
  try {
    return messageCodec.decode(payload);
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `${errorPrefix}: ${messageOf(cause)}`, { cause });
  }
}
