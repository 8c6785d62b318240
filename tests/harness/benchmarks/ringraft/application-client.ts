/** Ringraft as an application uses it: the TypeScript client with the application's login, over TLS. */
import type * as sdkModule from '../../../../src/client/sdk/index.js';
import { type PeerClient, PeerError } from '../peer.js';
import { bucketName, incrementIn } from './client.js';
import { singleKeyClient } from './single-keys.js';

export async function connectApplication(
  servers: readonly string[],
  config: string,
  { connect }: typeof sdkModule,
): Promise<PeerClient> {
  const store = await connect({ config, servers: [...servers], timeout: '30s' });
  const bucket = store.bucket(bucketName);
  const client = singleKeyClient('any node', {
    put: async (key, value) => void (await bucket.put(key, value)),
    get: async (key) => (await bucket.get(key))?.value,
    close: () => store.close(),
  });
  const transact: PeerClient['transact'] = async (requiredKeys, keys, value) => {
    const transaction = bucket.transaction();
    for (const key of requiredKeys) transaction.when(key, { revision: 0, is: '!=' });
    for (const key of keys) transaction.put(key, value);
    if (!(await transaction.run()).succeeded) throw new PeerError('LOST', 'a key of a transaction is not there');
  };
  return { ...client, transact, increment: (key) => incrementIn(store, key) };
}
