/** The benchmark client of the bare programs. It sends puts to them round robin. */
import type { Bus } from '../../../protocol/transport/index.js';
import { BrokerRequests } from '../jetstream/broker-request.js';
import type { PeerClient } from '../peer.js';
import { batchOf, memberCount, subjectOf } from './messages.js';

/**
 * Larger values are loaded one by one: no workload measures such batches, and they would keep RocksDB busy for a long
 * time.
 */
const maxBatchValueBytes = 256;

const lacking = (): never => {
  throw new RangeError('the bare programs only take puts');
};

export function bareClient(bus: Bus): PeerClient {
  const requests = new BrokerRequests(bus);
  let turn = 0;
  const send = async (kind: 'value' | 'batch', payload: Buffer): Promise<void> => {
    turn = (turn + 1) % memberCount;
    await requests.request(subjectOf('lead', turn, kind), payload);
  };
  return {
    routes: ['spread'],
    takeRoute: () => Promise.resolve(),
    put: (_, value) => send('value', value),
    async putMany(keys, value) {
      if (value.length <= maxBatchValueBytes) await send('batch', batchOf(keys, value));
      else await Promise.all(keys.map(() => send('value', value)));
    },
    ...{ get: lacking, getMany: lacking, transact: lacking, scan: lacking, watch: lacking },
    close: () => requests.close(),
  };
}
