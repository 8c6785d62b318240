/** Creates a consumer with a bare request. */
import type { NatsConnection } from 'nats';
import { hangGuardMs } from '../hang-guard.js';
import { until } from '../until.js';

type CreateResponse = { name: string; num_pending: number; error?: { description: string } };

/** Repeats a listing that exceeds the node's time limit, as it can on a starved machine. Other errors are returned. */
export const createConsumer = (nats: NatsConnection, subject: string, config: object): Promise<CreateResponse> =>
  until('the keys are listed in time', async () => {
    const response = await nats.request(subject, JSON.stringify({ config }), { timeout: hangGuardMs });
    const created = response.json<CreateResponse>();
    return !/TIMEOUT|within \d+ ms/.test(created.error?.description ?? '') && created;
  });
