/**
 * A JetStream stream whose subjects cover the store's acknowledges every request as a message that it has kept. Whoever asks takes that
 * for the answer, since it comes first. So a node looks for such streams when it starts, and warns.
 */
import { type Clock, type Logger, messageOf } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';

/** Who may not ask is not told of it either. */
export const streamNamesSubject = '$JS.API.STREAM.NAMES';
const patienceMs = 5000;

function namesIn(payload: Buffer): readonly string[] {
  const { streams } = JSON.parse(payload.toString()) as { readonly streams?: readonly string[] | null };
  return streams ?? [];
}

/** Of the account that the node is in. Nothing is said where the server keeps no streams. */
export function warnOfStreams(
  bus: Bus,
  subjects: readonly string[],
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): void {
  if (bus.keepsStreams !== true) return;
  for (const subject of subjects) {
    const inbox = bus.newInbox();
    const subscription = bus.subscribe('client', inbox, ({ payload, noResponders }) => {
      try {
        for (const stream of noResponders ? [] : namesIn(payload)) {
          const what = `the JetStream stream ${stream} answers requests to ${subject} in the store's place`;
          logger.warn({ stream, subject }, `${what}: take these subjects out of it`);
        }
      } catch (error) {
        logger.debug({ error: messageOf(error) }, 'JetStream does not say which streams there are');
      }
    });
    bus.publish('client', streamNamesSubject, Buffer.from(JSON.stringify({ subject })), { replyTo: inbox });
    clock.after(patienceMs, () => subscription.unsubscribe());
  }
}
