/** Validates the request that creates a consumer. Only ephemeral push consumers without acknowledgements are served. */
import { filterOfAll, type KeyFilter, unfitForSubject } from '../../../protocol/wire/index.js';
import { badRequest, filterMismatch, type Refusal, unserved } from '../errors.js';
import { keyOf } from '../streams.js';

/**
 * What a consumer delivers before the changes. In a sharded bucket, `resumed` is the newest value of each key, and the
 * removals that the shards retain: revisions of two keys have no order, so a start sequence cannot say what the client has.
 */
export type Start = 'history' | 'newest' | 'resumed' | 'nothing';

export type ConsumerSettings = {
  readonly name: string;
  readonly deliverSubject: string;
  readonly start: Start;
  /** With `resumed`: the revision after the last one that the client has received. */
  readonly startRevision: number;
  readonly filter: KeyFilter;
  readonly isHeadersOnly: boolean;
  readonly hasFlowControl: boolean;
  /** 0: no heartbeats. */
  readonly heartbeatMs: number;
  /** How long the consumer is kept without a subscriber. */
  readonly inactiveMs: number;
  /** The configuration that the client is told. */
  readonly config: object;
};

/** The tokens of the request's subject after the stream name. NATS permissions apply to these. */
export type Named = { readonly name: string | undefined; readonly filter: string | undefined };

type Config = Readonly<Record<string, unknown>>;

export const consumerNamePattern = /^[\w-]{1,128}$/;

const starts: ReadonlyMap<unknown, Start> = new Map([
  ['all', 'history'],
  ['last_per_subject', 'newest'],
  ['by_start_sequence', 'resumed'],
  ['new', 'nothing'],
] as const);

const nanosecondsPerMs = 1_000_000;
/** These two are nats-server's. */
const minHeartbeatMs = 100;
const usualInactiveMs = 5000;
/** Clients ask for minutes, and do not delete the consumer of a finished `keys`. They recreate one that is gone. */
const maxInactiveMs = 60_000;
/** The configuration is kept for as long as the consumer. */
const maxConfigBytes = 16 * 1024;
const maxSubjectLength = 1024;

const refuse = (what: string): Refusal => unserved('CONSUMER.CREATE', what);
const msOf = (nanoseconds: unknown): number => (typeof nanoseconds === 'number' ? nanoseconds / nanosecondsPerMs : 0);

const isScalar = (value: unknown): boolean => typeof value !== 'object' || value === null;

/** No setting is nested more deeply than a list or a map of scalars. Anything deeper is not safe to encode. */
const isShallow = (config: object): boolean =>
  Object.values(config).every((value) => isScalar(value) || Object.values(value).every(isScalar));

function unservedIn(config: Config): string | undefined {
  const setting = ['durable_name', 'deliver_group', 'rate_limit_bps', 'pause_until'].find((name) => config[name]);
  if (setting !== undefined) return `a consumer of a Ringraft bucket has no ${setting}`;
  if (!config.deliver_subject) return 'pull consumers are not served: give a deliver_subject';
  if (config.ack_policy !== 'none') return 'a consumer of a Ringraft bucket needs ack_policy none';
  if (config.replay_policy === 'original') return 'a consumer of a Ringraft bucket needs replay_policy instant';
  if (starts.has(config.deliver_policy ?? 'all')) return undefined;
  return `the deliver_policy of a consumer of a Ringraft bucket is one of ${[...starts.keys()].join(', ')}`;
}

function filterOf({ filter_subject: one, filter_subjects: many }: Config, bucket: string): KeyFilter | Refusal {
  const subjects = [one, many].flat().filter((subject) => subject !== undefined && subject !== null && subject !== '');
  const filters = subjects.map((subject) =>
    typeof subject !== 'string' ? undefined : subject === '>' ? subject : keyOf(subject, bucket),
  );
  const isValid = (filter: string | undefined): filter is string =>
    filter !== undefined && unfitForSubject(filter) === undefined && !/(?:^|\.)>\./.test(filter);
  if (!filters.every(isValid)) return badRequest(`a filter is a valid subject that begins with $KV.${bucket}.`);
  return filterOfAll(filters.length === 0 ? ['>'] : filters);
}

/** `newName` is used if the request names no consumer. */
export function settingsOf(bucket: string, named: Named, given: unknown, newName: string): ConsumerSettings | Refusal {
  if (typeof given !== 'object' || given === null) return badRequest('config is missing');
  if (!isShallow(given)) return badRequest('config has a setting that is nested too deeply');
  if (Buffer.byteLength(JSON.stringify(given)) > maxConfigBytes)
    return badRequest(`config has more than ${maxConfigBytes} bytes`);
  const config = given as Config;
  const why = unservedIn(config);
  if (why !== undefined) return refuse(why);
  // A user that is limited to some keys is held to the filter in the subject.
  const hasOtherFilter = config.filter_subject !== named.filter || [config.filter_subjects ?? []].flat().length > 0;
  if (named.filter !== undefined && hasOtherFilter) return filterMismatch;
  const name = named.name ?? (config.name || newName);
  if (typeof name !== 'string' || !consumerNamePattern.test(name) || (config.name || name) !== name) {
    return badRequest('a consumer is named with letters, digits, - and _, the same in the subject and in config');
  }
  const { deliver_subject: deliverSubject } = config;
  const isLiteral = typeof deliverSubject === 'string' && !/[\s*>]/.test(deliverSubject);
  if (!isLiteral || deliverSubject.length > maxSubjectLength || unfitForSubject(deliverSubject) !== undefined) {
    return badRequest('deliver_subject is not a valid subject without wildcards');
  }
  const heartbeatMs = msOf(config.idle_heartbeat);
  if (heartbeatMs !== 0 && heartbeatMs < minHeartbeatMs)
    return badRequest(`idle_heartbeat is below ${minHeartbeatMs} ms`);
  const filter = filterOf(config, bucket);
  if ('error' in filter) return filter;
  return {
    ...{ name, deliverSubject, filter, heartbeatMs },
    start: starts.get(config.deliver_policy ?? 'all') as Start,
    startRevision: typeof config.opt_start_seq === 'number' ? config.opt_start_seq : 0,
    isHeadersOnly: config.headers_only === true,
    hasFlowControl: config.flow_control === true,
    inactiveMs: Math.min(Math.max(0, msOf(config.inactive_threshold)) || usualInactiveMs, maxInactiveMs),
    config: { deliver_policy: 'all', replay_policy: 'instant', max_deliver: -1, num_replicas: 0, ...config, name },
  };
}
