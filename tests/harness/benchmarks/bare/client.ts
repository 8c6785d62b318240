/** The benchmark client of the bare programs. It sends its requests round robin over one connection to each server. */
import { emptyBytes } from '../../../../src/base/index.js';
import type { PeerClient } from '../peer.js';
import { singleKeyClient } from '../ringraft/single-keys.js';
import { type ConnectBus, connectRoundRobin } from '../shared/broker-requester.js';
import { encodeBatch, requestSubject } from './messages.js';

/**
 * Larger values are loaded one by one: no workload measures such batches, and they would keep RocksDB busy for a long
 * time.
 */
const maxBatchValueBytes = 256;

export async function connectBare(urls: readonly string[], connectBus: ConnectBus): Promise<PeerClient> {
  const { request, close } = await connectRoundRobin(urls, connectBus);
  const put = async (key: string, value: Buffer): Promise<void> =>
    void (await request(requestSubject('value', key), value));
  const get: PeerClient['get'] = async (key, level) =>
    (await request(requestSubject(level === 'stale' ? 'stale-get' : 'get', key), emptyBytes)).payload;
  return {
    ...singleKeyClient('spread', { put, get, close }),
    async putMany(keys, value) {
      if (value.length <= maxBatchValueBytes) await request(requestSubject('batch', 'keys'), encodeBatch(keys, value));
      else await Promise.all(keys.map((key) => put(key, value)));
    },
  };
}
