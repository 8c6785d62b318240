/**
 * Authorization: the subjects that each NATS user may publish and subscribe to. Pure.
 *
 * Invariants:
 * 1. Every subject that is not listed is denied, because each user has both allow lists.
 * 2. Only nodes may subscribe to request subjects, and no user may subscribe to another user's inbox.
 * 3. An application that is limited to certain keys gets only subjects that contain the key. A request body could name
 *    any other key.
 * 4. An application's subjects have no wildcard before the bucket. A wildcard in place of the verb would also match
 *    other kinds of subject, in which the same tokens name another bucket.
 */
import { type JetStreamSubjects, jetStreamSubjects } from '../../protocol/config/index.js';
import { operationNames } from '../../protocol/operations/index.js';
import { discoverySubject, formatScope, scopeSeparator, type TransactionScope } from '../../protocol/wire/index.js';
import { type Application, bucketsWithoutPulls, type Grant } from './grants.js';
import { transactionScopes } from './transaction-grants.js';

export type UserName = 'node' | 'admin' | `app-${string}`;

export type Permissions = { readonly publish: readonly string[]; readonly subscribe: readonly string[] };

export type SubjectRoots = JetStreamSubjects & {
  readonly cluster: string;
  readonly subjectPrefix: string;
  /** Set if the users are in an account of an existing NATS. */
  readonly account?: string | undefined;
};

const inboxRoot = '_INBOX';

/**
 * Operations with the key in the subject. `scan`, `count`, `find`, `watch`, `watch-at` and `txn` reach only keys that
 * begin with the subject's key.
 */
export const keyOperations: readonly string[] = [
  ...operationNames,
  'scan',
  'count',
  'find',
  'watch',
  'watch-at',
  'txn',
];

/** Operations on a whole bucket: the subject may end at the bucket, and the body names the keys. */
export const bucketOperations: readonly string[] = [...keyOperations, 'batch'];

export const applicationUser = (name: string): UserName => `app-${name}`;

/**
 * All inboxes share their first token, so that one permission lets nodes reply to all of them. An account may have several
 * clusters, so there the prefix ends with the cluster's name. It cannot come earlier: `inboxRootOf` finds the user by position.
 */
export function inboxPrefixOf(user: UserName, { account, cluster }: Pick<SubjectRoots, 'account' | 'cluster'>): string {
  const prefix = `${inboxRoot}.${user.replace(/^app-/, 'app.')}`;
  return account === undefined ? prefix : `${prefix}.${cluster}`;
}

/**
 * The subject root for change announcements. Only nodes publish there; a user may subscribe for the buckets that it can
 * access.
 */
const announcementRoot = (subjectPrefix: string): string => `${subjectPrefix}-changed`;

const ownInbox = (user: UserName, roots: SubjectRoots): string => `${inboxPrefixOf(user, roots)}.>`;

const jetStreamApiSubjects = (roots: SubjectRoots, suffixes: readonly string[]): readonly string[] =>
  suffixes.flatMap((suffix) => jetStreamSubjects(roots, suffix));

/**
 * Acknowledgements go to the reply subjects of a consumer's messages, which name no domain. So they would also reach the
 * streams of a JetStream beside the cluster, and only `jetstreamDefault` says that there is none.
 */
const acknowledgementSubjects = (roots: SubjectRoots, suffix: string): readonly string[] =>
  roots.jetstreamDefault === true ? [`$JS.ACK.${suffix}`] : [];

export const nodePermissions = (roots: SubjectRoots): Permissions => ({
  publish: [
    `_kv.${roots.cluster}.>`,
    `${inboxRoot}.>`,
    `${announcementRoot(roots.subjectPrefix)}.>`,
    // A node asks whether something else answers its public subjects. Only release 0.6 asks in the domain.
    discoverySubject,
    ...jetStreamSubjects(roots, 'INFO'),
    // An existing account may have streams, and a node warns of those that cover its subjects. If the account maps
    // `$JS.API.>` into the domain, NATS checks the mapped subject.
    ...(roots.account === undefined ? [] : jetStreamSubjects({ ...roots, jetstreamDefault: true }, 'STREAM.NAMES')),
  ],
  subscribe: [
    `_kv.${roots.cluster}.>`,
    `${roots.subjectPrefix}.>`,
    '$SRV.>',
    ownInbox('node', roots),
    // The nodes of all clusters listen here for census queries. Without an account, their inbox covers the subject.
    ...(roots.account === undefined ? [] : [`${inboxRoot}.node.census`]),
    ...jetStreamApiSubjects(roots, ['>']),
    ...acknowledgementSubjects(roots, '>'),
  ],
});

/** The subjects that `kvctl` and the direct client need. Traffic between nodes is excluded. */
export const adminPermissions = (roots: SubjectRoots): Permissions => ({
  publish: [
    ...['map', 'manager', 'node.*', 'scan.*', 'admin.*'].map((suffix) => `_kv.${roots.cluster}.${suffix}`),
    `${roots.subjectPrefix}.>`,
    '$SRV.>',
    ...jetStreamApiSubjects(roots, ['>']),
    ...acknowledgementSubjects(roots, '>'),
  ],
  subscribe: [ownInbox('admin', roots), `${announcementRoot(roots.subjectPrefix)}.>`],
});

export const subjectAndDescendants = (subject: string): readonly string[] => [subject, `${subject}.>`];

/** The keys of a grant. A lock named `web.job` has its keys under `{web.job}/`, so a grant of `web.>` includes `{web.>`. */
const keyPatterns = (keyTokens: readonly string[]): readonly string[] => {
  const pattern = [...keyTokens, '>'].join('.');
  return [pattern, `{${pattern}`];
};

function grantSubjects({ bucket, keyTokens }: Grant, subjectPrefix: string): readonly string[] {
  if (keyTokens === undefined) {
    return bucketOperations.flatMap((operation) => subjectAndDescendants(`${subjectPrefix}.${operation}.${bucket}`));
  }
  return keyPatterns(keyTokens).flatMap((keys) =>
    keyOperations.map((operation) => `${subjectPrefix}.${operation}.${bucket}.${keys}`),
  );
}

const multiBucketTxnSubject = (scope: TransactionScope, subjectPrefix: string): string =>
  `${subjectPrefix}.txn.${formatScope(scope)}`;

/** Whether a permission is for transactions over several buckets. */
export const isMultiBucketTxnSubject = (subject: string, subjectPrefix: string): boolean =>
  subject.startsWith(`${subjectPrefix}.txn.${scopeSeparator}.`);

/**
 * The JetStream API subjects for a grant, relative to the domain's prefix. A bucket is a stream. A grant that is
 * limited to keys omits the requests that can name a key only in their body.
 */
function jetStreamGrantSubjects({ bucket, keyTokens }: Grant, application: Application): readonly string[] {
  const stream = `KV_${bucket}`;
  const pullVerbs = bucketsWithoutPulls(application).includes(bucket) ? [] : ['MSG.NEXT'];
  // These name no key. A pull consumer delivers only to the inboxes of the user that created it.
  const consumerSubjects = ['INFO', 'DELETE', ...pullVerbs].map((verb) => `CONSUMER.${verb}.${stream}.>`);
  if (keyTokens === undefined) {
    return [
      'INFO',
      ...['INFO', 'CREATE', 'UPDATE', 'MSG.GET'].map((verb) => `STREAM.${verb}.${stream}`),
      ...subjectAndDescendants(`DIRECT.GET.${stream}`),
      `$KV.${bucket}.>`,
      // A node refuses the purge of a sharded bucket, and without `jetstreamManagesBuckets` a deletion, with a message
      // that names the alternative. If NATS denied them, the client would only time out.
      ...['DELETE', 'PURGE'].map((verb) => `STREAM.${verb}.${stream}`),
      ...subjectAndDescendants(`CONSUMER.CREATE.${stream}`),
      `CONSUMER.DURABLE.CREATE.${stream}.>`,
      `CONSUMER.FLOW.${stream}.>`,
      ...consumerSubjects,
    ];
  }
  const keys = ['$KV', bucket, ...keyTokens, '>'].join('.');
  return [
    'INFO',
    `STREAM.INFO.${stream}`,
    `DIRECT.GET.${stream}.${keys}`,
    keys,
    `CONSUMER.CREATE.${stream}.*.${keys}`,
    // A push consumer goes on only after an answer that names its filter. Its search for the subscriber names none.
    `CONSUMER.FLOW.${stream}.*.*.${keys}`,
    `CONSUMER.FLOW.${stream}.*.*`,
    ...consumerSubjects,
  ];
}

function announcementSubjects({ bucket, keyTokens }: Grant, subjectPrefix: string): readonly string[] {
  const bucketSubject = `${announcementRoot(subjectPrefix)}.${bucket}`;
  // A key that cannot be a subject is announced on the bucket's own subject. That may be any key, so it needs a grant
  // of the whole bucket.
  return keyTokens === undefined
    ? subjectAndDescendants(bucketSubject)
    : keyPatterns(keyTokens).map((pattern) => `${bucketSubject}.${pattern}`);
}

/** Service discovery excludes STATS: an endpoint's last error may mention another application's bucket. */
const discoverySubjects = ['PING', 'INFO'].flatMap((verb) => subjectAndDescendants(`$SRV.${verb}`));

export const applicationPermissions = (
  { name, grants, lostGrants = [] }: Application,
  roots: SubjectRoots,
): Permissions => ({
  publish: [
    ...new Set(grants.flatMap((grant) => grantSubjects(grant, roots.subjectPrefix))),
    ...transactionScopes(grants).map((scope) => multiBucketTxnSubject(scope, roots.subjectPrefix)),
    ...discoverySubjects,
    ...new Set(
      grants.flatMap((grant) =>
        jetStreamApiSubjects(roots, jetStreamGrantSubjects(grant, { name, grants, lostGrants })),
      ),
    ),
    // Only for whole buckets: the subject names no key, so the login could acknowledge another user's messages.
    ...new Set(
      grants.flatMap(({ bucket, keyTokens }) =>
        keyTokens === undefined ? acknowledgementSubjects(roots, `KV_${bucket}.>`) : [],
      ),
    ),
  ],
  subscribe: [
    ownInbox(applicationUser(name), roots),
    ...new Set(grants.flatMap((grant) => announcementSubjects(grant, roots.subjectPrefix))),
  ],
});
