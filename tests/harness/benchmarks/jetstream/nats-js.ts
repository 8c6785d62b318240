/** The calls of a JetStream bucket through the key-value client of the package `nats`, unchanged. */
import { connect, KvWatchInclude, NatsError } from 'nats';
import { PeerError } from '../peer.js';
import { bucket, leaderIn, stream } from './bucket.js';
import type { BucketCalls } from './client.js';

const timeoutMs = 10_000;

function rethrowAsPeerError(error: unknown): never {
  if (!(error instanceof NatsError)) throw error;
  throw new PeerError(error.api_error === undefined ? error.code : 'REFUSED', error.message);
}

export async function connectNatsJs(url: string): Promise<BucketCalls> {
  const nats = await connect({ servers: url });
  const js = nats.jetstream({ timeout: timeoutMs });
  const manager = await js.jetstreamManager();
  const directKv = await js.views.kv(bucket, { bindOnly: true, allow_direct: true });
  const leaderKv = await js.views.kv(bucket, { bindOnly: true, allow_direct: false });
  return {
    put: (key, value) => directKv.put(key, value).then(() => {}, rethrowAsPeerError),
    get: (key, isFromLeader) =>
      (isFromLeader ? leaderKv : directKv).get(key).then((entry) => entry?.value, rethrowAsPeerError),
    watch: async (_, onPut) => {
      const entries = await directKv.watch({ include: KvWatchInclude.UpdatesOnly }).catch(rethrowAsPeerError);
      const listening = (async () => {
        for await (const { key } of entries) onPut(key);
      })();
      // An error is thrown when the watch is closed.
      listening.catch(() => {});
      return async () => {
        entries.stop();
        await listening.catch(rethrowAsPeerError);
      };
    },
    leader: () => manager.streams.info(stream).then(leaderIn, rethrowAsPeerError),
    close: () => nats.close(),
  };
}
