/** Creates a consumer with a bare request. */
import type { NatsConnection } from 'nats';
import { hangGuardMs } from '../hang-guard.js';

type CreateResponse = { name: string; num_pending: number; error?: { description: string } };

const maxAttempts = 3;

/** Repeats a listing that exceeds the node's time limit, as it can on a starved machine. Other errors are returned. */
export async function createConsumer(nats: NatsConnection, subject: string, config: object): Promise<CreateResponse> {
  for (let attempts = 1; ; attempts++) {
    const response = await nats.request(subject, JSON.stringify({ config }), { timeout: hangGuardMs });
    const created = response.json<CreateResponse>();
    if (attempts === maxAttempts || !/TIMEOUT|within \d+ ms/.test(created.error?.description ?? '')) return created;
  }
}
