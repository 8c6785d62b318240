/** Creates consumers. A listing can exceed the node's time limit on a starved machine, and is then repeated. */
import type { NatsConnection } from 'nats';
import { messageOf } from '../../../src/base/index.js';
import { hangGuardMs } from '../hang-guard.js';

type CreateResponse = { name: string; num_pending: number; error?: { description: string } };

const maxAttempts = 3;
/** The error names the step in which the time ran out. For an ordered bucket, that is usually the wait for its leader's page. */
const outOfTimePattern = /TIMEOUT|within \d+ ms|no leader of the shard of bucket \S+ responds/;

/** With a bare request. Other errors are returned. */
export async function createConsumer(nats: NatsConnection, subject: string, config: object): Promise<CreateResponse> {
  for (let attempts = 1; ; attempts++) {
    const response = await nats.request(subject, JSON.stringify({ config }), { timeout: hangGuardMs });
    const created = response.json<CreateResponse>();
    if (attempts === maxAttempts || !outOfTimePattern.test(created.error?.description ?? '')) return created;
  }
}

/** With a call of a client library, such as `history`. Other errors are thrown, and so is the client's own timeout. */
export async function openListing<T>(open: () => Promise<T>): Promise<T> {
  for (let attempts = 1; ; attempts++) {
    try {
      return await open();
    } catch (error) {
      if (attempts === maxAttempts || !/not listed within \d+ ms|no leader of the shard/.test(messageOf(error)))
        throw error;
    }
  }
}
