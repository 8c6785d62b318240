/**
 * Goal: no subject that a generated permission allows reaches a bucket or a key outside the grants, whatever the names
 * are. Method: the wildcards of each permission are filled with tokens that mean something to a parser, and the
 * subjects are sent, with bodies and headers that name other keys, to the real public API and the real JetStream
 * domain. The client behind them records each access.
 */

import test from '#ava';
import { nodeId, RingraftError, systemClock } from '../../../../src/base/index.js';
import { endpoints } from '../../../../src/gateway/api/endpoints.js';
import { startService } from '../../../../src/gateway/api/index.js';
import { startJetStream } from '../../../../src/gateway/jetstream-api/index.js';
import type { Key, ScanOptions } from '../../../../src/protocol/calls/index.js';
import { scanBounds } from '../../../../src/protocol/calls/scans/scan-bounds.js';
import { operationNames, operations } from '../../../../src/protocol/operations/index.js';
import type { Bus, BusMessage } from '../../../../src/protocol/transport/index.js';
import { announcementOf } from '../../../../src/protocol/wire/nats-api/announcements.js';
import {
  announcementRoot,
  gossipSubject,
  mapChangeSubject,
  raftSubject,
  relaySubject,
} from '../../../../src/protocol/wire/subjects.js';
import type { ForwardedOperation, RouterParts } from '../../../../src/router/index.js';
import { type Grant, parseGrant } from '../../../../src/tools/security/grants.js';
import {
  adminPermissions,
  applicationPermissions,
  isMultiBucketTxnSubject,
  nodePermissions,
} from '../../../../src/tools/security/permissions.js';
import { aBucket, aClusterMap } from '../../../support/builders/maps.js';
import { matches } from '../../../support/fakes/local-bus.js';
import { stubRouter } from '../../../support/fakes/stubs.js';
import { fc } from '../../../support/fast-check.js';
import { silentLogger } from '../../../support/silent-logger.js';

type Roots = { readonly cluster: string; readonly subjectPrefix: string; readonly jetstreamDomain: string };
/** `key` is a key, or the common prefix of a range. Without it only the bucket's settings are read. */
type Access = { readonly method: string; readonly bucket: string; readonly key?: string; readonly isWrite?: boolean };
type Request = { readonly body?: string | object; readonly headers?: Readonly<Record<string, string>> };
type Operation = { readonly op: string; readonly key: Key };

const unlistedBucket = 'never-granted';
const readMethods = new Set<string>(
  operationNames.filter((name) => operations[name].access === 'read').map((name) => operations[name].method),
);
const stopped = new RingraftError('NO_LEADER', 'the request ends here');

/** The longest prefix that all keys of a scan share. */
function beginningOf(options: ScanOptions): string {
  const { gte, lt } = scanBounds(options) ?? {};
  const prefix = String(options.prefix ?? '');
  const isWithin = gte === undefined || (String(gte).startsWith(prefix) && lt !== undefined);
  return isWithin ? prefix : '';
}

/** Every object with a key, however deep it is in a transaction. */
function partsOf(value: unknown): readonly { readonly bucket?: string; readonly key: Buffer }[] {
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return [];
  return 'key' in value ? [value as { key: Buffer }] : Object.values(value).flatMap(partsOf);
}

/** An API that calls any other method throws a RangeError, which fails the test. */
function recordingRouter(accesses: Access[]): RouterParts {
  const stop = (...asked: readonly Access[]): never => {
    for (const access of asked) accesses.push(access);
    throw stopped;
  };
  const ofOperation = (method: string, bucket: string, { op, key }: Operation): Access => ({
    method,
    bucket,
    key: String(key),
    isWrite: !readMethods.has(op),
  });
  const ofForwarded = (name: string, bucket: string, { method, key }: ForwardedOperation<unknown>): Access =>
    ofOperation(name, bucket, { op: operations[method.name].method, key });
  const ofKey = (op: string) => async (bucket: string, key: Key) => stop(ofOperation(op, bucket, { op, key }));
  const ofRange =
    (method: string) =>
    (bucket: string, ...rest: readonly unknown[]) =>
      stop({ method, bucket, key: beginningOf(rest.at(-1) as ScanOptions) });
  return stubRouter({
    ...Object.fromEntries(['get', 'put', 'delete'].map((method) => [method, ofKey(method)])),
    ...Object.fromEntries(['scan', 'count', 'find', 'findCount', 'findRank'].map((name) => [name, ofRange(name)])),
    forwarded: {
      execute: (bucket, operation) => stop(ofForwarded('run', bucket, operation)),
      executeInOrder: (bucket, all) => stop(...all.map((one) => ofForwarded('run', bucket, one))),
      executeInBulk: async (bucket, all) => stop(...all.map((one) => ofForwarded('batch', bucket, one))),
      executeTransactions: (named, all) =>
        stop(...partsOf(all).map(({ bucket = named, key }) => ofOperation('transact', bucket, { op: 'put', key }))),
    },
    latestMap: async () => aClusterMap([], [], { replication: 1, buckets: [aBucket({ name: unlistedBucket })] }),
    bucketNamed: async (name) => {
      accesses.push({ method: 'bucketNamed', bucket: name });
      return aBucket({ name });
    },
  });
}

/** Starts both APIs of a node. `send` resolves with the store accesses that the request caused. */
function startDoors({ cluster, subjectPrefix: prefix, jetstreamDomain: domain }: Roots) {
  const listeners: { readonly pattern: readonly string[]; readonly handle: (message: BusMessage) => void }[] = [];
  const accesses: Access[] = [];
  let onResponse = (_: Buffer): void => {};
  const bus = {
    maxPayloadBytes: 1 << 20,
    newInbox: () => '_INBOX.node.1',
    onError: () => () => {},
    subscribe: (_lane: string, subject: string, handle: (message: BusMessage) => void) => {
      listeners.push({ pattern: subject.split('.'), handle });
      return {};
    },
    publish: (_lane: string, subject: string, payload: Buffer) => {
      // No other node has a consumer.
      if (subject.startsWith('_kv.')) throw stopped;
      onResponse(payload);
    },
  } as unknown as Bus;
  const router = recordingRouter(accesses);
  const { responder } = startService(bus, router, {
    prefix,
    cluster,
    version: '0',
    nodeId: nodeId('n1'),
    watches: {
      shardCount: 1,
      watch: ({ bucket, selection }, requester) => {
        accesses.push({ method: 'watch', bucket: bucket.name, key: String(selection.prefix) });
        requester.fail(stopped);
      },
      stop: () => {},
    },
  });
  const delivery = { leaf: undefined, watches: {} as never, clock: systemClock, cluster, maxBytes: 0 };
  startJetStream(bus, router, { domain, responder, logger: silentLogger, delivery });
  const send = async (subject: string, { body = '', headers }: Request): Promise<readonly Access[]> => {
    const tokens = subject.split('.');
    const listener = listeners.find(({ pattern }) => matches(pattern, tokens));
    if (listener === undefined) return [];
    const payload = Buffer.from(typeof body === 'string' ? body : JSON.stringify(body));
    const response = await new Promise<Buffer>((resolve) => {
      onResponse = resolve;
      listener.handle({ subject, payload, replyTo: '_INBOX.app.x.1', headers, noResponders: false });
    });
    if (response.includes(unlistedBucket)) accesses.push({ method: 'map', bucket: unlistedBucket });
    // The info of a stream has the totals of its whole bucket, and no key. A sharded bucket is scanned for them.
    const isInfo = /\.API\.STREAM\.(?:INFO|CREATE|UPDATE)\.[^.]+$/.test(subject);
    return accesses
      .splice(0)
      .map((one) => (isInfo && one.method === 'scan' ? { method: 'scan', bucket: one.bucket } : one));
  };
  return { send, subjects: listeners.map(({ pattern }) => pattern.join('.')) };
}

const requestsFor = (bucket: string, key: string): readonly Request[] => [
  {},
  { body: { key, value: 'v' } },
  { body: { ops: [{ op: 'put', key, value: 'v' }] } },
  // biome-ignore-start lint/suspicious/noThenProperty: the field of a transaction
  { body: { then: [{ op: 'put', key, value: 'v' }] } },
  { body: { then: [{ op: 'put', bucket, key, value: 'v' }] } },
  { body: { if: [{ bucket, key, revision: 0 }] } },
  // biome-ignore-end lint/suspicious/noThenProperty: the field of a transaction
  { body: { last_by_subj: `$KV.${bucket}.${key}` } },
  { headers: { 'Kv-Gte': key } },
  { headers: { 'KV-Operation': 'DEL' } },
  ...[{}, { 'Kv-Count': 'true' }, { 'Kv-Rank': key }].map((headers) => ({ body: { age: 1 }, headers })),
];

const bucketNames = ['orders', 'orders-2', 'get', 'txn', 'kv', 'kv_orders', '0'];
const keyTokens = ['web', 'webshop', 'orders', 'KV_orders', '$KV', 'GET', '{a}'];
const verbTokens = ['$KV', 'STREAM', 'DIRECT', 'GET', 'MSG', 'LIST', 'NAMES', 'INFO', 'put', 'batch'];

/** Each `*` becomes every verb and bucket, and `>` becomes `tail`. */
const subjectsOf = (permission: string, tail: readonly string[]): readonly string[] =>
  permission
    .split('.')
    .map((token) => ({ '*': [...verbTokens, ...bucketNames], '>': [tail.join('.')] })[token] ?? [token])
    .reduce((heads, tokens) => heads.flatMap((head) => tokens.map((token) => `${head}.${token}`)));

/** The wildcards of a subject with several buckets stand for tokens of keys, and may be sent as they are. */
const scopeSubjectsOf = (permission: string, tail: readonly string[]): readonly string[] =>
  ['*', '+', '>', ...tail].flatMap((token) =>
    ['>', tail.join('.'), [...tail, '>'].join('.')].map((end) =>
      permission.replace(/>$/, () => end).replaceAll('*', () => token),
    ),
  );

/** The keys of a lock have a brace before its name. */
const isUnder = (key: string, prefix: string): boolean => key.startsWith(prefix) || key.startsWith(`{${prefix}`);

const isGranted = (grants: readonly Grant[], { bucket, key }: Pick<Access, 'bucket' | 'key'>): boolean =>
  grants.some(
    (grant) =>
      grant.bucket === bucket &&
      (key === undefined || grant.keyTokens === undefined || isUnder(key, `${grant.keyTokens.join('.')}.`)),
  );

const isAllowed = (permissions: readonly string[], subject: string): boolean =>
  permissions.some((permission) => matches(permission.split('.'), subject.split('.')));

const oneOf = (words: readonly string[]): fc.Arbitrary<string> => fc.constantFrom(...words);
const rootName = oneOf(['kv', 'main', 'get', 'orders', 'kv-changed', 'app']);
const anyRoots = fc.record({ cluster: rootName, subjectPrefix: rootName, jetstreamDomain: rootName });
const anyGrant = fc
  .tuple(oneOf(bucketNames), fc.array(oneOf(keyTokens), { maxLength: 2 }))
  .map(([bucket, tokens]) => parseGrant(tokens.length === 0 ? bucket : [bucket, ...tokens, '>'].join('.')));
const anyGrants = fc.array(anyGrant, { minLength: 1, maxLength: 3 });
const anyTokens = fc.array(oneOf([...keyTokens, ...bucketNames, '*', '>']), { minLength: 1, maxLength: 4 });

/** Permissions whose verb only reads: NATS lets an operator keep these alone. */
const isOfReading = (permission: string, { subjectPrefix }: Roots): boolean =>
  permission.startsWith('$')
    ? !/\.API\.\$KV\./.test(permission)
    : endpoints.some(({ name, isRead }) => isRead && permission.startsWith(`${subjectPrefix}.${name}.`));

test('what an application may publish reaches only its grants, and a permission to read never writes', async (t) => {
  const reached = new Set<string>();
  const property = fc.property(
    anyRoots,
    anyGrants,
    anyTokens,
    oneOf(bucketNames),
    async (roots, grants, tail, other) => {
      const { send } = startDoors(roots);
      const requests = requestsFor(other, tail.join('.'));
      for (const permission of applicationPermissions({ name: 'x', grants }, roots).publish) {
        const sent = (isMultiBucketTxnSubject(permission, roots.subjectPrefix) ? scopeSubjectsOf : subjectsOf)(
          permission,
          tail,
        ).flatMap((subject) => requests.map((request) => ({ subject, request })));
        for (const { subject, request } of sent) {
          const accesses = await send(subject, request);
          for (const { method } of accesses) reached.add(method);
          const wrong = accesses.find(
            (one) => !isGranted(grants, one) || (one.isWrite && isOfReading(permission, roots)),
          );
          if (wrong !== undefined)
            throw new Error(`${permission} allows ${JSON.stringify({ subject, ...request, wrong })}`);
        }
      }
    },
  );
  const roots = { cluster: 'main', subjectPrefix: 'kv', jetstreamDomain: 'store' };
  const examples: [Roots, Grant[], string[], string][] = [
    [roots, [parseGrant('orders')], ['KV_orders', '1'], 'kv'],
    [roots, [parseGrant('orders.web.>')], ['webshop', '>'], 'orders'],
    [roots, ['orders.web.>', 'kv'].map(parseGrant), ['webshop', 'web'], 'orders'],
  ];
  await fc.assert(property, { numRuns: 16, sampleRuns: 1, examples });
  const methods = 'batch bucketNamed count delete find findCount findRank get put run scan transact watch';
  t.is([...reached].sort().join(' '), methods, 'the requests got through the parsers');
});

test('an application with a whole bucket may use every endpoint on it', (t) => {
  const roots = { cluster: 'main', subjectPrefix: 'kv' };
  const { publish } = applicationPermissions({ name: 'x', grants: [parseGrant('orders')] }, roots);
  const subjects = endpoints.flatMap(({ name }) => [`kv.${name}.orders`, `kv.${name}.orders.a.b`]);
  t.deepEqual(
    subjects.filter((subject) => !isAllowed(publish, subject)),
    [],
  );
});

test('an application receives the announcements of its grants, and no others', async (t) => {
  const anyKey = fc.array(oneOf([...keyTokens, '', ' ', '*', '>']), { minLength: 1, maxLength: 4 });
  let received = 0;
  const property = fc.property(anyRoots, anyGrants, anyKey, (roots, grants, tokens) => {
    const { subscribe } = applicationPermissions({ name: 'x', grants }, roots);
    const key = tokens.join('.');
    for (const bucket of bucketNames) {
      const { subject } = announcementOf(announcementRoot(roots.subjectPrefix), bucket, 'put', Buffer.from(key), 1);
      if (!isAllowed(subscribe, subject)) continue;
      received++;
      t.true(isGranted(grants, { bucket, key }), subject);
    }
  });
  await fc.assert(property, { sampleRuns: 100 });
  t.true(received > 0);
});

test('only nodes receive requests, and only nodes send responses, announcements and messages between nodes', async (t) => {
  const property = fc.property(anyRoots, anyGrants, anyTokens, (roots, grants, tail) => {
    const { cluster, subjectPrefix } = roots;
    const relay = relaySubject(cluster, nodeId('n1'));
    const requests = startDoors(roots)
      .subjects.filter((subject) => !subject.startsWith('_INBOX.') && subject !== relay)
      .flatMap((subject) => subjectsOf(subject, tail));
    const ofNodes = [
      relay,
      raftSubject(cluster, nodeId('n1')),
      gossipSubject(cluster, nodeId('n1')),
      mapChangeSubject(cluster),
      ...[announcementRoot(subjectPrefix), '_INBOX.app.other'].map((root) => [root, ...tail].join('.')),
    ];
    const node = nodePermissions(roots);
    t.true(requests.every((subject) => isAllowed(node.subscribe, subject)));
    // A node may only ask who else serves its subjects.
    const queries = ['$SRV.INFO.ringraft', `$JS.${roots.jetstreamDomain}.API.INFO`];
    t.true(requests.every((subject) => queries.includes(subject) || !isAllowed(node.publish, subject)));
    t.true(ofNodes.every((subject) => isAllowed(node.publish, subject)));
    for (const user of [adminPermissions(roots), applicationPermissions({ name: 'x', grants }, roots)]) {
      t.deepEqual(
        requests.filter((subject) => isAllowed(user.subscribe, subject)),
        [],
      );
      t.deepEqual(
        ofNodes.filter((subject) => isAllowed(user.publish, subject)),
        [],
      );
    }
  });
  await fc.assert(property, { numRuns: 20 });
});
