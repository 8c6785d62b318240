/** Any client of NATS can publish on a node's subjects, so a malformed message is logged and must not stop the node. */
import { isRingraftError, type Logger } from '../../../base/index.js';

/** Returns undefined if the payload is malformed. `description` names the kind of message in the warning. */
export function decodeOrDrop<Message>(
  payload: Buffer,
  decode: (payload: Buffer) => Message,
  logger: Logger,
  description: string,
): Message | undefined {
  try {
    return decode(payload);
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    logger.warn(
      { error: error.message },
      `dropped a malformed ${description}: if this recurs, check what else publishes on the subjects of the cluster`,
    );
    return undefined;
  }
}
