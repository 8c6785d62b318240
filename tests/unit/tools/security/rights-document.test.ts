/** Goal: docs/internals/resources.md says exactly what each user may publish and subscribe to. */
import { readFileSync } from 'node:fs';
import test from '#ava';
import {
  adminPermissions,
  applicationPermissions,
  bucketOperations,
  keyOperations,
  nodePermissions,
  type Permissions,
  type SubjectRoots,
} from '../../../../src/tools/security/permissions.js';

const [, section = ''] = readFileSync('docs/internals/resources.md', 'utf8').split('### The subjects of each login');

const roots = { cluster: '<cluster>', subjectPrefix: '<prefix>' };
const ofApplication = (keyTokens: readonly string[] | undefined): Permissions =>
  applicationPermissions({ name: 'NAME', grants: [{ bucket: '<bucket>', keyTokens }] }, roots);

const real: Readonly<Record<string, Permissions>> = {
  '`node`, all nodes': nodePermissions(roots),
  '`admin`': adminPermissions(roots),
  '`app-NAME` with `bucket`': ofApplication(undefined),
  '`app-NAME` with `bucket.tokens.>`': ofApplication(['<tokens>']),
};

/** The additional permissions when there is a JetStream domain. */
const inDomain = (permissions: (roots: SubjectRoots) => Permissions): readonly string[] => {
  const { publish, subscribe } = permissions({ ...roots, jetstreamDomain: '<domain>' });
  return [...publish, ...subscribe].filter((subject) => subject.startsWith('$JS.')).sort();
};
const grantedInDomain = (keyTokens: readonly string[] | undefined): readonly string[] =>
  inDomain((all) => applicationPermissions({ name: 'NAME', grants: [{ bucket: '<bucket>', keyTokens }] }, all));

/** One subject of the page stands for all operations, or for the verbs in its braces. */
function expanded(subject: string): readonly string[] {
  const [placeholder, verbs] = /<operation>|\{(.+)\}/.exec(subject) ?? [];
  if (placeholder === undefined) return [subject];
  const names = verbs?.split(',') ?? (subject.includes('<tokens>') ? keyOperations : bucketOperations);
  return names.map((name) => subject.replace(placeholder, name));
}

const subjectsIn = (cell: string): string[] =>
  [...cell.matchAll(/`([^`]+)`/g)].flatMap(([, subject = '']) => expanded(subject)).sort();

const sorted = ({ publish, subscribe }: Permissions): Permissions => ({
  publish: publish.toSorted(),
  subscribe: subscribe.toSorted(),
});

test('the table of permissions in docs/internals/resources.md matches the server configuration', (t) => {
  const rows = [...section.matchAll(/^\| (.+?) \| (`.+`) \| (`.+`) \|$/gm)];
  const told = Object.fromEntries(
    rows.map(([, user = '', publish = '', subscribe = '']) => [
      user,
      { publish: subjectsIn(publish), subscribe: subjectsIn(subscribe) },
    ]),
  );
  t.deepEqual(told, Object.fromEntries(Object.entries(real).map(([user, permissions]) => [user, sorted(permissions)])));
});

test('the table of what a JetStream domain adds matches the server configuration', (t) => {
  const rows = [...section.matchAll(/^\| (.+?) \| (?:publishes|subscribes to) (`.+`) \|$/gm)];
  t.deepEqual(Object.fromEntries(rows.map(([, user = '', cell = '']) => [user, subjectsIn(cell)])), {
    '`node`': inDomain(nodePermissions),
    '`admin`': inDomain(adminPermissions),
    'an application with `bucket`': grantedInDomain(undefined),
    'an application with `bucket.tokens.>`': grantedInDomain(['<tokens>']),
  });
});
