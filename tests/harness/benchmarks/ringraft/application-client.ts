/** Ringraft as an application uses it: the TypeScript client with the application's login, over TLS. */
import { connect } from '../../../../src/client/sdk/index.js';
import type { PeerClient } from '../peer.js';
import { bucketName } from './client.js';
import { singleKeyClient } from './single-keys.js';

export async function connectApplication(servers: readonly string[], config: string): Promise<PeerClient> {
  const store = await connect({ config, servers: [...servers], timeout: '30s' });
  const bucket = store.bucket(bucketName);
  return singleKeyClient('any node', {
    put: async (key, value) => void (await bucket.put(key, value)),
    get: async (key) => (await bucket.get(key))?.value,
    close: () => store.close(),
  });
}
