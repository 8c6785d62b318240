/** Validates the request that creates a consumer. Only ephemeral consumers are served. */
import { filterOfAll, inboxRootOf, type KeyFilter, unfitForSubject } from '../../../protocol/wire/index.js';
import { withLevels } from '../api-level.js';
import { badRequest, filterMismatch, invalidPolicy, pushOnly, type Refusal, unserved } from '../errors.js';
import { type Body, type FieldTypes, firstMsFrom, setFieldsOf } from '../request-fields.js';
import { keyOf } from '../streams.js';

/**
 * What a consumer delivers before the changes. In a sharded bucket, `resumed` is the newest value of each key, and the
 * removals that the shards retain: revisions of two keys have no order, so a start sequence cannot say what the client has.
 */
export type Start = 'history' | 'newest' | 'resumed' | 'nothing';

export type AckSettings = {
  /** Whether an acknowledgement covers all earlier messages too. */
  readonly isCumulative: boolean;
  /** The wait for an acknowledgement after each delivery. The last one applies to all further deliveries. */
  readonly waitsMs: readonly number[];
  /** These two may be Infinity. */
  readonly maxPending: number;
  readonly maxDeliveries: number;
};

export type ConsumerSettings = {
  readonly name: string;
  readonly start: Start;
  /** With `resumed`: the revision after the last one that the client has received. */
  readonly startRevision: number;
  /** With `resumed`: the start is yet to be looked up, as the last match or the first message from a time on. */
  readonly seek?: 'last' | { readonly timeMs: number };
  readonly filter: KeyFilter;
  readonly isHeadersOnly: boolean;
  /** Only a push consumer can have them. */
  readonly acks?: AckSettings;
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

/** The fields of nats-server's `ConsumerConfig` that are set, with their types checked. */
type Config = Body;

const configFields: FieldTypes = {
  name: 'text',
  durable_name: 'text',
  description: 'text',
  metadata: 'labels',
  deliver_policy: 'text',
  opt_start_seq: 'count',
  opt_start_time: 'time',
  replay_policy: 'text',
  filter_subject: 'text',
  filter_subjects: 'texts',
  headers_only: 'flag',
  ack_policy: 'text',
  ack_wait: 'number',
  max_deliver: 'number',
  backoff: 'numbers',
  max_ack_pending: 'number',
  deliver_subject: 'text',
  deliver_group: 'text',
  idle_heartbeat: 'number',
  flow_control: 'flag',
  max_waiting: 'number',
  max_batch: 'number',
  max_expires: 'number',
  max_bytes: 'number',
  inactive_threshold: 'number',
  num_replicas: 'number',
  mem_storage: 'flag',
  direct: 'flag',
  rate_limit_bps: 'number',
  sample_freq: 'text',
  pause_until: 'text',
  priority_groups: 'texts',
};

/** nats-server takes a negative number in these fields for 0. */
const unsetIfNegative = [
  'idle_heartbeat',
  'inactive_threshold',
  'max_waiting',
  'max_batch',
  'max_expires',
  'max_bytes',
];

/** The printable ASCII names that nats-server allows, but without `@`, at which it would cut the subject of a message. */
export const consumerNamePattern = /^(?:(?![.*>\\/@])[!-~]){1,255}$/;

const starts: ReadonlyMap<unknown, Start> = new Map([
  ['all', 'history'],
  ['last_per_subject', 'newest'],
  ['by_start_sequence', 'resumed'],
  ['by_start_time', 'resumed'],
  ['last', 'resumed'],
  ['new', 'nothing'],
] as const);

const nanosecondsPerMs = 1_000_000;
/** These five are nats-server's. */
export const minHeartbeatMs = 100;
const usualInactiveMs = 5000;
const usualMaxWaiting = 512;
const usualAckWaitMs = 30_000;
const usualMaxAckPending = 1000;
/** Clients ask for minutes, and do not delete the push consumer of a finished `keys`. They recreate one that is gone. */
const maxInactiveMs = 60_000;
const maxSubjectLength = 1024;

const refuse = (what: string): Refusal => unserved('CONSUMER.CREATE', what);
export const msOf = (nanoseconds: unknown): number =>
  typeof nanoseconds === 'number' ? nanoseconds / nanosecondsPerMs : 0;

export const isLiteralSubject = (subject: unknown): subject is string =>
  typeof subject === 'string' &&
  subject.length <= maxSubjectLength &&
  !/[\s*>]/.test(subject) &&
  unfitForSubject(subject) === undefined;

/** Fills in the defaults of nats-server. */
function configOf(given: object): { readonly config: Config } | Refusal {
  const checked = setFieldsOf(given as Body, configFields);
  if ('error' in checked) return checked;
  const isSet = ([name, value]: [string, unknown]): boolean =>
    !(unsetIfNegative.includes(name) && (value as number) < 0);
  const fields = Object.fromEntries(Object.entries(checked.fields).filter(isSet));
  const config = {
    deliver_policy: 'all',
    ack_policy: 'none',
    replay_policy: 'instant',
    max_deliver: -1,
    num_replicas: 0,
    inactive_threshold: usualInactiveMs * nanosecondsPerMs,
    ...fields,
    ...(fields.deliver_policy === 'undefined' && { deliver_policy: 'all' }),
    // nats.js recreates a consumer from this configuration, and refuses to send metadata through nats-server 2.9.
    ...(fields.metadata !== undefined && { metadata: withLevels(fields.metadata as Record<string, string>, 0) }),
  };
  return { config };
}

function unservedIn(config: Config): string | undefined {
  const unservedFields = ['durable_name', 'deliver_group', 'rate_limit_bps', 'pause_until', 'priority_groups'];
  const setting = unservedFields.find((name) => config[name]);
  if (setting !== undefined) return `Ringraft does not support the consumer setting ${setting}`;
  if (config.ack_policy !== 'none' && !config.deliver_subject)
    return 'a pull consumer of a Ringraft bucket requires ack_policy none';
  if (!['none', 'all', 'explicit'].includes(config.ack_policy as string))
    return 'ack_policy must be none, all or explicit';
  if (config.replay_policy !== 'instant') return 'a consumer of a Ringraft bucket requires replay_policy instant';
  if (starts.has(config.deliver_policy)) return undefined;
  return `deliver_policy must be one of ${[...starts.keys()].join(', ')}`;
}

/** A start at the first sequence or before 1970 leaves nothing out, so it is accepted with any policy. */
function startOf(config: Config): Pick<ConsumerSettings, 'start' | 'startRevision' | 'seek'> | Refusal {
  const { deliver_policy: policy, opt_start_seq: sequence = 0, opt_start_time: time } = config;
  const timeMs = time === undefined ? undefined : firstMsFrom(time as string);
  const wrong = (what: string): Refusal =>
    invalidPolicy(
      `consumer delivery policy is deliver ${String(policy).replaceAll('_', ' ')}, but optional start ${what}`,
    );
  if (policy !== 'by_start_sequence' && (sequence as number) > 1) return wrong('sequence is also set');
  if (policy !== 'by_start_time' && (timeMs ?? 0) > 0) return wrong('time is also set');
  const start = { start: starts.get(policy) as Start, startRevision: sequence as number };
  if (policy === 'last') return { ...start, seek: policy };
  if (policy !== 'by_start_time') return start;
  return timeMs === undefined ? wrong('time is not set') : { ...start, seek: { timeMs } };
}

function filterOf({ filter_subject: one, filter_subjects: many }: Config, bucket: string): KeyFilter | Refusal {
  const subjects = [one ?? [], many ?? []].flat().filter(Boolean) as string[];
  const filters = subjects.map((subject) => (subject === '>' ? subject : keyOf(subject, bucket)));
  const isValid = (filter: string | undefined): filter is string =>
    filter !== undefined && unfitForSubject(filter) === undefined && !/(?:^|\.)>\./.test(filter);
  if (!filters.every(isValid)) return badRequest(`a filter must be a valid subject that begins with $KV.${bucket}.`);
  return filterOfAll(filters.length === 0 ? ['>'] : filters);
}

function withAcks(common: ConsumerSettings, config: Config): ConsumerSettings | Refusal {
  if (config.ack_policy === 'none') return common;
  const waits = (config.backoff ?? [config.ack_wait ?? usualAckWaitMs * nanosecondsPerMs]) as readonly number[];
  if (waits.some((wait) => wait < 0)) return badRequest('ack_wait and backoff cannot be negative');
  const maxPending = (config.max_ack_pending ?? usualMaxAckPending) as number;
  const limitOf = (value: number): number => (value >= 1 ? Math.floor(value) : Infinity);
  const acks = {
    isCumulative: config.ack_policy === 'all',
    waitsMs: waits.map((wait) => Math.max(1, msOf(wait))),
    maxPending: limitOf(maxPending),
    maxDeliveries: limitOf(config.max_deliver as number),
  };
  return { ...common, acks, config: { ...common.config, ack_wait: waits[0], max_ack_pending: maxPending } };
}

function pushSettingsOf(common: ConsumerSettings, config: Config): PushSettings | Refusal {
  const { deliver_subject: deliverSubject } = config;
  if (!isLiteralSubject(deliverSubject)) return badRequest('deliver_subject must be a valid subject without wildcards');
  const heartbeatMs = msOf(config.idle_heartbeat);
  if (heartbeatMs !== 0 && heartbeatMs < minHeartbeatMs)
    return badRequest(`idle_heartbeat must be at least ${minHeartbeatMs} ms`);
  const acknowledged = withAcks(common, config);
  if ('error' in acknowledged) return acknowledged;
  const inactiveMs = Math.min(common.inactiveMs, maxInactiveMs);
  return {
    ...acknowledged,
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
  const wrong = ['max_waiting', 'max_batch', 'max_expires', 'max_bytes'].find(
    (name) => !Number.isInteger(config[name] ?? 0),
  );
  if (wrong !== undefined) return badRequest(`${wrong} must be an integer`);
  const maxWaiting = Number(config.max_waiting) || usualMaxWaiting;
  return {
    ...common,
    type: 'pull',
    inboxRoot: inboxRootOf(replyTo),
    maxWaiting,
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
  const checked = configOf(given);
  if ('error' in checked) return checked;
  const { config } = checked;
  const why = unservedIn(config);
  if (why !== undefined) return refuse(why);
  // A user that is limited to some keys is held to the filter in the subject.
  const hasOtherFilter = config.filter_subject !== named.filter || config.filter_subjects !== undefined;
  if (named.filter !== undefined && hasOtherFilter) return filterMismatch;
  const name = named.name ?? (config.name || newName);
  if (typeof name !== 'string' || !consumerNamePattern.test(name) || (config.name || name) !== name) {
    return badRequest(
      'invalid consumer name: it must have 1 to 255 ASCII characters other than . * > \\ / @ and spaces, and be the same in the subject and in config',
    );
  }
  const filter = filterOf(config, bucket);
  if ('error' in filter) return filter;
  const start = startOf(config);
  if ('error' in start) return start;
  const common = {
    name,
    filter,
    ...start,
    isHeadersOnly: config.headers_only === true,
    inactiveMs: msOf(config.inactive_threshold),
    config: { ...config, name },
  };
  return config.deliver_subject ? pushSettingsOf(common, config) : pullSettingsOf(common, config, named.replyTo);
}
