/**
 * Warns at startup about JetStream streams whose subjects overlap the API's. Such a stream stores and acknowledges
 * every request, and the client mistakes that acknowledgement for the response, since it arrives first.
 */
import { type Clock, type Logger, messageOf } from '../../base/index.js';
import { type Bus, type BusMessage, gather } from '../../protocol/transport/index.js';

/** The node may lack permission for this subject. It then skips the check, and does not log the permission error. */
export const streamNamesSubject = '$JS.API.STREAM.NAMES';
const timeoutMs = 5000;

function parseStreamNames(payload: Buffer): readonly string[] {
  const { streams } = JSON.parse(payload.toString()) as { readonly streams?: readonly string[] | null };
  return streams ?? [];
}

/** Checks the streams of the node's own NATS account. Does nothing if the server has no JetStream. */
export function warnIfStreamsOverlap(
  bus: Bus,
  subjects: readonly string[],
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): void {
  if (bus.keepsStreams !== true) return;
  for (const subject of subjects) {
    const warn = ({ payload, noResponders }: BusMessage): void => {
      for (const stream of noResponders ? [] : parseStreamNames(payload)) {
        // The start of this text must stay: the manual tells operators to look for it.
        const problem = `the JetStream stream ${stream} answers requests to ${subject} instead of the store`;
        logger.warn({ stream, subject }, `${problem}: remove these subjects from the stream`);
      }
    };
    const payload = Buffer.from(JSON.stringify({ subject }));
    gather(bus, clock, { subject: streamNamesSubject, payload, timeoutMs, ignoresDenial: true, parse: warn }).catch(
      (error: unknown) => logger.debug({ error: messageOf(error) }, 'cannot read the list of JetStream streams'),
    );
  }
}
