/**
 * Compares the public surface that the test knows with the product's. What the model covers follows from the adapters'
 * operations. The rest is listed here by name.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/index.js';
import * as kvLibrary from '../../../src/client/nats-kv/index.js';
import * as library from '../../../src/index.js';
import { operationNames } from '../../../src/protocol/operations/index.js';
import { requestHeaders } from '../../../src/protocol/wire/index.js';
import { kvctl } from '../kvctl.js';
import { methodOf } from './client-doors.js';
import type { Door } from './door.js';
import { commandOf, flagsOf } from './kvctl-doors.js';
import { membersOf } from './members.js';
import { snapshotFields, snapshotHeaders } from './nats-doors.js';
import { messageFields } from './protobuf.js';
import type { Opened } from './run.js';
import { optionsOutsideModel, watchFields, watchHeaders } from './unmodelled.js';
import { adminOps, keyOps, type Op, optionsOf, partsOf } from './vocabulary.js';

/** `known` and `actual` must have the same names. With `isOneWay` the test may know more. */
export type Comparison = {
  readonly what: string;
  readonly known: readonly string[];
  readonly actual: readonly string[];
  readonly isOneWay?: true;
};

const words = (text: string): string[] => text.split(' ');
const verbs = (ops: readonly Op[]): string[] => ops.map((op) => methodOf(op.slice(op.indexOf('.') + 1)));
const wholeOps = ({ ops }: Door): Op[] => ops.filter((op) => !op.includes('.') && !adminOps.includes(op));
const renamed = (names: readonly string[], to: Readonly<Record<string, string>>): string[] =>
  names.map((name) => to[name] ?? name);

const ofNodes = 'map nodeStatus transferLeader rebuildReplica metrics manage';
const held = 'signal isHeld release asyncDispose';

function classes({ direct, admin }: Opened['doors']): Comparison[] {
  const bucket = renamed(verbs(wholeOps(admin).filter((op) => op !== 'transact')), {
    putIfAbsent: 'create',
    txn: 'transaction',
  });
  const client = [...renamed(verbs(wholeOps(direct)), { txn: 'transact' }), ...words('lookUp run batch')];
  /** Folder, class, the members that the model covers, and the remaining members. */
  const rows: readonly (readonly [string, string, readonly string[], string])[] = [
    ['client/sdk', 'Store', words('bucket transact admin'), 'cluster ensureBucket close asyncDispose'],
    ['client/sdk', 'Bucket', bucket, 'name coding findOne watch replica lease lock semaphore elect leaderOf'],
    ['client/sdk', 'StoreAdministration', adminOps, ofNodes],
    ['client/sdk', 'Transaction', [...verbs(partsOf('txn')), 'otherwise', 'run'], ''],
    ['client/sdk', 'Transacting', verbs(partsOf('transact')), 'bucket isEmpty request'],
    ['client/sdk', 'Watch', [], 'since next return asyncIterator'],
    ['client/sdk', 'Replica', [], 'ready get has size isCurrent fresh close iterator asyncDispose'],
    ['client/locks', 'Elected', [], `${held} name fencing proclaim`],
    ['client/locks', 'KeptLease', [], `${held} grant grantOwn require checkOnChange name revision ttlMs`],
    [
      'client/direct',
      'Client',
      client,
      `${ofNodes} comparisons leases inspectSource traffic mapEpoch scanReplicas askForBackup askForRecovery restoreMany takeOverMany paged ordered stamped snapshots bucketNamed hasSingleServer maxPayloadBytes homeDoor errorOfRepeat beginClose close`,
    ],
    ['client/nats-kv', 'Kvm', [], 'open create list'],
    [
      'client/nats-kv',
      'Bucket',
      [],
      'create update put get delete purge remove purgeBucket purgeDeletes keys history watch status close destroy bucket',
    ],
    ['client/nats-kv', 'Iteration', [], 'stop getProcessed getPending getReceived asyncIterator'],
  ];
  return rows.map(([folder, name, modelled, others]) => ({
    what: `members of ${name} in src/${folder}`,
    known: [...modelled, ...words(others).filter(Boolean)],
    actual: membersOf(folder, name),
  }));
}

/** The names in all option descriptions that a module exports, however they are nested. */
function describedIn(value: unknown, depth = 0): string[] {
  if (typeof value !== 'object' || value === null || depth > 3) return [];
  if ('kinds' in value && value.kinds instanceof Map) return [...value.kinds.keys()];
  return Object.values(value).flatMap((each) => describedIn(each, depth + 1));
}

/** Names that the store only ignores with a warning, or refuses with a message of their own. */
const unusedBySdk = words(
  'bucket encode maxStalenessMs found bytes place type expiresAtMs maybeStale stalenessMs overlap op leaseRevision',
);

/** A refusal does not list options that are let through unused, so the descriptions are read as well. */
async function descriptions({ direct, admin }: Opened['doors']): Promise<Comparison[]> {
  const namesIn = (door: Door): string[] => door.ops.flatMap((op) => Object.values(door.names(op)));
  const outside = Object.values(optionsOutsideModel).flatMap(words);
  const rows = [
    // `createBucket` accepts what `buckets` returned.
    ['client/sdk', [...namesIn(admin), 'ttlMs', 'mirror', 'description', 'metadata', ...unusedBySdk]],
    ['client/core', namesIn(direct)],
    ['client/nats-kv', words('filter olderMillis seq keep')],
  ] as const;
  const comparisons: Comparison[] = [];
  for (const [folder, known] of rows) {
    const files = readdirSync(join(packageRoot(), 'src', folder)).filter((file) => file.endsWith('.ts'));
    const modules = await Promise.all(
      files.map((file) => import(`../../../src/${folder}/${file.replace(/ts$/, 'js')}`)),
    );
    const actual = modules.flatMap((module) => describedIn(module));
    comparisons.push({
      what: `options described in src/${folder}`,
      known: [...known, ...outside],
      actual,
      isOneWay: true,
    });
  }
  return comparisons;
}

async function service({ doors: { raw, json }, logins }: Opened): Promise<Comparison[]> {
  const info = await logins.application.request('$SRV.INFO.ringraft', '', { timeout: 600_000 });
  const { endpoints } = info.json<{ endpoints: readonly { name: string }[] }>();
  const snakeless = (door: Door, ops: readonly Op[]): string[] =>
    ops.flatMap((op) => optionsOf(op).flatMap((option) => door.names(op)[option] ?? []));
  const message = (name: string, ops: readonly Op[], more: string): Comparison => ({
    what: `fields of ${name}`,
    known: [...snakeless(json, ops), ...words(more)],
    actual: messageFields(name),
    isOneWay: true,
  });
  return [
    { what: 'operations of the catalogue', known: keyOps, actual: operationNames },
    {
      what: 'endpoints',
      known: [...keyOps, ...words('batch txn scan count find watch watch-at')],
      actual: endpoints.map(({ name }) => name),
    },
    {
      what: 'request headers',
      known: [...snakeless(raw, raw.ops), ...watchHeaders, ...snapshotHeaders, 'Kv-Count', 'Kv-Rank', 'Kv-Lifetimes'],
      actual: Object.values(requestHeaders),
      isOneWay: true,
    },
    message('KvRequest', [...keyOps, 'txn.put'], 'op key value member changes'),
    message('KvChange', [], 'op field members value by ttlMs'),
    message('KvBatchRequest', [], 'ops timeoutMs'),
    message('KvScanRequest', ['scan'], ['lifetimes', ...snapshotFields].join(' ')),
    message('KvFindRequest', ['find'], 'where count rank'),
    message('KvComparison', ['txn.when'], 'key'),
    // An application's `transact` sends the receipt, and its client batches transactions.
    message('KvTransactionRequest', ['txn'], 'if then else receipt batch'),
    message('KvWatchRequest', [], watchFields.join(' ')),
  ];
}

/** Commands on data that the model does not cover, with their flags. */
const otherDataCommands = {
  watch: 'prefix filter key since-file after-revision exec',
  lock: 'ttl wait',
  elect: 'ttl wait',
  revert: 'ttl keep-ttl',
  'lease ls': '',
  'bucket info': '',
};

const otherCommands =
  'import export move-in init up down demo status ui bench metrics hot slow exporter cluster node shard autoscale mirror backup fault ring completion';

async function commandLine({ doors }: Opened): Promise<Comparison[]> {
  const below = async (...group: string[]): Promise<string[]> => {
    const help = (await kvctl([...group, '--help'])).stdout.toString();
    return [...help.matchAll(new RegExp(`^ {2}kvctl (${[...group, '[\\w-]+'].join(' ')})`, 'gm'))].map(
      (match) => match[1] ?? '',
    );
  };
  const modelled = doors.kvctl.ops.filter((op) => !op.includes('.')).map((op) => commandOf(op).join(' '));
  const comparisons: Comparison[] = [
    {
      what: 'commands of kvctl',
      known: [...modelled, ...Object.keys(otherDataCommands), 'lease', 'bucket', ...words(otherCommands)],
      actual: [...(await below()), ...(await below('lease')), ...(await below('bucket'))],
    },
  ];
  for (const [command, flags] of Object.entries(otherDataCommands)) {
    comparisons.push({
      what: `flags of kvctl ${command}`,
      known: words(flags).filter(Boolean),
      actual: await flagsOf(words(command)),
    });
  }
  return comparisons;
}

export async function surfaceOf(opened: Opened): Promise<readonly Comparison[]> {
  const exported =
    'ConflictError PartlyFailedError RingraftError isRingraftError bytes json text connect connectClient connectNats consistencies';
  return [
    { what: 'exports of ringraft', known: words(exported), actual: Object.keys(library) },
    {
      what: 'exports of ringraft/kv',
      known: words('Base64KeyCodec Bucket JetStreamApiError Kvm KvWatchInclude NoopKvCodecs defaultBucketOpts'),
      actual: Object.keys(kvLibrary),
    },
    ...classes(opened.doors),
    ...(await descriptions(opened.doors)),
    ...(await service(opened)),
    ...(await commandLine(opened)),
  ];
}
