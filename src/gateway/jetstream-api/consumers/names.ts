/** Lists the consumers of a bucket. Each lives on one node, so every node is asked for its own. */
import { append, isRingraftError, type NodeId } from '../../../base/index.js';
import type { Bus, BusSubscription, Inbox } from '../../../protocol/transport/index.js';
import { consumerNamesSubject } from '../../../protocol/wire/index.js';

/** A response of this many names fits into the smallest message. */
const namesPerPage = 128;
const timeoutMs = 1000;

/** A request is `<bucket> <name>`, and its response the sorted names after that one. */
export const serveConsumerNames = (
  bus: Bus,
  cluster: string,
  nodeId: NodeId,
  namesIn: (bucket: string) => readonly string[],
): BusSubscription =>
  bus.subscribe('client', consumerNamesSubject(cluster, nodeId), ({ payload, replyTo }) => {
    const [bucket = '', after = ''] = payload.toString().split(' ');
    const names = namesIn(bucket).filter((name) => name > after);
    if (replyTo !== undefined)
      bus.publish('client', replyTo, Buffer.from(JSON.stringify(names.sort().slice(0, namesPerPage))));
  });

/** A node that is gone has no consumers. */
export async function fetchNamesFrom(inbox: Inbox, cluster: string, nodeId: NodeId, bucket: string): Promise<string[]> {
  const names: string[] = [];
  try {
    for (let page: string[] | undefined; page === undefined || page.length === namesPerPage;) {
      const request = Buffer.from(`${bucket} ${names.at(-1) ?? ''}`);
      const { payload } = await inbox.request(consumerNamesSubject(cluster, nodeId), request, timeoutMs);
      page = JSON.parse(payload.toString()) as string[];
      append(names, page);
    }
  } catch (error) {
    if (!isRingraftError(error, 'UNREACHABLE')) throw error;
  }
  return names;
}
