/**
 * The logins of a secured directory: their keys, permissions and configuration files. They are the same whether the
 * directory configures a whole nats-server, or adds users to an account of an existing one.
 *
 * Invariants:
 * 1. The file with the users has exactly those of `security.json`, each with the public key of its seed file.
 * 2. A change does not touch the seeds of users that it does not name.
 */
import { messageOf, RingraftError } from '../../base/index.js';
import type { JetStreamSubjects } from '../../protocol/config/index.js';
import type { SecureFiles } from './files.js';
import { type Application, isGranted } from './grants.js';
import type { ServerUser } from './nats-config.js';
import {
  adminPermissions,
  applicationPermissions,
  applicationUser,
  inboxPrefixOf,
  nodePermissions,
  type Permissions,
  type UserName,
} from './permissions.js';
import type { SecurityState } from './state.js';
import { newSeed, publicKeyOf } from './user-keys.js';

export const fileNames = {
  server: 'nats-server.conf',
  accountUsers: 'ringraft-users.conf',
  nodes: 'cluster.config.json',
  authority: 'ca.pem',
  authorityKey: 'ca-key.pem',
  certificate: 'server.pem',
  certificateKey: 'server-key.pem',
} as const;

/** The file with the users and their permissions. */
export const usersFileOf = ({ account }: SecurityState): string =>
  account === undefined ? fileNames.server : fileNames.accountUsers;

export const seedFileOf = (user: UserName): string => `${user}.nk`;
export const configFileOf = (user: UserName): string => (user === 'node' ? fileNames.nodes : `${user}.config.json`);

export type SecureChange = {
  /** New applications, or new grants that replace those of existing ones. */
  readonly add: readonly Application[];
  readonly remove: readonly string[];
  /** Users that get a new key. */
  readonly rotate: readonly UserName[];
  readonly renewCertificate: boolean;
  /** If set, replaces the server's host names, and renews its certificate. */
  readonly hosts: readonly string[] | undefined;
};

type SecureUser = {
  readonly name: UserName;
  readonly publicKey: string;
  readonly seedFile: string;
  readonly configFile: string;
  readonly inboxPrefix: string;
  readonly publish: readonly string[];
  readonly subscribe: readonly string[];
};

export type SecuredDirectory = {
  readonly directory: string;
  readonly state: SecurityState;
  readonly files: readonly string[];
  readonly users: readonly SecureUser[];
  /** Whether the directory knows of a leafnode port. A file that includes its configuration may open one too. */
  readonly hasLeafPort: boolean;
  /**
   * Why a running nats-server needs a restart. It cannot reload an address, and a reload checks only client and
   * WebSocket connections again (`reloadAuthorization` in its server/reload.go): leaf connections keep their login and
   * permissions, and routes their certificate.
   */
  readonly restartReason: 'address' | 'leafLogin' | 'authority' | undefined;
  /** The applications that keep a login but have lost keys. */
  readonly narrowedUsers: readonly UserName[];
};

export const usersOf = ({ applications }: SecurityState): readonly UserName[] => [
  'node',
  'admin',
  ...applications.map(({ name }) => applicationUser(name)),
];

export function removeUserFiles(files: SecureFiles, user: UserName): void {
  files.remove(seedFileOf(user));
  files.remove(configFileOf(user));
}

/** Gives a key to each user that is new or named in `rotate`. */
export function writeSeeds(
  files: SecureFiles,
  state: SecurityState,
  previousUsers: readonly UserName[] = [],
  rotate: readonly UserName[] = [],
): void {
  for (const user of usersOf(state))
    if (!previousUsers.includes(user) || rotate.includes(user)) files.writeSecret(seedFileOf(user), `${newSeed()}\n`);
}

export const narrowedUsersOf = ({ applications }: SecurityState, { add }: SecureChange): readonly UserName[] =>
  add
    .filter(({ name, grants }) =>
      applications.some((previous) => previous.name === name && previous.grants.some((old) => !isGranted(old, grants))),
    )
    .map(({ name }) => applicationUser(name));

function withLostGrants({ name, grants }: Application, { applications }: SecurityState): Application {
  const previous = applications.find((application) => application.name === name);
  const formerGrants = [...(previous?.lostGrants ?? []), ...(previous?.grants ?? [])];
  const lostGrants = formerGrants.filter((grant) => !isGranted(grant, grants));
  return { name, grants, ...(lostGrants.length > 0 && { lostGrants }) };
}

const noSuchUser = (directory: string, user: string): RingraftError =>
  new RingraftError('NOT_FOUND', `${directory} has no login ${user}`);

/** Throws NOT_FOUND if the change names an unknown user. */
export function applyChange<State extends SecurityState>(
  directory: string,
  state: State,
  { add, remove, rotate }: SecureChange,
): State {
  const unknownName = remove.find((name) => !state.applications.some((application) => application.name === name));
  if (unknownName !== undefined) throw noSuchUser(directory, applicationUser(unknownName));
  const droppedNames = new Set([...remove, ...add.map(({ name }) => name)]);
  const added = add.map((application) => withLostGrants(application, state));
  const applications = [...state.applications.filter(({ name }) => !droppedNames.has(name)), ...added];
  const changedState = { ...state, applications };
  const unknownUser = rotate.find((user) => !usersOf(changedState).includes(user));
  if (unknownUser !== undefined) throw noSuchUser(directory, unknownUser);
  return changedState;
}

export type NodeSettings = JetStreamSubjects & { readonly jetstreamLeafServers?: unknown };

type UserPermissions = { readonly name: UserName; readonly permissions: Permissions };

/** Reads the JetStream settings from the nodes' configuration, which the operator may have edited. */
export function jetStreamSubjectsIn(files: SecureFiles): JetStreamSubjects {
  if (!files.has(fileNames.nodes)) return {};
  try {
    return JSON.parse(files.read(fileNames.nodes)) ?? {};
  } catch (cause) {
    throw new RingraftError('CONFIG', `${files.pathOf(fileNames.nodes)} is not valid JSON: ${messageOf(cause)}`, {
      cause,
    });
  }
}

/** Returns the permissions that this version grants each user. It reads no file. */
export function permissionsOf(
  state: SecurityState,
  { jetstreamDomain, jetstreamDefault }: JetStreamSubjects,
): readonly UserPermissions[] {
  const roots = { ...state, jetstreamDomain, jetstreamDefault };
  return [
    { name: 'node', permissions: nodePermissions(roots) },
    { name: 'admin', permissions: adminPermissions(roots) },
    ...state.applications.map((application) => ({
      name: applicationUser(application.name),
      permissions: applicationPermissions(application, roots),
    })),
  ];
}

export const serverUsers = (
  files: SecureFiles,
  state: SecurityState,
  subjects: JetStreamSubjects,
): readonly ServerUser[] =>
  permissionsOf(state, subjects).map(({ name, permissions }) => ({
    name,
    publicKey: publicKeyOf(files.read(seedFileOf(name)), seedFileOf(name)),
    permissions,
  }));

export const summariesOf = (users: readonly ServerUser[], state: SecurityState): readonly SecureUser[] =>
  users.map(({ name, publicKey, permissions }) => ({
    name,
    publicKey,
    seedFile: seedFileOf(name),
    configFile: configFileOf(name),
    inboxPrefix: inboxPrefixOf(name, state),
    ...permissions,
  }));

/** Where the servers are, and how they are trusted. */
export type ServerAccess = { readonly servers: readonly string[]; readonly tls?: object | undefined };

/** Writes only the settings that the user needs. An application gets just those for finding the cluster. */
export function writeUserConfig(
  files: SecureFiles,
  state: SecurityState,
  clusterConfig: object,
  user: UserName,
  { servers, tls }: ServerAccess,
): void {
  const { dataDirectory, jetstreamLeafServers, ...sharedSettings } = clusterConfig as Readonly<Record<string, unknown>>;
  const { cluster, subjectPrefix, jetstreamDomain } = sharedSettings;
  const nats = { servers, nkeySeedFile: seedFileOf(user), inboxPrefix: inboxPrefixOf(user, state), tls };
  const userSettings = { node: { ...sharedSettings, dataDirectory, jetstreamLeafServers }, admin: sharedSettings }[
    user as string
  ] ?? { cluster, subjectPrefix, jetstreamDomain };
  const text = `${JSON.stringify({ ...userSettings, nats }, null, 2)}\n`;
  // The settings of other clusters may have passwords, and the file keeps its mode when it is copied to a server.
  if ('remotes' in userSettings) files.writeSecret(configFileOf(user), text);
  else files.write(configFileOf(user), text);
}
