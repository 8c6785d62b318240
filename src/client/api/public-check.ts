/**
 * Sends one request over the public subjects, as an application does, and says what keeps it from being served. The nodes
 * cannot check that themselves, because their login may not publish there.
 */
import type { Clock } from '../../base/index.js';
import { ackedStreamName, type Bus, gather } from '../../protocol/transport/index.js';
import { findCluster } from './discovery.js';

/** `stream` is the JetStream stream that acknowledges requests. Without it, nothing has responded. */
export type PublicObstacle = { readonly subject: string; readonly stream: string | undefined };

/** A node responds to it at once, and counts no operation. */
const emptyBatch = Buffer.from('{"ops":[]}');
const resendIntervalMs = 250;
/** A stream's acknowledgement may follow the node's response. */
const streamWaitMs = 50;

/** Rejects with DENIED or UNREACHABLE for a login that may not publish there, or finds no service. */
export async function findPublicObstacle(
  bus: Bus,
  clock: Clock,
  { cluster, bucket, timeoutMs }: { readonly cluster: string; readonly bucket: string; readonly timeoutMs: number },
): Promise<PublicObstacle | undefined> {
  const { prefix } = await findCluster(bus, clock, timeoutMs, cluster);
  const subject = `${prefix}.batch.${bucket}`;
  const responses = await gather(bus, clock, {
    subject,
    payload: emptyBatch,
    timeoutMs,
    resendIntervalMs,
    parse: ({ noResponders, payload }) => (noResponders ? undefined : { stream: ackedStreamName(payload) }),
    waitMsAfter: (_response, count) => (count === 1 ? streamWaitMs : undefined),
  });
  const stream = responses.find((response) => response.stream !== undefined)?.stream;
  return stream === undefined && responses.length > 0 ? undefined : { subject, stream };
}
