/**
 * What each user of NATS may publish and subscribe to. Pure.
 *
 * Invariants:
 * 1. Everything that is not listed is denied: each user has both lists.
 * 2. Nobody but nodes listens to a subject that is asked, and nobody listens to another's inbox.
 * 3. An application that is limited to keys has only subjects that carry the key: a body could name any other.
 * 4. An application's subjects have no wildcard before the bucket. One in the place of a verb also matches other kinds of
 *    subject, in which the same tokens name another bucket.
 */
import { operationNames } from '../../protocol/operations/index.js';
import type { Application, Grant } from './grants.js';

export type UserName = 'node' | 'admin' | `app-${string}`;

export type Permissions = { readonly publish: readonly string[]; readonly subscribe: readonly string[] };

export type SubjectRoots = {
  readonly cluster: string;
  readonly subjectPrefix: string;
  /** undefined: clients of JetStream's buckets are not served. */
  readonly jetstreamDomain?: string | undefined;
};

const inboxes = '_INBOX';

/** Operations with the key in the subject. `scan`, `count`, `find`, `watch`, `watch-at` and `txn` take only keys that begin with it. */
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

/** Inboxes share their first token, so that nodes can answer all of them. */
export const inboxPrefixOf = (user: UserName): string =>
  user.startsWith('app-') ? `${inboxes}.app.${user.slice('app-'.length)}` : `${inboxes}.${user}`;

/** Where changes of buckets are announced: heard by whom they concern, said by nodes alone. */
const announcements = (subjectPrefix: string): string => `${subjectPrefix}-changed`;

const ownInbox = (user: UserName): string => `${inboxPrefixOf(user)}.>`;

/** Of the JetStream domain, where there is one. */
const domainSubjects = ({ jetstreamDomain }: SubjectRoots, rests: readonly string[]): readonly string[] =>
  jetstreamDomain === undefined ? [] : rests.map((rest) => `$JS.${jetstreamDomain}.API.${rest}`);

export const nodePermissions = (roots: SubjectRoots): Permissions => ({
  publish: [`_kv.${roots.cluster}.>`, `${inboxes}.>`, `${announcements(roots.subjectPrefix)}.>`],
  subscribe: [
    ...[`_kv.${roots.cluster}.>`, `${roots.subjectPrefix}.>`, '$SRV.>', ownInbox('node')],
    ...domainSubjects(roots, ['>']),
  ],
});

/** What `kvctl` and the TypeScript client ask for; nothing that nodes say to each other. */
export const adminPermissions = (roots: SubjectRoots): Permissions => ({
  publish: [
    ...['map', 'manager', 'node.*', 'scan.*', 'admin.*'].map((rest) => `_kv.${roots.cluster}.${rest}`),
    `${roots.subjectPrefix}.>`,
    '$SRV.>',
    ...domainSubjects(roots, ['>']),
  ],
  subscribe: [ownInbox('admin'), `${announcements(roots.subjectPrefix)}.>`],
});

const withAllBelow = (subject: string): readonly string[] => [subject, `${subject}.>`];

/** The keys of a grant. A lock named `web.job` has its keys under `{web.job}/`, so a grant of `web.>` includes `{web.>`. */
const keyPatterns = (keyTokens: readonly string[]): readonly string[] => {
  const pattern = [...keyTokens, '>'].join('.');
  return [pattern, `{${pattern}`];
};

function grantSubjects({ bucket, keyTokens }: Grant, subjectPrefix: string): readonly string[] {
  if (keyTokens === undefined) {
    return bucketOperations.flatMap((operation) => withAllBelow(`${subjectPrefix}.${operation}.${bucket}`));
  }
  return keyPatterns(keyTokens).flatMap((keys) =>
    keyOperations.map((operation) => `${subjectPrefix}.${operation}.${bucket}.${keys}`),
  );
}

/** Behind the tokens of the domain. The stream is the bucket; a body may name its keys alone, so who is limited to keys has no such form. */
function grantInDomain({ bucket, keyTokens }: Grant): readonly string[] {
  const stream = `KV_${bucket}`;
  if (keyTokens === undefined) {
    return [
      'INFO',
      ...['INFO', 'CREATE', 'UPDATE', 'MSG.GET'].map((verb) => `STREAM.${verb}.${stream}`),
      ...withAllBelow(`DIRECT.GET.${stream}`),
      `$KV.${bucket}.>`,
      // Nodes refuse these with a message that names the alternative. A client that NATS refuses would only time out.
      ...['DELETE', 'PURGE'].map((verb) => `STREAM.${verb}.${stream}`),
      ...withAllBelow(`CONSUMER.CREATE.${stream}`),
      ...['INFO', 'DELETE'].map((verb) => `CONSUMER.${verb}.${stream}.>`),
    ];
  }
  const keys = ['$KV', bucket, ...keyTokens, '>'].join('.');
  return ['INFO', `STREAM.INFO.${stream}`, `DIRECT.GET.${stream}.${keys}`, keys];
}

function announcedTo({ bucket, keyTokens }: Grant, subjectPrefix: string): readonly string[] {
  const place = `${announcements(subjectPrefix)}.${bucket}`;
  // What has no subject of its own is announced on that of the bucket, and may be any key.
  return keyTokens === undefined ? withAllBelow(place) : keyPatterns(keyTokens).map((keys) => `${place}.${keys}`);
}

/** Discovery without STATS: the last error of an endpoint may speak of another's bucket. */
const discovery = ['PING', 'INFO'].flatMap((verb) => withAllBelow(`$SRV.${verb}`));

export const applicationPermissions = ({ name, grants }: Application, roots: SubjectRoots): Permissions => ({
  publish: [
    ...new Set(grants.flatMap((grant) => grantSubjects(grant, roots.subjectPrefix))),
    ...discovery,
    ...new Set(grants.flatMap((grant) => domainSubjects(roots, grantInDomain(grant)))),
  ],
  subscribe: [
    ownInbox(applicationUser(name)),
    ...new Set(grants.flatMap((grant) => announcedTo(grant, roots.subjectPrefix))),
  ],
});

/** The bucket of a wildcard that release 0.2 wrote for a JetStream domain, whichever domain that was. It allows writes to every bucket. */
export const bucketOfDomainWildcard = (subject: string): string | undefined =>
  /^\$JS\.[^.]+\.API\.\*\.\*\.KV_([^.]+)(?:\.>)?$/.exec(subject)?.[1];

/** Whether release 0.1 or 0.2 let the application publish to this subject, which has a wildcard in the place of a verb. */
export const isRetired = (subject: string, { grants }: Application, { subjectPrefix }: SubjectRoots): boolean =>
  grants.some(
    ({ bucket, keyTokens }) =>
      keyTokens === undefined &&
      (withAllBelow(`${subjectPrefix}.*.${bucket}`).includes(subject) || bucketOfDomainWildcard(subject) === bucket),
  );
