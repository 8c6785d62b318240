/** The benchmark client of the bare programs. It sends its requests round robin over one connection to each server. */
import { emptyBytes } from '../../../../src/base/index.js';
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import { BrokerRequester } from '../jetstream/broker-requester.js';
import type { ConnectBus } from '../jetstream/client.js';
import type { PeerClient } from '../peer.js';
import { encodeBatch, requestSubject } from './messages.js';

/**
 * Larger values are loaded one by one: no workload measures such batches, and they would keep RocksDB busy for a long
 * time.
 */
const maxBatchValueBytes = 256;

const throwUnsupported = (): never => {
  throw new RangeError('the bare programs only take puts and single gets');
};

export async function connectBare(urls: readonly string[], connectBus: ConnectBus): Promise<PeerClient> {
  const servers = (await Promise.all(urls.map(connectBus))).map((bus) => new BrokerRequester(bus));
  let serverIndex = 0;
  const request = (subject: string, payload: Buffer): Promise<BusMessage> => {
    serverIndex = (serverIndex + 1) % servers.length;
    return (servers[serverIndex] as BrokerRequester).request(subject, payload);
  };
  const put = async (key: string, value: Buffer): Promise<void> =>
    void (await request(requestSubject('value', key), value));
  return {
    routes: ['spread'],
    useRoute: () => Promise.resolve(),
    put,
    get: async (key, level) =>
      (await request(requestSubject(level === 'stale' ? 'stale-get' : 'get', key), emptyBytes)).payload,
    async putMany(keys, value) {
      if (value.length <= maxBatchValueBytes) await request(requestSubject('batch', 'keys'), encodeBatch(keys, value));
      else await Promise.all(keys.map((key) => put(key, value)));
    },
    getMany: throwUnsupported,
    transact: throwUnsupported,
    increment: throwUnsupported,
    scan: throwUnsupported,
    watch: throwUnsupported,
    close: async () => void (await Promise.all(servers.map((server) => server.close()))),
  };
}
