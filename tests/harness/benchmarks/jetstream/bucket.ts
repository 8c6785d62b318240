/** A JetStream KV bucket: a stream with one subject per key, configured as `js.views.kv` of nats.js does it. */
import { asBuffer } from '../../../../src/base/index.js';
import { PeerError } from '../peer.js';
import type { BrokerRequests } from './broker-request.js';

export const bucket = 'compare';
export const stream = `KV_${bucket}`;

/** A message on this subject is a put. The response means that a majority has it. */
export const subjectOf = (key: string): string => `$KV.${bucket}.${key}`;
/** Any replica responds with the newest message that it has for the key. */
export const directGetSubject = (key: string): string => `$JS.API.DIRECT.GET.${stream}.${subjectOf(key)}`;
/** The stream's leader responds on this subject. */
const leaderGetSubject = `$JS.API.STREAM.MSG.GET.${stream}`;
const notFound = 404;

const configuration = {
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

type Answer = {
  readonly error?: { readonly code?: number; readonly description?: string };
  readonly message?: { readonly data?: string };
  readonly config?: typeof configuration;
  readonly cluster?: { readonly leader?: string; readonly replicas?: readonly { readonly current?: boolean }[] };
};

async function ask(requests: BrokerRequests, subject: string, body: unknown): Promise<Answer> {
  const { payload } = await requests.request(subject, asBuffer(Buffer.from(JSON.stringify(body))));
  const answer = JSON.parse(payload.toString()) as Answer;
  if (answer.error !== undefined) throw new PeerError('REFUSED', answer.error.description ?? 'JetStream refused');
  return answer;
}

/** Returns undefined if the key does not exist. */
export async function getFromLeader(requests: BrokerRequests, key: string): Promise<Uint8Array | undefined> {
  const query = Buffer.from(JSON.stringify({ last_by_subj: subjectOf(key) }));
  const { payload } = await requests.request(leaderGetSubject, query);
  const { error, message } = JSON.parse(payload.toString()) as Answer;
  if (error?.code === notFound) return undefined;
  if (error !== undefined) throw new PeerError('REFUSED', error.description ?? 'JetStream refused');
  return Buffer.from(message?.data ?? '', 'base64');
}

/**
 * Creates a consumer for new changes, as `watch` of nats.js does: ordered, in memory, and pushed to a subject.
 * Benchmark keys are single subject tokens, so the consumer receives all keys. Resolves with a function that deletes
 * the consumer.
 */
export async function createWatch(
  requests: BrokerRequests,
  name: string,
  onPut: (key: string) => void,
): Promise<() => Promise<void>> {
  const root = subjectOf('');
  const listener = requests.listen(({ subject, payload, replyTo, headers }) => {
    if (payload.length === 0) return headers?.['Nats-Consumer-Stalled'] ?? replyTo;
    onPut(subject.slice(root.length));
    return undefined;
  });
  const config = {
    name,
    deliver_subject: listener.subject,
    deliver_policy: 'new',
    filter_subject: `${root}>`,
    ack_policy: 'none',
    max_deliver: 1,
    mem_storage: true,
    num_replicas: 1,
    flow_control: true,
    idle_heartbeat: 5e9,
  };
  const path = `${stream}.${name}`;
  await ask(requests, `$JS.API.CONSUMER.CREATE.${path}.${root}>`, { stream_name: stream, config });
  return async () => {
    listener.end();
    await ask(requests, `$JS.API.CONSUMER.DELETE.${path}`, {});
  };
}

/** Rejects while the servers are not ready. */
export async function createBucket(requests: BrokerRequests): Promise<void> {
  const { config } = await ask(requests, `$JS.API.STREAM.CREATE.${stream}`, configuration);
  const isAsAsked = config?.num_replicas === 3 && config.storage === 'file' && config.allow_direct === true;
  if (!isAsAsked) throw new PeerError('REFUSED', 'the bucket is not what was asked for');
}

/** Returns the name of the server that leads the stream. Rejects until all replicas have caught up. */
export const bucketLeader = async (requests: BrokerRequests): Promise<string> =>
  leaderIn(await ask(requests, `$JS.API.STREAM.INFO.${stream}`, {}));

export function leaderIn({ cluster }: Pick<Answer, 'cluster'>): string {
  const { leader = '', replicas = [] } = cluster ?? {};
  const isWhole = leader !== '' && replicas.length === 2 && replicas.every(({ current }) => current === true);
  if (!isWhole) throw new PeerError('NOT_READY', 'the stream has no leader, or its replicas are behind');
  return leader;
}
