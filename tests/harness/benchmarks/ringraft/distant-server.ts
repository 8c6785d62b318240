/**
 * A direct client connects to a random nats-server. If the client hits the leading node's, its messages
 * cross no route, and that cluster is faster than an equal one. So the benchmark always connects to another server, as
 * most clients do.
 */
import { readFileSync } from 'node:fs';
import { lowest } from '../../../../src/base/index.js';
import type { Connect, LocalState } from '../../../../src/tools/local-cluster/index.js';
import { bucketName } from './client.js';

const timeoutMs = 30_000;
const probeCount = 50;
/** Long keys make the probes outweigh the nodes' own messages. */
const probeKeyLength = 500;

const bytesReadBy = (pid: number): number =>
  Number(/^rchar: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]);

/**
 * Returns the URL of the server that reads the fewest bytes during some gets. No status names a node's server, but the
 * leading node's reads every request, wherever it was sent.
 */
export async function findDistantServer(state: LocalState, connect: Connect): Promise<string> {
  const { brokers } = state;
  const client = await connect(state, timeoutMs);
  try {
    const bytesBefore = brokers.map(({ pid }) => bytesReadBy(pid));
    for (let probe = 0; probe < probeCount; probe++)
      await client.get(bucketName, `${probe}`.padEnd(probeKeyLength, '-'));
    const bytes = brokers.map(({ pid }, index) => bytesReadBy(pid) - (bytesBefore[index] as number));
    return (brokers[bytes.indexOf(lowest(bytes))] as (typeof brokers)[number]).url;
  } finally {
    await client.close();
  }
}
