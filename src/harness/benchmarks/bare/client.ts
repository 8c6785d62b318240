/** Puts to the bare programs, to each in turn. */
import type { Bus } from '../../../protocol/transport/index.js';
import { BrokerRequests } from '../jetstream/broker-request.js';
import type { PeerClient } from '../peer.js';
import { batchOf, memberCount, subjectOf } from './messages.js';

/** Loading larger values is no batch that anybody measures, and RocksDB would be busy with them for long. */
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
