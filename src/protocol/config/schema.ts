/** The shape of cluster.config.json, with defaults. The JSON Schema that is generated from it is the reference of all settings. */
import * as z from 'zod';
import {
  type BucketSetting,
  type BucketSettingName,
  bucketNamePattern,
  bucketNameRule,
  bucketSettingList,
  hasSettingType,
  leadersSettings,
  maxLargeValueBytes,
  type RequestedBucketSettings,
  receiversSettings,
  validateOrderedSettings,
} from '../wire/index.js';
import { servesJetStream } from './jetstream.js';
import { withQuantityStrings } from './quantities.js';

const subjectTokenSchema = z
  .string()
  .regex(
    /^[a-z0-9][a-z0-9_-]{0,62}$/,
    'must be up to 63 lower-case letters, digits, - and _, starting with a letter or digit',
  )
  .describe('A name that is valid in a NATS subject');
const positiveInteger = z.int().min(1);
const milliseconds = z.int().min(1).max(600_000);
const count = z.int().min(0);

export const defaultCacheBytes = 33_554_432;
/** The environment variable that states the memory from which a kvd derives its default sizes. */
export const availableMemoryVariable = 'RINGRAFT_AVAILABLE_MEMORY';
const maxProcesses = 256;
const invalidProcessesMessage = `must be a whole number from 1 to ${maxProcesses}, or "cores"`;

const nats = z
  .strictObject({
    servers: z
      .array(z.string().min(1))
      .min(1)
      .default(['nats://127.0.0.1:4222'])
      .describe('URLs of the NATS servers. A login in a URL counts only if no other setting gives one'),
    user: z.string().optional().describe('Name of the NATS user'),
    password: z.string().optional().describe('Password of the user'),
    token: z.string().optional().describe('Authentication token, instead of a user'),
    credentialsFile: z.string().optional().describe('NATS credentials file (.creds), with a JWT and a seed'),
    nkeySeedFile: z.string().optional().describe('File with the seed of an nkey user'),
    inboxPrefix: z
      .string()
      .regex(/^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$/, 'must be tokens of letters, digits, - and _, separated by dots')
      .optional()
      .meta({ default: '_INBOX' })
      .describe('Prefix of reply subjects, to which the login must be allowed to subscribe'),
    tls: z
      .strictObject({
        caFile: z
          .string()
          .optional()
          .describe('File with the certificates of the trusted CAs; if unset, those that Node.js trusts'),
        certFile: z.string().optional().describe('File with the client certificate'),
        keyFile: z.string().optional().describe('File with the private key of the client certificate'),
        handshakeFirst: z
          .boolean()
          .optional()
          .meta({ default: false })
          .describe('Whether to begin with TLS, for servers with handshake_first'),
      })
      .optional()
      .describe('If present, even as an empty object, TLS is used'),
  })
  .prefault({})
  .describe('How to reach NATS');

const node = z.strictObject({
  id: subjectTokenSchema.describe('Name of the node, as passed to `kvd --node`'),
  zone: subjectTokenSchema
    .default('default')
    .describe('Rack or availability zone of the node; the replicas of a shard are spread over zones'),
  host: subjectTokenSchema
    .exactOptional()
    .describe('The machine that the node shares with other nodes; detected if unset'),
  region: subjectTokenSchema
    .exactOptional()
    .describe('The data centre that the zone is in; unset in a single-region cluster'),
  weight: z.number().positive().max(1000).default(1).describe('Share of replicas, relative to the other nodes'),
});

function baseSchemaOf(setting: BucketSetting): z.ZodType {
  const { kind, words: allowedValues, max, expected } = setting;
  if (kind === 'text' || kind === 'labels') {
    const type: z.ZodType = kind === 'text' ? z.string() : z.record(z.string(), z.string());
    return type.refine((value) => hasSettingType(setting, value), expected);
  }
  if (allowedValues !== undefined) return z.enum(allowedValues);
  if (kind === 'switch' || kind === 'boolean') return z.boolean();
  const numberSchema = kind === 'fraction' ? z.number().min(0) : kind === 'count' ? positiveInteger : count;
  return max === undefined ? numberSchema : numberSchema.max(max);
}

/** What a bucket does without these settings. They are documented but not filled in, because some buckets refuse them. */
const unsetBucketSettings: RequestedBucketSettings = {
  cacheEvict: 'none',
  maxBytes: 0,
  evict: 'none',
  ordered: false,
  markerTtlMs: 0,
  merge: 'siblings',
  strict: false,
};

function schemaOf(setting: BucketSetting): z.ZodType {
  const type = baseSchemaOf(setting);
  if (setting.default === undefined) {
    const unsetValue = unsetBucketSettings[setting.name];
    return unsetValue === undefined ? type.exactOptional() : type.exactOptional().meta({ default: unsetValue });
  }
  // A leaderless bucket refuses `defaultLevel` and `history` even at their defaults, so those defaults are documented
  // but not filled in.
  const appliesDefault = setting.name !== 'defaultLevel' && setting.name !== 'history';
  return appliesDefault ? type.default(setting.default) : type.exactOptional().meta({ default: setting.default });
}

const bucketSettings = Object.fromEntries(
  bucketSettingList.map((setting) => [setting.name, schemaOf(setting).describe(setting.about)]),
) as { [Name in BucketSettingName]: z.ZodExactOptional<z.ZodType<Required<RequestedBucketSettings>[Name]>> };

const bucket = z.strictObject({
  name: z.string().regex(bucketNamePattern, bucketNameRule).describe('Name of the bucket; part of its NATS subjects'),
  id: z
    .int()
    .min(1)
    .max(65_535)
    .describe(
      'Numeric id of the bucket, stored with every key: never change it. Do not use 65535, which unique indexes need',
    ),
  ...bucketSettings,
});

const raft = z
  .strictObject({
    electionTimeoutMs: milliseconds
      .default(1000)
      .describe(
        'Time without a leader before an election starts, at random up to twice as long; fixed at the first start',
      ),
    heartbeatIntervalMs: milliseconds
      .default(50)
      .describe('Time between the heartbeats of a leader; fixed at the first start'),
    voteHoldMs: milliseconds
      .default(150)
      .describe(
        'Time for which a replica refuses to vote after it has heard from its leader, and so the shortest failover; from twice heartbeatIntervalMs to half of electionTimeoutMs; fixed at the first start',
      ),
    leaseMs: milliseconds
      .default(110)
      .describe(
        'Length of the leader lease, shorter than voteHoldMs by the tolerated clock drift; fixed at the first start',
      ),
    maxAppendBytes: positiveInteger
      .max(900_000)
      .default(262_144)
      .describe('Maximum size of the entries in one append message'),
    maxInflightAppends: positiveInteger
      .max(4096)
      .default(64)
      .describe('Maximum number of append messages in flight to one follower'),
    maxUncommittedBytes: positiveInteger
      .default(16_777_216)
      .describe('Maximum size of the uncommitted entries of a shard; further writes get BUSY'),
    quiesceAfterMs: milliseconds
      .default(1000)
      .describe('Idle time after which a Raft group stops its heartbeats and timers'),
  })
  .prefault({})
  .describe('Raft settings; the defaults suit one data centre');

const management = z
  .strictObject({
    downAfterMs: z
      .int()
      .min(1000)
      .max(86_400_000)
      .default(60_000)
      .describe('Time after which the replicas of an unreachable node are rebuilt on other nodes'),
    maxMoves: positiveInteger.max(256).default(2).describe('Maximum number of concurrent replica moves'),
    snapshotBytesPerSecond: z
      .int()
      .min(65_536)
      .default(33_554_432)
      .describe('Maximum rate at which one node sends snapshots'),
    leaderZones: z
      .array(subjectTokenSchema)
      .default([])
      .describe('Preferred zones for leaders, in order of preference'),
    leaders: z
      .enum(leadersSettings)
      .exactOptional()
      .meta({ default: 'auto' })
      .describe(
        'Whether one node leads every shard (packed) or all nodes lead (spread); auto packs until that node is saturated',
      ),
    receivers: z
      .enum(receiversSettings)
      .exactOptional()
      .meta({ default: 'auto' })
      .describe('Whether one node receives the requests where that is possible (auto), or every node does (all)'),
    rebalance: z.boolean().default(true).describe('Whether replicas are moved to improve balance'),
  })
  .prefault({})
  .describe('Initial settings for repair and balancing; `kvctl cluster set` changes them');

const limits = z
  .strictObject({
    maxKeyBytes: positiveInteger.max(65_535).default(4096).describe('Maximum size of a key'),
    maxValueBytes: positiveInteger
      .max(maxLargeValueBytes)
      .exactOptional()
      .describe(
        'Maximum size of a value; if unset, 1 MiB where NATS has a max_payload of 2 MiB, and otherwise 512 KiB. More than 900,000 bytes need that max_payload',
      ),
    maxInflightOperations: positiveInteger
      .default(16_384)
      .describe('Maximum number of operations in flight on a node; further ones get BUSY'),
    assumedTimeoutMs: positiveInteger
      .max(600_000)
      .exactOptional()
      .meta({ default: 5000 })
      .describe(
        'Timeout assumed for requests that state none, such as those of JetStream clients; under overload, requests that would wait longer get BUSY',
      ),
  })
  .prefault({})
  .describe('Limits on the requests that a node accepts');

/** All that a client checks. The rules across several settings concern only the cluster that a node would found. */
export const baseConfigSchema = z.strictObject({
  $schema: z.string().optional().describe('Path of this schema, for completion in editors'),
  cluster: subjectTokenSchema.describe('Name of the cluster; part of its NATS subjects'),
  nats,
  remotes: z
    .record(subjectTokenSchema, nats)
    .default({})
    .describe('NATS settings of other clusters, under the names that `kvctl mirror create --from` accepts'),
  subjectPrefix: subjectTokenSchema.default('kv').describe('First token of the public subjects'),
  detectSubjectConflicts: z
    .boolean()
    .exactOptional()
    .meta({ default: true })
    .describe('Whether nodes look for other clusters with the same subjectPrefix or jetstreamDomain'),
  jetstreamDomain: subjectTokenSchema
    .exactOptional()
    .describe(
      'Domain under which JetStream KV clients reach this cluster; must differ from every domain of nats-server',
    ),
  jetstreamDefault: z
    .boolean()
    .exactOptional()
    .meta({ default: false })
    .describe('Whether JetStream KV clients reach this cluster without a domain, if NATS has no JetStream'),
  jetstreamManagesBuckets: z
    .boolean()
    .exactOptional()
    .meta({ default: false })
    .describe('Whether JetStream KV clients may create, change and remove buckets'),
  jetstreamLeafServers: z
    .array(z.string().min(1))
    .min(1)
    .exactOptional()
    .describe(
      'URLs of the leafnode ports of NATS, which make plain requests faster, and let JetStream KV clients list and watch keys',
    ),
  shards: z.int().min(1).max(4096).default(16).describe('Number of shards at the first start; splits add more'),
  replication: z.literal([1, 3, 5]).default(3).describe('Number of replicas of each shard'),
  nodes: z
    .array(node)
    .min(1)
    .optional()
    .describe("The founding nodes, read only at the first start; required for a node, but not in a client's file"),
  buckets: z
    .array(bucket)
    .min(1)
    .max(1000)
    .prefault([{ name: 'default', id: 1 }])
    .describe('The initial buckets; `kvctl bucket` creates, changes and removes them'),
  dataDirectory: z
    .string()
    .min(1)
    .default('.ringraft/data')
    .describe('Parent of the data directories; each node uses <dataDirectory>/<node id>'),
  processes: z
    .union([z.int(invalidProcessesMessage).min(1).max(maxProcesses), z.literal('cores')], invalidProcessesMessage)
    .default(1)
    .describe('Number of nodes that one kvd runs, each in its own process; "cores" means one per core'),
  memory: z
    .int('must be a size such as "512MiB"')
    .min(1)
    .exactOptional()
    .describe('Limit on the memory of one kvd with all its processes: bytes, or text such as "512MiB"'),
  engine: z
    .strictObject({
      type: z
        .enum(['rocksdb', 'classic-level'])
        .optional()
        .describe('The storage engine; if unset, rocksdb, or classic-level (LevelDB) where RocksDB has no build'),
      cacheBytes: count
        .exactOptional()
        .describe(
          'Size of the cache of keys and values, including writes not yet flushed to the engine; if unset, depends on the available memory',
        ),
    })
    .prefault({})
    .describe('The storage engine'),
  wal: z
    .strictObject({
      segmentBytes: z
        .int()
        .min(65_536)
        .default(16_777_216)
        .describe('Size of a log segment; space is reclaimed in whole segments, and up to four are kept for reuse'),
    })
    .prefault({})
    .describe('The write-ahead log'),
  disk: z
    .strictObject({
      reserveBytes: count
        .optional()
        .describe(
          'Free space below which writes are refused; if unset, a sixteenth of the file system, between 64 and 256 MiB but at most a quarter; 0 reserves space only for deletes',
        ),
    })
    .prefault({})
    .describe('The file system of the data directory'),
  management,
  limits,
  raft,
  log: z
    .strictObject({
      level: z.enum(['debug', 'info', 'warn', 'error']).default('info').describe('Lowest severity that is logged'),
    })
    .prefault({})
    .describe('The diagnostic log'),
});

type ParsedConfig = z.infer<typeof baseConfigSchema>;
type ReportIssue = (message: string, path: (string | number)[]) => void;

function checkDuplicates(
  values: readonly (string | number)[],
  path: (index: number) => (string | number)[],
  reportIssue: ReportIssue,
): void {
  values.forEach((value, index) => {
    if (values.indexOf(value) < index) reportIssue(`${JSON.stringify(value)} is used twice`, path(index));
  });
}

/** Checks the settings that only leaderless or ordered buckets may have, and those that they may not. */
function checkBucketModes({ buckets, replication }: ParsedConfig, reportIssue: ReportIssue): void {
  for (const [index, bucket] of buckets.entries()) {
    const reportInvalid = (name: keyof typeof bucket, message: string): void =>
      reportIssue(message, ['buckets', index, name]);
    const conflict = validateOrderedSettings(bucket);
    if (conflict !== undefined) reportInvalid('ordered', conflict);
    if (bucket.mode !== 'leaderless') {
      for (const { name, isLeaderless } of bucketSettingList)
        if (isLeaderless && bucket[name] !== undefined)
          reportInvalid(name, 'applies only to buckets with "mode": "leaderless"');
      continue;
    }
    if (bucket.defaultLevel !== undefined)
      reportInvalid('defaultLevel', 'cannot be set on a leaderless bucket; set readQuorum instead');
    if (bucket.history !== undefined) reportInvalid('history', 'cannot be set on a leaderless bucket');
    if (bucket.announce) reportInvalid('announce', 'cannot be set on a leaderless bucket');
    for (const name of ['writeQuorum', 'readQuorum'] as const)
      if ((bucket[name] ?? 1) > replication)
        reportInvalid(name, `must be at most the replication factor, ${replication}`);
  }
}

/** Checks that each eviction policy has the quota or cache share that it applies to. */
function checkQuotas({ buckets }: ParsedConfig, reportIssue: ReportIssue): void {
  for (const [index, { mode, maxBytes, evict = 'none', cacheShare, cacheEvict = 'none' }] of buckets.entries()) {
    const reportInvalid = (name: string, message: string): void => reportIssue(message, ['buckets', index, name]);
    if (mode === 'leaderless' && (maxBytes || evict !== 'none'))
      reportInvalid(maxBytes ? 'maxBytes' : 'evict', 'cannot be set on a leaderless bucket');
    else if (evict !== 'none' && !maxBytes)
      reportInvalid('evict', 'requires maxBytes, the size at which keys are evicted');
    if (cacheEvict !== 'none' && cacheShare === 0) reportInvalid('cacheEvict', 'requires a cacheShare above 0');
  }
}

/** Checks the constraints that span several fields. */
function checkCrossFieldRules(config: ParsedConfig, reportIssue: ReportIssue): void {
  const { raft: raftTimings, nodes, buckets, replication } = config;
  if (config.jetstreamManagesBuckets && !servesJetStream(config)) {
    reportIssue('requires jetstreamDomain or jetstreamDefault', ['jetstreamManagesBuckets']);
  }
  if (nodes === undefined) {
    reportIssue('must list the founding nodes, because a file without them is only for clients', ['nodes']);
  } else if (replication > nodes.length) {
    reportIssue(`must not exceed the number of nodes, which is ${nodes.length}`, ['replication']);
  }
  checkDuplicates(nodes?.map(({ id }) => id) ?? [], (index) => ['nodes', index, 'id'], reportIssue);
  checkDuplicates(
    buckets.map(({ name }) => name),
    (index) => ['buckets', index, 'name'],
    reportIssue,
  );
  checkDuplicates(
    buckets.map(({ id }) => id),
    (index) => ['buckets', index, 'id'],
    reportIssue,
  );
  checkBucketModes(config, reportIssue);
  checkQuotas(config, reportIssue);
  if (raftTimings.leaseMs >= raftTimings.voteHoldMs) {
    reportIssue('must be less than voteHoldMs, by the tolerated clock drift', ['raft', 'leaseMs']);
  }
  if (raftTimings.heartbeatIntervalMs * 2 > raftTimings.voteHoldMs) {
    reportIssue('must be at most half of voteHoldMs', ['raft', 'heartbeatIntervalMs']);
  }
  if (raftTimings.electionTimeoutMs < raftTimings.voteHoldMs * 2) {
    reportIssue('must be at least twice voteHoldMs', ['raft', 'electionTimeoutMs']);
  }
}

export const configSchema = baseConfigSchema.superRefine((config, context) => {
  checkCrossFieldRules(config, (message, path) => context.addIssue({ code: 'custom', message, path }));
});

export type ConfigShape = ParsedConfig;

/** The JSON Schema that editors use. */
export const configJsonSchema = (): object =>
  withQuantityStrings(z.toJSONSchema(baseConfigSchema, { io: 'input', target: 'draft-7' }));
