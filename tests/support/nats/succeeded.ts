import type { Msg } from 'nats';

/** A raw NATS request also resolves if a node refuses it. This rejects instead, for the NATS API and for JetStream's. */
export async function succeeded(request: Promise<Msg>): Promise<Msg> {
  const response = await request;
  const text = response.string();
  const error = response.headers?.get('Nats-Service-Error');
  // A JetStream acknowledgement, and each result of a batch, has its error in the body.
  if (error || /[{,]"error":/.test(text)) throw new Error(`the request failed: ${error || text.slice(0, 1000)}`);
  return response;
}
