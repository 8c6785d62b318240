/** Validates the request that creates a consumer. Only ephemeral consumers without acknowledgements are served. */
import { filterOfAll, inboxRootOf, type KeyFilter, unfitForSubject } from '../../../protocol/wire/index.js';
import { badRequest, filterMismatch, pushOnly, type Refusal, unserved } from '../errors.js';
import { keyOf } from '../streams.js';

/**
 * What a consumer delivers before the changes. In a sharded bucket, `resumed` is the newest value of each key, and the
 * removals that the shards retain: revisions of two keys have no order, so a start sequence cannot say what the client has.
 */
export type Start = 'history' | 'newest' | 'resumed' | 'nothing';

export type ConsumerSettings = {
  readonly name: string;
  readonly start: Start;
  /** With `resumed`: the revision after the last one that the client has received. */
  readonly startRevision: number;
  readonly filter: KeyFilter;
  readonly isHeadersOnly: boolean;
  /** How long the consumer is kept without a subscriber or a pull request. */
  readonly inactiveMs: number;
  /** The configuration that the client is told. */
  readonly config: object;
};

export type PushSettings = ConsumerSettings & {
  readonly type: 'push';
  readonly deliverSubject: string;
  readonly hasFlowControl: boolean;
  /** 0: no heartbeats. */
  readonly heartbeatMs: number;
};

export type PullSettings = ConsumerSettings & {
  readonly type: 'pull';
  /**
   * The prefix of all subjects that it delivers to. A pull request names no filter, so NATS cannot hold a user to its keys.
   * But it lets only the user that created the consumer subscribe here.
   */
  readonly inboxRoot: string;
  readonly maxWaiting: number;
  /** The limits of one request. Infinity if there is none. */
  readonly maxBatch: number;
  readonly maxExpiresMs: number;
  readonly maxRequestBytes: number;
};

/** The request's reply subject, and the tokens of its subject after the stream name, to which NATS permissions apply. */
export type Named = {
  readonly name: string | undefined;
  readonly filter: string | undefined;
  readonly replyTo: string;
};

type Config = Readonly<Record<string, unknown>>;

export const consumerNamePattern = /^[\w-]{1,128}$/;

const starts: ReadonlyMap<unknown, Start> = new Map([
  ['all', 'history'],
  ['last_per_subject', 'newest'],
  ['by_start_sequence', 'resumed'],
  ['new', 'nothing'],
] as const);

const nanosecondsPerMs = 1_000_000;
/** These three are nats-server's. */
export const minHeartbeatMs = 100;
const usualInactiveMs = 5000;
const usualMaxWaiting = 512;
/** Clients ask for minutes, and do not delete the push consumer of a finished `keys`. They recreate one that is gone. */
const maxInactiveMs = 60_000;
/** The configuration is kept for as long as the consumer. */
const maxConfigBytes = 16 * 1024;
const maxSubjectLength = 1024;

const refuse = (what: string): Refusal => unserved('CONSUMER.CREATE', what);
export const msOf = (nanoseconds: unknown): number =>
  typeof nanoseconds === 'number' ? nanoseconds / nanosecondsPerMs : 0;

export const isLiteralSubject = (subject: unknown): subject is string =>
  typeof subject === 'string' &&
  subject.length <= maxSubjectLength &&
  !/[\s*>]/.test(subject) &&
  unfitForSubject(subject) === undefined;

const isScalar = (value: unknown): boolean => typeof value !== 'object' || value === null;

/** No setting is nested more deeply than a list or a map of scalars. Anything deeper is not safe to encode. */
const isShallow = (config: object): boolean =>
  Object.values(config).every((value) => isScalar(value) || Object.values(value).every(isScalar));

function unservedIn(config: Config): string | undefined {
  const setting = ['durable_name', 'deliver_group', 'rate_limit_bps', 'pause_until'].find((name) => config[name]);
  if (setting !== undefined) return `a consumer of a Ringraft bucket has no ${setting}`;
  if ([config.priority_groups ?? []].flat().length > 0) return 'a consumer of a Ringraft bucket has no priority_groups';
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

function pushSettingsOf(common: ConsumerSettings, config: Config): PushSettings | Refusal {
  const { deliver_subject: deliverSubject } = config;
  if (!isLiteralSubject(deliverSubject)) return badRequest('deliver_subject is not a valid subject without wildcards');
  const heartbeatMs = msOf(config.idle_heartbeat);
  if (heartbeatMs !== 0 && heartbeatMs < minHeartbeatMs)
    return badRequest(`idle_heartbeat is below ${minHeartbeatMs} ms`);
  const inactiveMs = Math.min(common.inactiveMs, maxInactiveMs);
  return {
    ...common,
    type: 'push',
    deliverSubject,
    heartbeatMs,
    inactiveMs,
    hasFlowControl: config.flow_control === true,
  };
}

function pullSettingsOf(common: ConsumerSettings, config: Config, replyTo: string): PullSettings | Refusal {
  if (config.idle_heartbeat) return pushOnly.heartbeat;
  if (config.flow_control) return pushOnly.flowControl;
  const isCount = (value: unknown): boolean => Number.isInteger(value) && (value as number) >= 0;
  const wrong = ['max_waiting', 'max_batch', 'max_expires', 'max_bytes'].find((name) => !isCount(config[name] ?? 0));
  if (wrong !== undefined) return badRequest(`${wrong} is negative or not an integer`);
  const maxWaiting = Number(config.max_waiting) || usualMaxWaiting;
  return {
    ...{ ...common, type: 'pull', inboxRoot: inboxRootOf(replyTo), maxWaiting },
    maxBatch: Number(config.max_batch) || Infinity,
    maxExpiresMs: msOf(config.max_expires) || Infinity,
    maxRequestBytes: Number(config.max_bytes) || Infinity,
    config: { ...common.config, max_waiting: maxWaiting },
  };
}

/** `newName` is used if the request names no consumer. */
export function settingsOf(
  bucket: string,
  named: Named,
  given: unknown,
  newName: string,
): PushSettings | PullSettings | Refusal {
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
  const filter = filterOf(config, bucket);
  if ('error' in filter) return filter;
  const common = {
    ...{ name, filter },
    start: starts.get(config.deliver_policy ?? 'all') as Start,
    startRevision: typeof config.opt_start_seq === 'number' ? config.opt_start_seq : 0,
    isHeadersOnly: config.headers_only === true,
    inactiveMs: Math.max(0, msOf(config.inactive_threshold)) || usualInactiveMs,
    config: { deliver_policy: 'all', replay_policy: 'instant', max_deliver: -1, num_replicas: 0, ...config, name },
  };
  return config.deliver_subject ? pushSettingsOf(common, config) : pullSettingsOf(common, config, named.replyTo);
}
