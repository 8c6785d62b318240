/**
 * Compares the public surface that the test knows with the product's. What the model covers follows from the adapters'
 * operations. The rest is listed here by name.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/index.js';
import * as kvLibrary from '../../../src/client/nats-kv/index.js';
import * as library from '../../../src/index.js';
import { headersByField, operationNames } from '../../../src/protocol/operations/index.js';
import { kvctl } from '../kvctl.js';
import { methodOf } from './client-doors.js';
import type { Door } from './door.js';
import { commandOf, flagsOf } from './kvctl-doors.js';
import { membersOf } from './members.js';
import { snapshotFields, snapshotHeaders } from './nats-doors.js';
import { messageFields } from './protobuf.js';
import type { DoorCluster } from './run.js';
import { optionsOutsideModel, watchFields, watchHeaders } from './unmodelled.js';
import { adminOps, keyOps, type ModelOp, optionsOf, partsOf } from './vocabulary.js';

/** `known` and `actual` must have the same names. With `isOneWay` the test may know more. */
export type SurfaceComparison = {
  readonly what: string;
  readonly known: readonly string[];
  readonly actual: readonly string[];
  readonly isOneWay?: true;
};

const splitWords = (text: string): string[] => text.split(' ');
const verbs = (ops: readonly ModelOp[]): string[] => ops.map((op) => methodOf(op.slice(op.indexOf('.') + 1)));
const topLevelOps = ({ ops }: Door): ModelOp[] => ops.filter((op) => !op.includes('.') && !adminOps.includes(op));
const renamed = (names: readonly string[], replacements: Readonly<Record<string, string>>): string[] =>
  names.map((name) => replacements[name] ?? name);

const nodeAdminMembers = 'map nodeStatus transferLeader rebuildReplica metrics manage';
const heldLockMembers = 'signal isHeld release asyncDispose';

function compareClasses({ direct, admin }: DoorCluster['doors']): SurfaceComparison[] {
  const bucket = renamed(verbs(topLevelOps(admin).filter((op) => op !== 'transact')), {
    putIfAbsent: 'create',
    txn: 'transaction',
  });
  const client = [...renamed(verbs(topLevelOps(direct)), { txn: 'transact' }), ...splitWords('lookUp run batch')];
  /** Folder, class, the members that the model covers, and the remaining members. */
  const rows: readonly (readonly [string, string, readonly string[], string])[] = [
    [
      'client/sdk',
      'Store',
      splitWords('bucket transact admin'),
      'cluster state on off ensureBucket close asyncDispose',
    ],
    ['client/sdk', 'Bucket', bucket, 'name coding findOne watch replica lease lock semaphore elect leaderOf'],
    ['client/sdk', 'StoreAdministration', adminOps, nodeAdminMembers],
    ['client/sdk', 'Transaction', [...verbs(partsOf('txn')), 'otherwise', 'run'], ''],
    ['client/sdk', 'Transacting', verbs(partsOf('transact')), 'bucket isEmpty request'],
    ['client/sdk', 'Watch', [], 'since next return asyncIterator'],
    ['client/sdk', 'Replica', [], 'ready get has size isCurrent fresh close iterator asyncDispose'],
    ['client/locks', 'Elected', [], `${heldLockMembers} name fencing proclaim`],
    [
      'client/locks',
      'KeptLease',
      [],
      `${heldLockMembers} grant grantUniqueWithRetry require checkOnChange name revision ttlMs`,
    ],
    [
      'client/core',
      'Client',
      client,
      'transport intake isConnected maxPayloadBytes errorForRepeatedRequest lifetimeFallback enableFailFast beginClose close',
    ],
    [
      'router',
      'AdminRequests',
      [],
      'nodeStatus transferLeader rebuildReplica metrics manage comparisons leases inspectSource traffic mapEpoch askForBackup askForRecovery scanSnapshot hasSingleServer',
    ],
    ['client/nats-kv', 'Kvm', [], 'open create list'],
    [
      'client/nats-kv',
      'KvBucket',
      [],
      'create update put get delete purge remove purgeBucket purgeDeletes keys history watch status close destroy bucket',
    ],
    ['client/nats-kv', 'LazyQueuedIterator', [], 'stop getProcessed getPending getReceived asyncIterator'],
  ];
  return rows.map(([folder, name, modelledNames, otherMembers]) => ({
    what: `members of ${name} in src/${folder}`,
    known: [...modelledNames, ...splitWords(otherMembers).filter(Boolean)],
    actual: membersOf(folder, name),
  }));
}

/** The names in all option descriptions that a module exports, however they are nested. */
function describedIn(value: unknown, depth = 0): string[] {
  if (typeof value !== 'object' || value === null || depth > 3) return [];
  if ('kinds' in value && value.kinds instanceof Map) return [...value.kinds.keys()];
  return Object.values(value).flatMap((nested) => describedIn(nested, depth + 1));
}

/** Names that the store only ignores with a warning, or refuses with a message of their own. */
const unusedBySdk = splitWords(
  'bucket encode maxStalenessMs found bytes place type expiresAtMs maybeStale stalenessMs overlap op leaseRevision',
);

/** A refusal does not list options that are let through unused, so the descriptions are read as well. */
async function compareOptionDescriptions({ direct, admin }: DoorCluster['doors']): Promise<SurfaceComparison[]> {
  const namesIn = (door: Door): string[] => door.ops.flatMap((op) => Object.values(door.names(op)));
  const namesOutsideModel = Object.values(optionsOutsideModel).flatMap(splitWords);
  const rows = [
    // `createBucket` accepts what `buckets` returned.
    ['client/sdk', [...namesIn(admin), 'ttlMs', 'mirror', 'description', 'metadata', ...unusedBySdk]],
    ['protocol/calls', namesIn(direct)],
    ['client/nats-kv', splitWords('filter olderMillis seq keep')],
  ] as const;
  const comparisons: SurfaceComparison[] = [];
  for (const [folder, known] of rows) {
    const files = readdirSync(join(packageRoot(), 'src', folder), { recursive: true, encoding: 'utf8' }).filter(
      (file) => file.endsWith('.ts'),
    );
    const modules = await Promise.all(
      files.map((file) => import(`../../../src/${folder}/${file.replace(/ts$/, 'js')}`)),
    );
    const actual = modules.flatMap((module) => describedIn(module));
    comparisons.push({
      what: `options described in src/${folder}`,
      known: [...known, ...namesOutsideModel],
      actual,
      isOneWay: true,
    });
  }
  return comparisons;
}

async function compareService({ doors: { raw, json }, logins }: DoorCluster): Promise<SurfaceComparison[]> {
  const info = await logins.application.request('$SRV.INFO.ringraft', '', { timeout: 600_000 });
  const { endpoints } = info.json<{ endpoints: readonly { name: string }[] }>();
  const optionNamesOf = (door: Door, ops: readonly ModelOp[]): string[] =>
    ops.flatMap((op) => optionsOf(op).flatMap((option) => door.names(op)[option] ?? []));
  const compareMessage = (name: string, ops: readonly ModelOp[], extraFields: string): SurfaceComparison => ({
    what: `fields of ${name}`,
    known: [...optionNamesOf(json, ops), ...splitWords(extraFields)],
    actual: messageFields(name),
    isOneWay: true,
  });
  return [
    { what: 'operations of the catalogue', known: keyOps, actual: operationNames },
    {
      what: 'endpoints',
      known: [...keyOps, ...splitWords('batch txn scan count find watch watch-at')],
      actual: endpoints.map(({ name }) => name),
    },
    {
      what: 'request headers',
      known: [
        ...optionNamesOf(raw, raw.ops),
        ...watchHeaders,
        ...snapshotHeaders,
        'Kv-Count',
        'Kv-Rank',
        'Kv-Lifetimes',
        'Kv-Session',
      ],
      actual: [...headersByField.values()],
      isOneWay: true,
    },
    compareMessage('KvRequest', [...keyOps, 'txn.put'], 'op key value member changes session'),
    compareMessage('KvChange', [], 'op field members value by ttlMs'),
    compareMessage('KvBatchRequest', [], 'ops timeoutMs session'),
    compareMessage('KvScanRequest', ['scan'], ['lifetimes', ...snapshotFields].join(' ')),
    compareMessage('KvFindRequest', ['find'], 'where count rank'),
    compareMessage('KvComparison', ['txn.when'], 'key'),
    // An application's `transact` sends the receipt, and its client batches transactions.
    compareMessage('KvTransactionRequest', ['txn'], 'if then else receipt batch session memorySession'),
    compareMessage('KvWatchRequest', [], watchFields.join(' ')),
  ];
}

/** Commands on data that the model does not cover, with their flags. */
const otherDataCommands = {
  watch: 'prefix filter key since-file after-revision exec',
  lock: 'ttl wait holder',
  elect: 'ttl wait holder',
  revert: 'ttl keep-ttl',
  'lease ls': '',
  'bucket info': '',
};

const otherCommands =
  'import export move-in init up down demo status ui bench metrics hot slow exporter cluster node shard autoscale mirror backup fault ring completion logs check';

async function compareCommandLine({ doors }: DoorCluster): Promise<SurfaceComparison[]> {
  const subcommandsOf = async (...group: string[]): Promise<string[]> => {
    const help = (await kvctl(group.length === 0 ? ['help', 'all'] : [...group, '--help'])).stdout.toString();
    return [...help.matchAll(new RegExp(`^ {2}kvctl (${[...group, '[\\w-]+'].join(' ')})`, 'gm'))].map(
      (match) => match[1] ?? '',
    );
  };
  const modelledNames = doors.kvctl.ops.filter((op) => !op.includes('.')).map((op) => commandOf(op).join(' '));
  const comparisons: SurfaceComparison[] = [
    {
      what: 'commands of kvctl',
      known: [...modelledNames, ...Object.keys(otherDataCommands), 'lease', 'bucket', ...splitWords(otherCommands)],
      actual: [...(await subcommandsOf()), ...(await subcommandsOf('lease')), ...(await subcommandsOf('bucket'))],
    },
  ];
  for (const [command, flags] of Object.entries(otherDataCommands)) {
    comparisons.push({
      what: `flags of kvctl ${command}`,
      known: splitWords(flags).filter(Boolean),
      actual: await flagsOf(splitWords(command)),
    });
  }
  return comparisons;
}

export async function surfaceOf(doorCluster: DoorCluster): Promise<readonly SurfaceComparison[]> {
  const exportedNames = 'ConflictError PartlyFailedError RingraftError isRingraftError bytes json text connect';
  return [
    { what: 'exports of ringraft', known: splitWords(exportedNames), actual: Object.keys(library) },
    {
      what: 'exports of ringraft/kv',
      known: splitWords('Base64KeyCodec Bucket JetStreamApiError Kvm KvWatchInclude NoopKvCodecs defaultBucketOpts'),
      actual: Object.keys(kvLibrary),
    },
    ...compareClasses(doorCluster.doors),
    ...(await compareOptionDescriptions(doorCluster.doors)),
    ...(await compareService(doorCluster)),
    ...(await compareCommandLine(doorCluster)),
  ];
}
