/** Sends each form of a request body to every endpoint of two servers, and compares what they make of it. */
import { connect, createInbox, type NatsConnection } from 'nats';
import { hangGuardMs as timeout } from '../hang-guard.js';
import type { ComparedServer } from './servers.js';

type Json = ReturnType<typeof JSON.parse>;

const blankBodies = ['', ' \r\n\t', 'null', ' null\n', '{}', ' { } ', '[]', '""', '0', 'true', 'text', '{'];

/** The ways to write an object that Go's decoder takes for the same. `unsetField` is a field that the object leaves out. */
function spellingsOf(fields: object, unsetField: string): readonly string[] {
  const text = JSON.stringify(fields);
  const [firstField] = Object.keys(fields);
  return [
    text,
    `\n ${JSON.stringify(fields, undefined, '\t')}\r\n`,
    text.replaceAll(/"\w+":/g, (name) => name.toUpperCase()),
    JSON.stringify({ ...fields, [unsetField]: null }),
    JSON.stringify({ ...fields, [String(firstField).toUpperCase()]: null }),
    `{"${unsetField}":null} ${text}\n{}`,
  ];
}

type Endpoint = {
  readonly subject: string;
  readonly bodies: readonly string[];
  /** What the two responses must have in common. */
  readonly summaryOf: (response: Json) => unknown;
  /** Runs before each request. */
  readonly prepare?: (nats: NatsConnection) => Promise<unknown>;
};

async function send(nats: NatsConnection, subject: string, body: string): Promise<Json> {
  const reply = createInbox();
  const subscription = nats.subscribe(reply, { max: 1, timeout });
  nats.publish(subject, body, { reply });
  const { value: message } = await subscription[Symbol.asyncIterator]().next();
  if (message.headers?.code) return { error: message.headers.description };
  return /DIRECT|NEXT/.test(subject) ? message.string() : message.json();
}

async function call(nats: NatsConnection, subject: string, body: object): Promise<void> {
  const { error } = await send(nats, subject, JSON.stringify(body));
  if (error !== undefined) throw new Error(`${subject}: ${JSON.stringify(error)}`);
}

const streamOf = (bucket: string) => ({
  name: `KV_${bucket}`,
  subjects: [`$KV.${bucket}.>`],
  max_msgs_per_subject: 3,
  allow_direct: true,
});
const createStream = (nats: NatsConnection, bucket: string) =>
  call(nats, `$JS.API.STREAM.CREATE.KV_${bucket}`, streamOf(bucket));

async function fill(nats: NatsConnection, bucket: string): Promise<void> {
  await createStream(nats, bucket);
  await call(nats, `$JS.API.STREAM.PURGE.KV_${bucket}`, {});
  for (const key of ['a', 'b']) await call(nats, `$KV.${bucket}.${key}`, { key });
}

const consumer = {
  stream_name: 'KV_bodies',
  config: { filter_subject: '$KV.bodies.b', ack_policy: 'explicit', inactive_threshold: 600e9 },
};
async function renewConsumer(nats: NatsConnection): Promise<void> {
  await send(nats, '$JS.API.CONSUMER.DELETE.KV_bodies.c', '');
  await call(nats, '$JS.API.CONSUMER.CREATE.KV_bodies.c', consumer);
}

const listing = [...blankBodies, ...spellingsOf({ subject: '$KV.bodies.a' }, 'offset')];
const get = [...blankBodies, ...spellingsOf({ last_by_subj: '$KV.bodies.a' }, 'seq')];
const whole = (response: Json) => response;
const isDone = ({ success }: Json) => success;
const historyOf = ({ config }: Json) => config.max_msgs_per_subject;
/** Each server may have other buckets too, so this tells only whether a filter has taken effect. */
const listed = ({ streams }: Json) =>
  streams.map((stream: Json) => stream.config?.name ?? stream).filter((name: string) => name.startsWith('KV_bodies'));

const endpoints: readonly Endpoint[] = [
  { subject: 'INFO', bodies: blankBodies, summaryOf: ({ type }) => type },
  { subject: 'STREAM.NAMES', bodies: listing, summaryOf: listed },
  { subject: 'STREAM.LIST', bodies: listing, summaryOf: listed },
  {
    subject: 'STREAM.INFO.KV_bodies',
    bodies: [...blankBodies, ...spellingsOf({ offset: 0 }, 'subjects_filter')],
    summaryOf: ({ state }) => state.messages,
  },
  { subject: 'STREAM.CREATE.KV_bodies', bodies: spellingsOf(streamOf('bodies'), 'mirror'), summaryOf: historyOf },
  { subject: 'STREAM.UPDATE.KV_bodies', bodies: spellingsOf(streamOf('bodies'), 'max_age'), summaryOf: historyOf },
  { subject: 'STREAM.MSG.GET.KV_bodies', bodies: get, summaryOf: ({ message }) => message.data },
  { subject: 'DIRECT.GET.KV_bodies', bodies: get, summaryOf: whole },
  { subject: 'DIRECT.GET.KV_bodies.$KV.bodies.a', bodies: [...blankBodies, '{"seq":null}'], summaryOf: whole },
  {
    subject: 'STREAM.PURGE.KV_bodies2',
    bodies: ['', ' ', 'null', '{}', ...spellingsOf({ filter: '$KV.bodies2.a' }, 'keep')],
    summaryOf: ({ purged }) => purged,
    prepare: (nats) => fill(nats, 'bodies2'),
  },
  {
    subject: 'STREAM.DELETE.KV_bodies2',
    bodies: ['', ' { } '],
    summaryOf: isDone,
    prepare: (nats) => createStream(nats, 'bodies2'),
  },
  {
    subject: 'CONSUMER.CREATE.KV_bodies.c',
    bodies: spellingsOf(consumer, 'action'),
    summaryOf: ({ num_pending, config }) => [num_pending, config.ack_policy],
  },
  {
    subject: 'CONSUMER.NAMES.KV_bodies',
    bodies: [...blankBodies, '{"OFFSET":1}'],
    summaryOf: (page) => page.consumers,
  },
  { subject: 'CONSUMER.INFO.KV_bodies.c', bodies: blankBodies, summaryOf: ({ name }) => name },
  {
    subject: 'CONSUMER.MSG.NEXT.KV_bodies.c',
    bodies: [...blankBodies, ' +1 ', '1.5', ...spellingsOf({ batch: 1 }, 'expires')],
    summaryOf: whole,
    prepare: renewConsumer,
  },
  { subject: 'CONSUMER.DELETE.KV_bodies.c', bodies: ['', ' { } '], summaryOf: isDone, prepare: renewConsumer },
];

/** The requests that `real` takes, and that `other` refuses or answers differently. */
export async function compareBodies(real: ComparedServer, other: ComparedServer): Promise<readonly string[]> {
  const connections = await Promise.all([real, other].map(({ url }) => connect({ servers: url })));
  const differences: string[] = [];
  try {
    for (const nats of connections) for (const bucket of ['bodies', 'bodies2']) await fill(nats, bucket);
    for (const { subject, bodies, summaryOf, prepare } of endpoints) {
      let takenCount = 0;
      for (const body of bodies) {
        const responseOf = async (nats: NatsConnection): Promise<string> => {
          await prepare?.(nats);
          const response = await send(nats, `$JS.API.${subject}`, body);
          return response.error ? `refused: ${JSON.stringify(response.error)}` : JSON.stringify(summaryOf(response));
        };
        const [expected = '', actual] = await Promise.all(connections.map(responseOf));
        if (expected.startsWith('refused')) continue;
        takenCount++;
        if (actual !== expected) differences.push(`${subject} ${JSON.stringify(body)}: ${actual}, not ${expected}`);
      }
      if (takenCount === 0) throw new Error(`JetStream took no body for ${subject}`);
    }
    return differences;
  } finally {
    await Promise.all(connections.map((nats) => nats.close()));
  }
}
