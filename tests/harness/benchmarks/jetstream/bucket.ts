/** A JetStream KV bucket: a stream with one subject per key, configured as `js.views.kv` of nats.js does it. */
import { asBuffer } from '../../../../src/base/index.js';
import { PeerError } from '../peer.js';
import type { BrokerRequester } from '../shared/broker-requester.js';

export const bucket = 'compare';
export const stream = `KV_${bucket}`;

/** A message on this subject is a put. The response means that a majority has it. */
export const subjectOf = (key: string): string => `$KV.${bucket}.${key}`;
/** Any replica responds with the newest message that it has for the key. */
export const directGetSubject = (key: string): string => `$JS.API.DIRECT.GET.${stream}.${subjectOf(key)}`;
/** The stream's leader responds on this subject. */
const leaderGetSubject = `$JS.API.STREAM.MSG.GET.${stream}`;
const notFoundCode = 404;

const streamConfig = {
  name: stream,
  subjects: [`$KV.${bucket}.>`],
  retention: 'limits',
  storage: 'file',
  num_replicas: 3,
  max_msgs_per_subject: 1,
  max_consumers: -1,
  max_msgs: -1,
  max_bytes: -1,
  max_msg_size: -1,
  max_age: 0,
  discard: 'new',
  deny_delete: true,
  allow_rollup_hdrs: true,
  allow_direct: true,
};

type ApiResponse = {
  readonly error?: { readonly code?: number; readonly description?: string };
  readonly message?: { readonly data?: string };
  readonly config?: typeof streamConfig;
  readonly cluster?: { readonly leader?: string; readonly replicas?: readonly { readonly current?: boolean }[] };
};

async function requestApi(requester: BrokerRequester, subject: string, body: unknown): Promise<ApiResponse> {
  const { payload } = await requester.request(subject, asBuffer(Buffer.from(JSON.stringify(body))));
  const response = JSON.parse(payload.toString()) as ApiResponse;
  if (response.error !== undefined) throw new PeerError('REFUSED', response.error.description ?? 'JetStream refused');
  return response;
}

/** Returns undefined if the key does not exist. */
export async function getFromLeader(requester: BrokerRequester, key: string): Promise<Uint8Array | undefined> {
  const query = Buffer.from(JSON.stringify({ last_by_subj: subjectOf(key) }));
  const { payload } = await requester.request(leaderGetSubject, query);
  const { error, message } = JSON.parse(payload.toString()) as ApiResponse;
  if (error?.code === notFoundCode) return undefined;
  if (error !== undefined) throw new PeerError('REFUSED', error.description ?? 'JetStream refused');
  return Buffer.from(message?.data ?? '', 'base64');
}

/**
 * Creates a consumer for new changes, as `watch` of nats.js does: ordered, in memory, and pushed to a subject.
 * Benchmark keys are single subject tokens, so the consumer receives all keys. Resolves with a function that deletes
 * the consumer.
 */
export async function createWatch(
  requester: BrokerRequester,
  name: string,
  onPut: (key: string) => void,
): Promise<() => Promise<void>> {
  const subjectPrefix = subjectOf('');
  const listener = requester.listen(({ subject, payload, replyTo, headers }) => {
    if (payload.length === 0) return headers?.['Nats-Consumer-Stalled'] ?? replyTo;
    onPut(subject.slice(subjectPrefix.length));
    return undefined;
  });
  const config = {
    name,
    deliver_subject: listener.subject,
    deliver_policy: 'new',
    filter_subject: `${subjectPrefix}>`,
    ack_policy: 'none',
    max_deliver: 1,
    mem_storage: true,
    num_replicas: 1,
    flow_control: true,
    idle_heartbeat: 5e9,
  };
  const consumerPath = `${stream}.${name}`;
  await requestApi(requester, `$JS.API.CONSUMER.CREATE.${consumerPath}.${subjectPrefix}>`, {
    stream_name: stream,
    config,
  });
  return async () => {
    listener.unsubscribe();
    await requestApi(requester, `$JS.API.CONSUMER.DELETE.${consumerPath}`, {});
  };
}

/** Rejects while the servers are not ready. */
export async function createBucket(requester: BrokerRequester): Promise<void> {
  const { config } = await requestApi(requester, `$JS.API.STREAM.CREATE.${stream}`, streamConfig);
  const matchesConfig = config?.num_replicas === 3 && config.storage === 'file' && config.allow_direct === true;
  if (!matchesConfig) throw new PeerError('REFUSED', 'the bucket is not what was asked for');
}

/** Returns the name of the server that leads the stream. Rejects until all replicas have caught up. */
export const bucketLeader = async (requester: BrokerRequester): Promise<string> =>
  leaderIn(await requestApi(requester, `$JS.API.STREAM.INFO.${stream}`, {}));

export function leaderIn({ cluster }: Pick<ApiResponse, 'cluster'>): string {
  const { leader = '', replicas = [] } = cluster ?? {};
  const isReady = leader !== '' && replicas.length === 2 && replicas.every(({ current }) => current === true);
  if (!isReady) throw new PeerError('NOT_READY', 'the stream has no leader, or its replicas are behind');
  return leader;
}
