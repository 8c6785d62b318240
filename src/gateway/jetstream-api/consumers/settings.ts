/** Validates the request that creates a consumer. Every consumer is ephemeral, even one with a durable name. */
import {
  combineFilters,
  inboxRootOf,
  isApplicationInbox,
  type KeyFilter,
  validateSubjectSuffix,
} from '../../../protocol/wire/index.js';
import { withLevels } from '../api-level.js';
import {
  badRequest,
  filterMismatch,
  invalidPolicy,
  type JetStreamRefusal,
  pushOnlyRefusals,
  unsupported,
} from '../errors.js';
import type { RequestBody } from '../request-body.js';
import { type FieldTypes, firstMsFrom, parseNonEmptyFields } from '../request-fields.js';
import { keyOf } from '../streams.js';

/**
 * What a consumer delivers before the changes. In a sharded bucket, `resumed` is the newest value of each key, and the
 * removals that the shards retain: revisions of two keys have no order, so a start sequence cannot say what the client has.
 */
type ConsumerStart = 'history' | 'newest' | 'resumed' | 'nothing';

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
  readonly start: ConsumerStart;
  /** With `resumed`: the revision after the last one that the client has received. */
  readonly startRevision: number;
  /** With `resumed`: the start is yet to be looked up, as the last match or the first message from a time on. */
  readonly seek?: 'last' | { readonly timeMs: number };
  readonly filter: KeyFilter;
  readonly isHeadersOnly: boolean;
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
  /** The filter in the subject of its creation, which NATS has checked. Undefined if that subject was for the whole bucket. */
  readonly permittedFilter: string | undefined;
  /** Its client counts on the server to keep it, and so never replaces it. */
  readonly hasDurableName: boolean;
  /** 0: no heartbeats. */
  readonly heartbeatMs: number;
};

export type PullSettings = ConsumerSettings & {
  readonly type: 'pull';
  /**
   * The prefixes of all subjects that it delivers to. A pull request names no filter, so NATS cannot hold a user to its keys.
   * But it lets only the user that created the consumer subscribe here.
   */
  readonly inboxPrefixes: readonly string[];
  /** The number at the end of its name, if it has the settings with which the JavaScript clients create an ordered consumer. */
  readonly orderedSerial: number | undefined;
  readonly maxWaiting: number;
  /** The limits of one request. Infinity if there is none. */
  readonly maxBatch: number;
  readonly maxExpiresMs: number;
  readonly maxRequestBytes: number;
};

/** The request's reply subject, and the tokens of its subject after the stream name, to which NATS permissions apply. */
export type CreateSubjectFields = {
  readonly name: string | undefined;
  readonly filter: string | undefined;
  readonly replyTo: string;
  /** The subject is `CONSUMER.DURABLE.CREATE`. */
  readonly isDurable?: boolean;
};

/** The fields of nats-server's `ConsumerConfig` that are set, with their types checked. */
type Config = RequestBody;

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
  pause_until: 'time',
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

const startByPolicy: ReadonlyMap<unknown, ConsumerStart> = new Map([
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
const defaultInactiveMs = 5000;
const defaultMaxWaiting = 512;
const defaultAckWaitMs = 30_000;
const defaultMaxAckPending = 1000;
/** Clients ask for minutes, and do not delete the push consumer of a finished `keys`. They recreate one that is gone. */
const maxInactiveMs = 60_000;
const maxSubjectLength = 1024;

const unsupportedCreateRefusal = (reason: string): JetStreamRefusal => unsupported('CONSUMER.CREATE', reason);
export const nanosToMs = (nanoseconds: unknown): number =>
  typeof nanoseconds === 'number' ? nanoseconds / nanosecondsPerMs : 0;

export const isLiteralSubject = (subject: unknown): subject is string =>
  typeof subject === 'string' &&
  subject.length <= maxSubjectLength &&
  !/[\s*>]/.test(subject) &&
  validateSubjectSuffix(subject) === undefined;

/** Fills in the defaults of nats-server. */
function parseConfig(rawConfig: object): { readonly config: Config } | JetStreamRefusal {
  const parsed = parseNonEmptyFields(rawConfig as RequestBody, configFields);
  if ('error' in parsed) return parsed;
  const isSet = ([name, value]: [string, unknown]): boolean =>
    !(unsetIfNegative.includes(name) && (value as number) < 0);
  const fields = Object.fromEntries(Object.entries(parsed.fields).filter(isSet));
  const config = {
    deliver_policy: 'all',
    ack_policy: 'none',
    replay_policy: 'instant',
    max_deliver: -1,
    num_replicas: 0,
    inactive_threshold: defaultInactiveMs * nanosecondsPerMs,
    ...fields,
    ...(fields.deliver_policy === 'undefined' && { deliver_policy: 'all' }),
    // nats.js recreates a consumer from this configuration, and refuses to send metadata through nats-server 2.9.
    ...(fields.metadata !== undefined && { metadata: withLevels(fields.metadata as Record<string, string>, 0) }),
  };
  return { config };
}

/**
 * The Elixir client gives the consumer of a watch a durable name, and deletes it afterwards. No other durable consumer is
 * served: one that is acknowledged or pulled is meant to keep its position, which ends with its node.
 */
function durableRefusal(
  config: Config,
  { name, filter, isDurable }: CreateSubjectFields,
): JetStreamRefusal | undefined {
  if (config.durable_name === undefined && !isDurable) return undefined;
  if (!isDurable || !config.deliver_subject || config.ack_policy !== 'none')
    return unsupportedCreateRefusal(
      'Ringraft does not support the consumer setting durable_name, except on CONSUMER.DURABLE.CREATE with a deliver_subject and ack_policy none',
    );
  const isNamedBySubject = name !== undefined && config.durable_name === name && filter === undefined;
  return isNamedBySubject
    ? undefined
    : badRequest('the subject must end with the stream and the durable_name of config');
}

function unsupportedReason(config: Config): string | undefined {
  const isRequested = {
    deliver_group: config.deliver_group,
    rate_limit_bps: config.rate_limit_bps,
    priority_groups: config.priority_groups,
    // A client may send the zero time of its language for "not set".
    pause_until: config.pause_until && firstMsFrom(config.pause_until as string) > 0,
  };
  const [setting] = Object.entries(isRequested).find(([, value]) => value) ?? [];
  if (setting !== undefined) return `Ringraft does not support the consumer setting ${setting}`;
  if (!['none', 'all', 'explicit'].includes(config.ack_policy as string))
    return 'ack_policy must be none, all or explicit';
  if (config.replay_policy !== 'instant') return 'a consumer of a Ringraft bucket requires replay_policy instant';
  if (startByPolicy.has(config.deliver_policy)) return undefined;
  return `deliver_policy must be one of ${[...startByPolicy.keys()].join(', ')}`;
}

/** A start at the first sequence or before 1970 leaves nothing out, so it is accepted with any policy. */
function startOf(config: Config): Pick<ConsumerSettings, 'start' | 'startRevision' | 'seek'> | JetStreamRefusal {
  const { deliver_policy: policy, opt_start_seq: sequence = 0, opt_start_time: time } = config;
  const timeMs = time === undefined ? undefined : firstMsFrom(time as string);
  const policyConflict = (detail: string): JetStreamRefusal =>
    invalidPolicy(
      `consumer delivery policy is deliver ${String(policy).replaceAll('_', ' ')}, but optional start ${detail}`,
    );
  if (policy !== 'by_start_sequence' && (sequence as number) > 1) return policyConflict('sequence is also set');
  if (policy !== 'by_start_time' && (timeMs ?? 0) > 0) return policyConflict('time is also set');
  const start = { start: startByPolicy.get(policy) as ConsumerStart, startRevision: sequence as number };
  if (policy === 'last') return { ...start, seek: policy };
  if (policy !== 'by_start_time') return start;
  return timeMs === undefined ? policyConflict('time is not set') : { ...start, seek: { timeMs } };
}

function filterOf(
  { filter_subject: singleSubject, filter_subjects: subjectList }: Config,
  bucket: string,
): KeyFilter | JetStreamRefusal {
  const subjects = [singleSubject ?? [], subjectList ?? []].flat().filter(Boolean) as string[];
  const filters = subjects.map((subject) => (subject === '>' ? subject : keyOf(subject, bucket)));
  const isValid = (filter: string | undefined): filter is string =>
    filter !== undefined && validateSubjectSuffix(filter) === undefined && !/(?:^|\.)>\./.test(filter);
  if (!filters.every(isValid)) return badRequest(`a filter must be a valid subject that begins with $KV.${bucket}.`);
  return combineFilters(filters.length === 0 ? ['>'] : filters);
}

function withAcks(commonSettings: ConsumerSettings, config: Config): ConsumerSettings | JetStreamRefusal {
  if (config.ack_policy === 'none') return commonSettings;
  const waits = (config.backoff ?? [config.ack_wait ?? defaultAckWaitMs * nanosecondsPerMs]) as readonly number[];
  if (waits.some((wait) => wait < 0)) return badRequest('ack_wait and backoff cannot be negative');
  const maxPending = (config.max_ack_pending ?? defaultMaxAckPending) as number;
  const limitOf = (value: number): number => (value >= 1 ? Math.floor(value) : Infinity);
  const acks = {
    isCumulative: config.ack_policy === 'all',
    waitsMs: waits.map((wait) => Math.max(1, nanosToMs(wait))),
    maxPending: limitOf(maxPending),
    maxDeliveries: limitOf(config.max_deliver as number),
  };
  return {
    ...commonSettings,
    acks,
    config: { ...commonSettings.config, ack_wait: waits[0], max_ack_pending: maxPending },
  };
}

function pushSettingsOf(
  commonSettings: ConsumerSettings,
  config: Config,
  permittedFilter: string | undefined,
): PushSettings | JetStreamRefusal {
  const { deliver_subject: deliverSubject } = config;
  if (!isLiteralSubject(deliverSubject)) return badRequest('deliver_subject must be a valid subject without wildcards');
  if (config.flow_control !== true && isApplicationInbox(deliverSubject))
    return unsupportedCreateRefusal(
      "with an application's login, a push consumer requires flow_control, by which it shows that it may still read the bucket; set flow_control and idle_heartbeat, or use a pull consumer",
    );
  const heartbeatMs = nanosToMs(config.idle_heartbeat);
  if (heartbeatMs !== 0 && heartbeatMs < minHeartbeatMs)
    return badRequest(`idle_heartbeat must be at least ${minHeartbeatMs} ms`);
  const settingsWithAcks = withAcks(commonSettings, config);
  if ('error' in settingsWithAcks) return settingsWithAcks;
  const inactiveMs = Math.min(commonSettings.inactiveMs, maxInactiveMs);
  return {
    ...settingsWithAcks,
    type: 'push',
    deliverSubject,
    heartbeatMs,
    inactiveMs,
    hasFlowControl: config.flow_control === true,
    permittedFilter,
    hasDurableName: config.durable_name !== undefined,
  };
}

/**
 * The PHP client has fixed inboxes: `_REQS.` for responses and `handler.` for what it pulls. A user that may use this client
 * must be able to subscribe to both.
 */
function inboxPrefixesOf(replyTo: string): readonly string[] {
  const inboxRoot = inboxRootOf(replyTo);
  return inboxRoot.startsWith('_REQS.') ? [inboxRoot, 'handler.'] : [inboxRoot];
}

function pullSettingsOf(
  commonSettings: ConsumerSettings,
  config: Config,
  replyTo: string,
): PullSettings | JetStreamRefusal {
  if (config.idle_heartbeat) return pushOnlyRefusals.heartbeat;
  if (config.flow_control) return pushOnlyRefusals.flowControl;
  const nonIntegerField = ['max_waiting', 'max_batch', 'max_expires', 'max_bytes'].find(
    (name) => !Number.isInteger(config[name] ?? 0),
  );
  if (nonIntegerField !== undefined) return badRequest(`${nonIntegerField} must be an integer`);
  const maxWaiting = Number(config.max_waiting) || defaultMaxWaiting;
  const settingsWithAcks = withAcks(commonSettings, config);
  if ('error' in settingsWithAcks) return settingsWithAcks;
  const isOrdered = config.ack_policy === 'none' && config.max_deliver === 1 && config.mem_storage === true;
  const serial = isOrdered ? /_(\d+)$/.exec(commonSettings.name)?.[1] : undefined;
  return {
    ...settingsWithAcks,
    type: 'pull',
    orderedSerial: serial === undefined ? undefined : Number(serial),
    inboxPrefixes: inboxPrefixesOf(replyTo),
    maxWaiting,
    maxBatch: Number(config.max_batch) || Infinity,
    maxExpiresMs: nanosToMs(config.max_expires) || Infinity,
    maxRequestBytes: Number(config.max_bytes) || Infinity,
    config: { ...settingsWithAcks.config, max_waiting: maxWaiting },
  };
}

/** `generatedName` is used if the request names no consumer. */
export function parseConsumerSettings(
  bucket: string,
  subjectFields: CreateSubjectFields,
  rawConfig: unknown,
  generatedName: string,
): PushSettings | PullSettings | JetStreamRefusal {
  if (typeof rawConfig !== 'object' || rawConfig === null) return badRequest('config is missing');
  const parsed = parseConfig(rawConfig);
  if ('error' in parsed) return parsed;
  const { config } = parsed;
  const refusal = durableRefusal(config, subjectFields);
  if (refusal !== undefined) return refusal;
  const reason = unsupportedReason(config);
  if (reason !== undefined) return unsupportedCreateRefusal(reason);
  // A user that is limited to some keys is held to the filter in the subject.
  const hasOtherFilter = config.filter_subject !== subjectFields.filter || config.filter_subjects !== undefined;
  if (subjectFields.filter !== undefined && hasOtherFilter) return filterMismatch;
  const name = subjectFields.name ?? (config.name || generatedName);
  if (typeof name !== 'string' || !consumerNamePattern.test(name) || (config.name || name) !== name) {
    return badRequest(
      'invalid consumer name: it must have 1 to 255 ASCII characters other than . * > \\ / @ and spaces, and be the same in the subject and in config',
    );
  }
  const filter = filterOf(config, bucket);
  if ('error' in filter) return filter;
  const start = startOf(config);
  if ('error' in start) return start;
  const commonSettings = {
    name,
    filter,
    ...start,
    isHeadersOnly: config.headers_only === true,
    inactiveMs: nanosToMs(config.inactive_threshold),
    config: { ...config, name },
  };
  return config.deliver_subject
    ? pushSettingsOf(commonSettings, config, subjectFields.filter)
    : pullSettingsOf(commonSettings, config, subjectFields.replyTo);
}
