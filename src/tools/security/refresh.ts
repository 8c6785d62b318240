/**
 * Brings the permissions in a secured directory up to date.
 *
 * Invariants:
 * 1. Only the lists of the cluster's own users change: missing subjects are added, and obsolete
 *    wildcards are removed. Subjects that the operator added are kept, as is every other character of the file.
 * 2. A bucket whose transactions the operator has denied to a user does not become writable through a subject that
 *    names several buckets.
 * 3. The file is replaced atomically, and keeps its mode and owner.
 */
import { append, assert, messageOf, RingraftError } from '../../base/index.js';
import { parseScope } from '../../protocol/wire/index.js';
import { SecureFiles } from './files.js';
import { jetStreamSubjectsIn, permissionsOf, seedFileOf, usersFileOf } from './logins.js';
import { bucketOfDomainWildcard, isObsoletePermission } from './obsolete-wildcards.js';
import {
  applicationUser,
  inboxPrefixOf,
  isMultiBucketTxnSubject,
  type Permissions,
  type UserName,
} from './permissions.js';
import { type ConfigMap, type ConfigValue, entryOf, mapsIn, parseServerConfig } from './server-config-reader.js';
import { readSecurityState, type SecurityState } from './state.js';
import { isCovered, isOverlapping } from './subject-matching.js';
import { publicKeyOf } from './user-keys.js';

export type RefreshedUser = {
  readonly name: UserName;
  readonly added: Permissions;
  readonly removed: Permissions;
  /** Why the user may still lack a permission. Undefined if it has all that this version grants. */
  readonly problem: string | undefined;
};

export type RefreshResult = {
  readonly directory: string;
  readonly state: SecurityState;
  /** The files that were written: none, or the one with the users. */
  readonly files: readonly string[];
  readonly users: readonly RefreshedUser[];
  /** Wildcards that allow writes to every bucket and are still in the file: in a variable, or where the operator put them. */
  readonly unsafeSubjects: readonly string[];
};

/** `text` replaces the characters from `offset` to before `to`; without `to` it is inserted. */
type Edit = { readonly offset: number; readonly to?: number; readonly text: string };
type Direction = keyof Permissions;

/** The aliases that nats-server accepts for these fields (see its server/opts.go). */
const fieldAliases = {
  permissions: ['permissions', 'permission', 'authorization'],
  publish: ['publish', 'pub', 'import'],
  subscribe: ['subscribe', 'sub', 'export'],
} as const;

const quoted = (subject: string): string => JSON.stringify(subject);

/** Returns a user's allow list for one direction, or undefined if it has none and is unrestricted. */
function allowListOf(user: ConfigMap, direction: Direction): ConfigValue | undefined {
  const permissions = entryOf(user, ...fieldAliases.permissions);
  if (permissions?.type !== 'map') return permissions;
  const rule = entryOf(permissions, ...fieldAliases[direction]);
  return rule?.type === 'map' ? entryOf(rule, 'allow') : rule;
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
function findUserEntry(
  config: ConfigMap,
  name: UserName,
  files: SecureFiles,
  state: SecurityState,
): ConfigMap | undefined {
  const maps = mapsIn(config);
  if (files.has(seedFileOf(name))) {
    const publicKey = publicKeyOf(files.read(seedFileOf(name)), files.pathOf(seedFileOf(name)));
    return maps.find((map) => textsIn(entryOf(map, 'nkey')).includes(publicKey));
  }
  const inbox = `${inboxPrefixOf(name, state)}.>`;
  const inboxSubscribers = maps.filter((map) => textsIn(allowListOf(map, 'subscribe')).includes(inbox));
  return inboxSubscribers.length === 1 ? inboxSubscribers[0] : undefined;
}

/** Appends subjects in the style of the list: one per line if its closing bracket is on a line of its own. */
function editsToAppendSubjects(configText: string, list: ConfigValue, subjects: readonly string[]): readonly Edit[] {
  if (list.type === 'text') {
    const appendedText = subjects.map((subject) => `, ${quoted(subject)}`).join('');
    return [
      { offset: list.from, text: '[' },
      { offset: list.to, text: `${appendedText}]` },
    ];
  }
  const end = list.to - 1;
  const lineStart = configText.lastIndexOf('\n', end - 1) + 1;
  const linePrefix = configText.slice(lineStart, end);
  if (lineStart > list.from && linePrefix.trim() === '') {
    const indent = `${linePrefix}  `;
    return [{ offset: lineStart, text: subjects.map((subject) => `${indent}${quoted(subject)}\n`).join('') }];
  }
  const needsSeparator = !/[[,]\s*$/.test(linePrefix);
  return [{ offset: end, text: `${needsSeparator ? ', ' : ''}${subjects.map(quoted).join(', ')}` }];
}

/** Removes an item of a list with its separator, or its whole line if nothing else is on it. */
function editToRemoveItem(configText: string, { from, to }: ConfigValue): Edit {
  const lineStart = configText.lastIndexOf('\n', from) + 1;
  const [trailingText = '', lineEnd] = /^[ \t]*,?[ \t]*(\r?\n)?/.exec(configText.slice(to)) ?? [];
  const isAloneOnLine = lineEnd !== undefined && configText.slice(lineStart, from).trim() === '';
  if (isAloneOnLine) return { offset: lineStart, to: to + trailingText.length, text: '' };
  return { offset: from, to: to + trailingText.length, text: lineEnd ?? '' };
}

function applyEdits(configText: string, edits: readonly Edit[]): string {
  let text = configText;
  for (const { offset, to = offset, text: replacement } of edits.toSorted((a, b) => b.offset - a.offset)) {
    text = text.slice(0, offset) + replacement + text.slice(to);
  }
  return text;
}

type ObsoletePermissions = {
  readonly name: UserName;
  readonly subjects: readonly string[];
  readonly edits: readonly Edit[];
};

function obsoletePermissionsIn(
  configText: string,
  state: SecurityState,
  files: SecureFiles,
): readonly ObsoletePermissions[] {
  const config = parseServerConfig(configText, files.pathOf(usersFileOf(state)));
  return state.applications.flatMap((application) => {
    const name = applicationUser(application.name);
    const user = findUserEntry(config, name, files, state);
    const list = user === undefined ? undefined : allowListOf(user, 'publish');
    if (list === undefined) return [];
    const items = list.type === 'list' ? list.items : [list];
    const obsoleteItems = items.filter((item) =>
      textsIn(item).some((subject) => isObsoletePermission(subject, application, state)),
    );
    const edits = obsoleteItems.map((item) =>
      item === list ? { offset: item.from, to: item.to, text: '[]' } : editToRemoveItem(configText, item),
    );
    return [{ name, subjects: obsoleteItems.flatMap(textsIn), edits }];
  });
}

/** Finds the unsafe wildcards anywhere in the file, except in deny lists. */
function unsafeSubjectsIn(config: ConfigMap): readonly string[] {
  const entries = mapsIn(config).flatMap((map) => map.entries);
  const subjects = entries.flatMap(([name, value]) => (name.toLowerCase() === 'deny' ? [] : textsIn(value)));
  return [...new Set(subjects.filter((subject) => bucketOfDomainWildcard(subject) !== undefined))];
}

const missingSubjectsIn = (list: ConfigValue, required: readonly string[]): readonly string[] => {
  const existingSubjects = textsIn(list);
  const existingSet = new Set(existingSubjects);
  return required.filter(
    (subject) => !existingSet.has(subject) && !existingSubjects.some((pattern) => isCovered(subject, pattern)),
  );
};

const hasVariable = (value: ConfigValue): boolean =>
  value.type === 'list' ? value.items.some(hasVariable) : value.type === 'map' || value.isVariable;

/** The subjects of transactions over several buckets with which the user could get around its deny list. */
function subjectsBypassingDenyList(
  user: ConfigMap | undefined,
  subjects: readonly string[],
  prefix: string,
): readonly string[] {
  const permissions = user && entryOf(user, ...fieldAliases.permissions);
  const publish = permissions?.type === 'map' ? entryOf(permissions, ...fieldAliases.publish) : undefined;
  const deny = publish?.type === 'map' ? entryOf(publish, 'deny') : undefined;
  if (deny === undefined) return [];
  const root = `${prefix}.txn.`;
  const deniedSubjects = textsIn(deny);
  const isDenied = (bucket: string): boolean =>
    hasVariable(deny) ||
    deniedSubjects.some(
      (deniedSubject) =>
        isOverlapping(deniedSubject, root + bucket) || isOverlapping(deniedSubject, `${root}${bucket}.>`),
    );
  return subjects.filter(
    (subject) =>
      isMultiBucketTxnSubject(subject, prefix) &&
      parseScope(subject.slice(root.length)).some(({ bucket }) => isDenied(bucket)),
  );
}

type UserRefresh = { readonly user: Omit<RefreshedUser, 'removed'>; readonly insertions: readonly Edit[] };

function refreshUser(
  configText: string,
  entry: ConfigMap | undefined,
  name: UserName,
  granted: Permissions,
  state: SecurityState,
): UserRefresh {
  const usersFile = usersFileOf(state);
  const bypassingSubjects = new Set(subjectsBypassingDenyList(entry, granted.publish, state.subjectPrefix));
  const required = { ...granted, publish: granted.publish.filter((subject) => !bypassingSubjects.has(subject)) };
  const added: Record<Direction, readonly string[]> = { publish: [], subscribe: [] };
  const insertions: Edit[] = [];
  let problem = entry === undefined ? `${usersFile} has no user with the key of ${seedFileOf(name)}` : undefined;
  for (const direction of ['publish', 'subscribe'] as const) {
    const list = entry === undefined ? undefined : allowListOf(entry, direction);
    if (list === undefined) continue;
    const missingSubjects = missingSubjectsIn(list, required[direction]);
    if (missingSubjects.length === 0) continue;
    if (list.type === 'map' || (list.type === 'text' && list.isVariable)) {
      problem = `its ${direction} permissions in ${usersFile} are not a plain list. Add these subjects yourself: ${missingSubjects.join(' ')}`;
      continue;
    }
    added[direction] = missingSubjects;
    append(insertions, editsToAppendSubjects(configText, list, missingSubjects));
  }
  if (bypassingSubjects.size > 0)
    problem ??= 'some transactions over several buckets were not granted, because they could bypass its deny list';
  return { user: { name, added, problem }, insertions };
}

const hasChanged = ({ added, removed }: RefreshedUser): boolean =>
  added.publish.length + added.subscribe.length + removed.publish.length > 0;

/** Throws CONFIG, and changes nothing, if the directory is not a secured one or its files cannot be read or written. */
export function refreshSecureDirectory(directory: string): RefreshResult {
  const files = new SecureFiles(directory);
  const state = readSecurityState(directory);
  const subjects = jetStreamSubjectsIn(files);
  const path = files.pathOf(usersFileOf(state));
  const configText = files.read(usersFileOf(state));
  const refresh = (text: string): readonly UserRefresh[] => {
    const config = parseServerConfig(text, path);
    return permissionsOf(state, subjects).map(({ name, permissions }) =>
      refreshUser(text, findUserEntry(config, name, files, state), name, permissions, state),
    );
  };
  // The wildcards are removed first. Otherwise they would cover their replacements, which would then not be added.
  const obsoletePermissions = obsoletePermissionsIn(configText, state, files);
  const narrowedText = applyEdits(
    configText,
    obsoletePermissions.flatMap(({ edits }) => edits),
  );
  const userRefreshes = refresh(narrowedText);
  const text = applyEdits(
    narrowedText,
    userRefreshes.flatMap(({ insertions }) => insertions),
  );
  const users = userRefreshes.map(({ user }) => {
    const publish = obsoletePermissions.find(({ name }) => name === user.name)?.subjects ?? [];
    return { ...user, removed: { publish, subscribe: [] } };
  });
  if (text !== configText) {
    assert(
      refresh(text).every((userRefresh) => userRefresh.insertions.length === 0),
      'a second refresh finds no missing permissions',
    );
    try {
      files.rewriteKeepingOwner(usersFileOf(state), text);
    } catch (cause) {
      const outdatedUsers = users.filter(hasChanged).map(({ name }) => name);
      const message = `cannot write ${path}, nothing was changed, and permissions are outdated or missing for ${outdatedUsers.join(', ')}`;
      throw new RingraftError('CONFIG', `${message}: ${messageOf(cause)}`, { cause });
    }
  }
  const unsafeSubjects = unsafeSubjectsIn(parseServerConfig(text, path));
  return { directory, state, files: files.writtenFiles, users, unsafeSubjects };
}
