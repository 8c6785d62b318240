/**
 * Upgrades the permissions that an earlier version wrote into `nats-server.conf` to those of this version.
 *
 * Invariants:
 * 1. Only the lists of the cluster's own users change: missing subjects are added, and the wildcards of earlier
 *    versions are removed. Subjects that the operator added are kept, as is every other character of the file.
 * 2. A bucket whose transactions the operator has denied to a user does not become writable through a subject that
 *    names several buckets.
 * 3. The file is replaced atomically, and keeps its mode and owner.
 */
import { append, assert, messageOf, RingraftError } from '../../base/index.js';
import { parseScope } from '../../protocol/wire/index.js';
import { isCovered, isOverlapping } from './covering.js';
import { fileNames, jetStreamSubjectsIn, permissionsOf, seedFileOf } from './directory.js';
import { SecureFiles } from './files.js';
import {
  applicationUser,
  bucketOfDomainWildcard,
  inboxPrefixOf,
  isRetired,
  isScopeSubject,
  type Permissions,
  type UserName,
} from './permissions.js';
import { type ConfigMap, type ConfigValue, entryOf, mapsIn, readServerConfig } from './server-config-reader.js';
import { readSecurityState, type SecurityState } from './state.js';
import { publicKeyOf } from './user-keys.js';

export type RefreshedUser = {
  readonly name: UserName;
  readonly added: Permissions;
  readonly removed: Permissions;
  /** Why the user may still lack a permission. Undefined if it has all that this version grants. */
  readonly problem: string | undefined;
};

export type Refreshed = {
  readonly directory: string;
  readonly state: SecurityState;
  /** The files that were written: none, or nats-server.conf. */
  readonly files: readonly string[];
  readonly users: readonly RefreshedUser[];
  /** Wildcards that allow writes to every bucket and are still in the file: in a variable, or where the operator put them. */
  readonly unsafeSubjects: readonly string[];
};

/** `text` replaces the characters from `at` to before `to`; without `to` it is inserted. */
type Edit = { readonly at: number; readonly to?: number; readonly text: string };
type Direction = keyof Permissions;

/** The aliases that nats-server accepts for these fields (see its server/opts.go). */
const names = {
  permissions: ['permissions', 'permission', 'authorization'],
  publish: ['publish', 'pub', 'import'],
  subscribe: ['subscribe', 'sub', 'export'],
} as const;

const quoted = (subject: string): string => JSON.stringify(subject);

/** Returns a user's allow list for one direction, or undefined if it has none and is unrestricted. */
function allowedTo(user: ConfigMap, direction: Direction): ConfigValue | undefined {
  const permissions = entryOf(user, ...names.permissions);
  if (permissions?.type !== 'map') return permissions;
  const given = entryOf(permissions, ...names[direction]);
  return given?.type === 'map' ? entryOf(given, 'allow') : given;
}

const textsIn = (value: ConfigValue | undefined): readonly string[] => {
  if (value === undefined || value.type === 'map') return [];
  if (value.type === 'list') return value.items.flatMap(textsIn);
  return value.isVariable ? [] : [value.text];
};

/**
 * Finds a user's entry by its public key. If the seed file was handed out and removed, finds the only user that may
 * subscribe to that user's inbox.
 */
function userIn(config: ConfigMap, name: UserName, files: SecureFiles): ConfigMap | undefined {
  const maps = mapsIn(config);
  if (files.has(seedFileOf(name))) {
    const publicKey = publicKeyOf(files.read(seedFileOf(name)), files.pathOf(seedFileOf(name)));
    return maps.find((map) => textsIn(entryOf(map, 'nkey')).includes(publicKey));
  }
  const inbox = `${inboxPrefixOf(name)}.>`;
  const listeners = maps.filter((map) => textsIn(allowedTo(map, 'subscribe')).includes(inbox));
  return listeners.length === 1 ? listeners[0] : undefined;
}

/** Appends subjects in the style of the list: one per line if its closing bracket is on a line of its own. */
function insertionInto(source: string, list: ConfigValue, subjects: readonly string[]): readonly Edit[] {
  if (list.type === 'text') {
    const more = subjects.map((subject) => `, ${quoted(subject)}`).join('');
    return [
      { at: list.from, text: '[' },
      { at: list.to, text: `${more}]` },
    ];
  }
  const end = list.to - 1;
  const lineStart = source.lastIndexOf('\n', end - 1) + 1;
  const before = source.slice(lineStart, end);
  if (lineStart > list.from && before.trim() === '') {
    const indent = `${before}  `;
    return [{ at: lineStart, text: subjects.map((subject) => `${indent}${quoted(subject)}\n`).join('') }];
  }
  const isFollowing = !/[[,]\s*$/.test(before);
  return [{ at: end, text: `${isFollowing ? ', ' : ''}${subjects.map(quoted).join(', ')}` }];
}

/** Removes an item of a list with its separator, or its whole line if nothing else is on it. */
function removalOf(source: string, { from, to }: ConfigValue): Edit {
  const lineStart = source.lastIndexOf('\n', from) + 1;
  const [after = '', lineEnd] = /^[ \t]*,?[ \t]*(\r?\n)?/.exec(source.slice(to)) ?? [];
  const isAlone = lineEnd !== undefined && source.slice(lineStart, from).trim() === '';
  if (isAlone) return { at: lineStart, to: to + after.length, text: '' };
  return { at: from, to: to + after.length, text: lineEnd ?? '' };
}

function edited(source: string, edits: readonly Edit[]): string {
  let text = source;
  for (const { at, to = at, text: replacement } of edits.toSorted((a, b) => b.at - a.at)) {
    text = text.slice(0, at) + replacement + text.slice(to);
  }
  return text;
}

type Retirement = { readonly name: UserName; readonly subjects: readonly string[]; readonly edits: readonly Edit[] };

function retirementsIn(source: string, state: SecurityState, files: SecureFiles): readonly Retirement[] {
  const config = readServerConfig(source, files.pathOf(fileNames.server));
  return state.applications.flatMap((application) => {
    const name = applicationUser(application.name);
    const user = userIn(config, name, files);
    const list = user === undefined ? undefined : allowedTo(user, 'publish');
    if (list === undefined) return [];
    const items = list.type === 'list' ? list.items : [list];
    const retired = items.filter((item) => textsIn(item).some((subject) => isRetired(subject, application, state)));
    const edits = retired.map((item) =>
      item === list ? { at: item.from, to: item.to, text: '[]' } : removalOf(source, item),
    );
    return [{ name, subjects: retired.flatMap(textsIn), edits }];
  });
}

/** Finds the unsafe wildcards anywhere in the file, except in deny lists. */
function unsafeSubjectsIn(config: ConfigMap): readonly string[] {
  const entries = mapsIn(config).flatMap((map) => map.entries);
  const subjects = entries.flatMap(([name, value]) => (name.toLowerCase() === 'deny' ? [] : textsIn(value)));
  return [...new Set(subjects.filter((subject) => bucketOfDomainWildcard(subject) !== undefined))];
}

const missingIn = (list: ConfigValue, wanted: readonly string[]): readonly string[] => {
  const there = textsIn(list);
  const exact = new Set(there);
  return wanted.filter((subject) => !exact.has(subject) && !there.some((pattern) => isCovered(subject, pattern)));
};

const hasVariable = (value: ConfigValue): boolean =>
  value.type === 'list' ? value.items.some(hasVariable) : value.type === 'map' || value.isVariable;

/** The subjects of transactions over several buckets with which the user could get around its deny list. */
function evasiveSubjects(user: ConfigMap | undefined, subjects: readonly string[], prefix: string): readonly string[] {
  const permissions = user && entryOf(user, ...names.permissions);
  const publish = permissions?.type === 'map' ? entryOf(permissions, ...names.publish) : undefined;
  const deny = publish?.type === 'map' ? entryOf(publish, 'deny') : undefined;
  if (deny === undefined) return [];
  const root = `${prefix}.txn.`;
  const denied = textsIn(deny);
  const isDenied = (bucket: string): boolean =>
    hasVariable(deny) ||
    denied.some((one) => isOverlapping(one, root + bucket) || isOverlapping(one, `${root}${bucket}.>`));
  return subjects.filter(
    (subject) =>
      isScopeSubject(subject, prefix) && parseScope(subject.slice(root.length)).some(({ bucket }) => isDenied(bucket)),
  );
}

type Found = { readonly user: Omit<RefreshedUser, 'removed'>; readonly insertions: readonly Edit[] };

function refreshUser(
  source: string,
  entry: ConfigMap | undefined,
  name: UserName,
  granted: Permissions,
  prefix: string,
): Found {
  const evasive = new Set(evasiveSubjects(entry, granted.publish, prefix));
  const wanted = { ...granted, publish: granted.publish.filter((subject) => !evasive.has(subject)) };
  const added: Record<Direction, readonly string[]> = { publish: [], subscribe: [] };
  const insertions: Edit[] = [];
  let problem = entry === undefined ? `${fileNames.server} has no user with the key of ${seedFileOf(name)}` : undefined;
  for (const direction of ['publish', 'subscribe'] as const) {
    const list = entry === undefined ? undefined : allowedTo(entry, direction);
    if (list === undefined) continue;
    const missing = missingIn(list, wanted[direction]);
    if (missing.length === 0) continue;
    if (list.type === 'map' || (list.type === 'text' && list.isVariable)) {
      problem = `its ${direction} permissions in ${fileNames.server} are not a plain list. Add these subjects yourself: ${missing.join(' ')}`;
      continue;
    }
    added[direction] = missing;
    append(insertions, insertionInto(source, list, missing));
  }
  if (evasive.size > 0)
    problem ??= 'some transactions over several buckets were not granted, because they could bypass its deny list';
  return { user: { name, added, problem }, insertions };
}

const hasChanged = ({ added, removed }: RefreshedUser): boolean =>
  added.publish.length + added.subscribe.length + removed.publish.length > 0;

/** Throws CONFIG, and changes nothing, if the directory is not a secured one or its files cannot be read or written. */
export function refreshSecureDirectory(directory: string): Refreshed {
  const files = new SecureFiles(directory);
  const state = readSecurityState(directory);
  const subjects = jetStreamSubjectsIn(files);
  const path = files.pathOf(fileNames.server);
  const source = files.read(fileNames.server);
  const refresh = (text: string): readonly Found[] => {
    const config = readServerConfig(text, path);
    return permissionsOf(state, subjects).map(({ name, permissions }) =>
      refreshUser(text, userIn(config, name, files), name, permissions, state.subjectPrefix),
    );
  };
  // The wildcards are removed first. Otherwise they would cover their replacements, which would then not be added.
  const retirements = retirementsIn(source, state, files);
  const narrowed = edited(
    source,
    retirements.flatMap(({ edits }) => edits),
  );
  const found = refresh(narrowed);
  const text = edited(
    narrowed,
    found.flatMap(({ insertions }) => insertions),
  );
  const users = found.map(({ user }) => {
    const publish = retirements.find(({ name }) => name === user.name)?.subjects ?? [];
    return { ...user, removed: { publish, subscribe: [] } };
  });
  if (text !== source) {
    assert(
      refresh(text).every((each) => each.insertions.length === 0),
      'a second refresh finds no missing permissions',
    );
    try {
      files.rewrite(fileNames.server, text);
    } catch (cause) {
      const outdated = users.filter(hasChanged).map(({ name }) => name);
      const what = `cannot write ${path}, nothing was changed, and permissions are outdated or missing for ${outdated.join(', ')}`;
      throw new RingraftError('CONFIG', `${what}: ${messageOf(cause)}`, { cause });
    }
  }
  const unsafeSubjects = unsafeSubjectsIn(readServerConfig(text, path));
  return { directory, state, files: files.written, users, unsafeSubjects };
}
