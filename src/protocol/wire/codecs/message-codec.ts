/** Encodes and decodes messages with the code that protobufjs generates. */
import { messageOf, RingraftError } from '../../../base/index.js';
import { encodeWith, type MessageCodec, type Reader } from '../../proto/index.js';

export const encode = <Message>(messageCodec: MessageCodec<Message>, message: Message): Buffer =>
  encodeWith((writer) => messageCodec.encode(message, writer));

/**
 * Decoded bytes are views of the input. Malformed input throws BAD_REQUEST with a message that begins with `errorPrefix`.
 */
export function decode<Message>(
  messageCodec: Pick<MessageCodec<Message>, 'decode'>,
  payload: Uint8Array | InstanceType<typeof Reader>,
  errorPrefix: string,
): Message {
  try {
    return messageCodec.decode(payload);
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `${errorPrefix}: ${messageOf(cause)}`, { cause });
  }
}
