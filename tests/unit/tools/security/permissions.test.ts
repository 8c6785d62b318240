/**
 * Goal: the permissions of each user allow what it needs and nothing of another user's. Method: a list of subjects is
 * matched against each user's permissions as NATS would. tests/robustness/security shows that NATS agrees.
 */
import test from '#ava';
import { nodeId } from '../../../../src/base/index.js';
import { endpoints } from '../../../../src/gateway/api/endpoints.js';
import * as subjects from '../../../../src/protocol/wire/subjects.js';
import { type Application, grantText, parseApplications, parseGrant } from '../../../../src/tools/security/grants.js';
import { serverConfigText } from '../../../../src/tools/security/nats-config.js';
import {
  adminPermissions,
  applicationPermissions,
  applicationUser,
  inboxPrefixOf,
  keyOperations,
  nodePermissions,
} from '../../../../src/tools/security/permissions.js';
import { matches } from '../../../support/fakes/local-bus.js';
import { fc } from '../../../support/fast-check.js';

const roots = { cluster: 'main', subjectPrefix: 'kv' };
const node = nodeId('n1');
const [shop, web] = parseApplications(['shop:orders', 'carts', 'web:carts.web.>']) as [Application, Application];
const users = {
  node: nodePermissions(roots),
  admin: adminPermissions(roots),
  shop: applicationPermissions(shop, roots),
  web: applicationPermissions(web, roots),
};
const everybody = Object.keys(users) as (keyof typeof users)[];

const may = (patterns: readonly string[], subject: string): boolean =>
  patterns.some((pattern) => matches(pattern.split('.'), subject.split('.')));

const whoMay = (what: 'publish' | 'subscribe', subject: string): string =>
  everybody.filter((user) => may(users[user][what], subject)).join(' ');

test('each user may publish only to its own subjects', (t) => {
  const expected: Readonly<Record<string, string>> = {
    [subjects.nodeOperationsSubject('main', node)]: 'node admin',
    [subjects.scanSubject('main', node)]: 'node admin',
    [subjects.mapSubject('main')]: 'node admin',
    [subjects.adminSubject('main', node)]: 'node admin',
    [subjects.managerSubject('main')]: 'node admin',
    [subjects.raftSubject('main', node)]: 'node',
    [subjects.snapshotSubject('main', node, '7')]: 'node',
    [subjects.gossipSubject('main', node)]: 'node',
    [subjects.gossipAllSubject('main')]: 'node',
    [subjects.mapChangeSubject('main')]: 'node',
    [subjects.nodeOperationsSubject('other', node)]: '',
    'kv.get.orders': 'admin shop',
    'kv.batch.orders': 'admin shop',
    'kv.get.orders.a.b': 'admin shop',
    'kv.get.carts': 'admin shop',
    'kv.scan.carts': 'admin shop',
    'kv.get.carts.web': 'admin shop',
    'kv.get.carts.web.x': 'admin shop web',
    'kv.put.carts.web.x.y': 'admin shop web',
    'kv.scan.carts.web.x': 'admin shop web',
    'kv.drop.carts.web.x': 'admin',
    'kv.get.carts.webx.y': 'admin shop',
    'kv.get.default': 'admin',
    'kv.get.default.orders': 'admin',
    'kv.get': 'admin',
    '$SRV.PING': 'admin shop web',
    '$SRV.INFO.ringraft.main-n1': 'admin shop web',
    '$SRV.STATS': 'admin',
    '_INBOX.node.x': 'node',
    '_INBOX.app.shop.x': 'node',
    'kv-changed.orders.a': 'node',
    'kv-changed.orders': 'node',
    'orders.new': '',
    '$SYS.REQ.SERVER.PING': '',
    '$JS.API.INFO': '',
  };
  for (const [subject, allowed] of Object.entries(expected)) t.is(whoMay('publish', subject), allowed, subject);
});

test('each user may subscribe only to its own subjects', (t) => {
  const expected: Readonly<Record<string, string>> = {
    '_INBOX.node.x': 'node',
    '_INBOX.admin.x': 'admin',
    '_INBOX.app.shop.x': 'shop',
    '_INBOX.app.web.x.y': 'web',
    '_INBOX.x': '',
    'kv.get.orders.x': 'node',
    [`${subjects.announcementRoot('kv')}.orders.x`]: 'admin shop',
    'kv-changed.orders': 'admin shop',
    'kv-changed.carts.web.x.y': 'admin shop web',
    'kv-changed.carts.web.>': 'admin shop web',
    'kv-changed.carts.web': 'admin shop',
    'kv-changed.carts.office.x': 'admin shop',
    'kv-changed.default.x': 'admin',
    'kv-changed.>': 'admin',
    '$SRV.PING': 'node',
    [subjects.raftSubject('main', node)]: 'node',
    [subjects.mapChangeSubject('main')]: 'node',
    orders: '',
  };
  for (const [subject, allowed] of Object.entries(expected)) t.is(whoMay('subscribe', subject), allowed, subject);
});

test('no user reaches the acknowledgements of a JetStream that runs beside the cluster', (t) => {
  const usersOfAcknowledgements = (jetStream: object): string[] => {
    const allRoots = { ...roots, ...jetStream };
    return Object.entries({
      node: nodePermissions(allRoots).subscribe,
      admin: adminPermissions(allRoots).publish,
      shop: applicationPermissions(shop, allRoots).publish,
      web: applicationPermissions(web, allRoots).publish,
    }).flatMap(([user, patterns]) => (may(patterns, '$JS.ACK.KV_carts.reader.1.1.1.1.0') ? [user] : []));
  };
  t.deepEqual(usersOfAcknowledgements({ jetstreamDomain: 'store' }), []);
  t.deepEqual(usersOfAcknowledgements({ jetstreamDefault: true }), ['node', 'admin', 'shop']);
});

test('the inbox of every user is its own, whatever the applications are called', (t) => {
  const names = ['node', 'admin', 'app', 'a', 'a-b'];
  const prefixes = ['node' as const, 'admin' as const, ...names.map(applicationUser)].map((user) =>
    inboxPrefixOf(user, { cluster: 'main' }),
  );
  for (const [at, prefix] of prefixes.entries()) {
    for (const other of prefixes.toSpliced(at, 1)) t.false(may([`${other}.>`], `${prefix}.x`), `${other} ${prefix}`);
  }
});

test('key operations are those of the service that can have the key in the subject', (t) => {
  const names = endpoints.map(({ name }) => name).filter((name) => name !== 'batch');
  t.deepEqual([...keyOperations].sort(), [...new Set([...names, 'watch'])].sort());
});

test('no application reaches a bucket or a key it was not given', async (t) => {
  const name = fc.stringMatching(/^[a-z0-9][a-z0-9_-]{0,5}$/);
  const key = fc.stringMatching(/^[A-Za-z0-9/=_-]{1,5}$/);
  const grant = fc.tuple(name, fc.array(key, { maxLength: 2 })).map(([bucket, tokens]) => [bucket, ...tokens]);
  const asked = fc.tuple(name, name, fc.array(key, { maxLength: 4 }));
  await fc.assert(
    fc.property(
      fc.array(grant, { minLength: 1, maxLength: 3 }),
      asked,
      fc.boolean(),
      (grants, [op, bucket, tokens], near) => {
        const texts = grants.map((parts) => (parts.length === 1 ? `${parts[0]}` : `${parts.join('.')}.>`));
        const application = { name: 'x', grants: texts.map(parseGrant) };
        t.deepEqual(application.grants.map(grantText), texts);
        const { publish } = applicationPermissions(application, roots);
        const place = near
          ? [grants[0]?.[0] as string, ...(grants[0]?.slice(1) ?? []), ...tokens]
          : [bucket, ...tokens];
        const isGiven = grants.some(([first, ...rest]) => {
          const begins = place[0] === first && rest.every((token, at) => place[at + 1] === token);
          return begins && (rest.length === 0 || place.length > rest.length + 1);
        });
        if (!isGiven) t.false(may(publish, ['kv', op, ...place].join('.')));
        if (isGiven) t.true(may(publish, ['kv', 'get', ...place].join('.')));
      },
    ),
  );
});

test('applications are parsed from the command line, and invalid ones are refused', (t) => {
  t.deepEqual(parseApplications(['a:x', 'y.k.>', 'b:z']), [
    {
      name: 'a',
      grants: [
        { bucket: 'x', keyTokens: undefined },
        { bucket: 'y', keyTokens: ['k'] },
      ],
    },
    { name: 'b', grants: [{ bucket: 'z', keyTokens: undefined }] },
  ]);
  const wrong = ['x', ':x', 'a:', 'A:x', 'a:*', 'a:>', 'a:x.>', 'a:x.*.>', 'a:x.k', 'a:x.k.', 'a:x..>', 'a:x.>.>'];
  for (const text of [...wrong, 'a:x.k l.>', 'a:x."k".>', 'a:x.\\k.>', 'a b:x']) {
    t.throws(() => parseApplications([text]), { code: 'BAD_REQUEST' }, text);
  }
  t.throws(() => parseApplications(['a:x', 'a:y']), { message: /named twice/ });
});

test('a new grant has a dot behind its tag, but a stored one need not', (t) => {
  for (const grant of ['x.{t}/a.>', 'x.web.{t}a.>', 'x.{a.b}/c.>']) {
    t.throws(() => parseApplications([`a:${grant}`]), { code: 'BAD_REQUEST', message: /followed by a dot/ }, grant);
    t.is(grantText(parseGrant(grant)), grant);
  }
  for (const grant of ['x.{t}.>', 'x.web.{t}.a.>', 'x.{web.>', 'x.{}/a.>'])
    t.notThrows(() => parseApplications([`a:${grant}`]), grant);
});

test('the configuration of nats-server names each user with its key, and quotes paths', (t) => {
  const text = serverConfigText({
    listen: '127.0.0.1:4222',
    certFile: '/a "b"/server.pem',
    keyFile: '/a/server-key.pem',
    caFile: '/a/ca.pem',
    users: [
      { name: 'node', publicKey: 'UNODE', permissions: { publish: ['a.>'], subscribe: ['b'] } },
      { name: 'app-x', publicKey: 'UAPP', permissions: { publish: ['c'], subscribe: ['d'] } },
    ],
  });
  t.regex(text, /cert_file: "\/a \\"b\\"\/server\.pem"/);
  const found = [
    ...text.matchAll(/nkey: (\w+)\s+permissions: \{\s+publish: \[\s+"(.+)"\s+\]\s+subscribe: \[\s+"(.+)"\s+\]/g),
  ];
  t.deepEqual(
    found.map(([, ...parts]) => parts),
    [
      ['UNODE', 'a.>', 'b'],
      ['UAPP', 'c', 'd'],
    ],
  );
});
