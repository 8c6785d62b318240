/**
 * Creates and changes a secured directory: the certificates, keys and configuration that nats-server, the nodes,
 * administrators and applications need to authenticate each other.
 *
 * Invariants:
 * 1. `nats-server.conf` has exactly the users of `security.json`, each with the public key of its seed file.
 * 2. A change does not touch the seeds of users that it does not name.
 */

import { isIP } from 'node:net';
import { messageOf, RingraftError } from '../../base/index.js';
import { type JetStreamSubjects, servesJetStream } from '../../protocol/config/index.js';
import { SecureFiles } from './files.js';
import { type Application, isGranted } from './grants.js';
import { leafSettingsIn, restrictsLeafLogins, type ServerUser, serverConfigText } from './nats-config.js';
import {
  adminPermissions,
  applicationPermissions,
  applicationUser,
  inboxPrefixOf,
  nodePermissions,
  type Permissions,
  type UserName,
} from './permissions.js';
import { readSecurityState, type SecurityState, serializeSecurityState, stateFile } from './state.js';
import { newSeed, publicKeyOf } from './user-keys.js';

export const fileNames = {
  server: 'nats-server.conf',
  nodes: 'cluster.config.json',
  authority: 'ca.pem',
  authorityKey: 'ca-key.pem',
  certificate: 'server.pem',
  certificateKey: 'server-key.pem',
} as const;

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
  /** The applications that keep a login but have lost keys. Their open watches last until the nodes restart. */
  readonly narrowedUsers: readonly UserName[];
};

/** Every certificate includes these hosts, so that clients on the server's machine can connect. */
const loopbackHosts = ['127.0.0.1', 'localhost'];

const isLoopbackHost = (host: string): boolean => host === 'localhost' || host === '::1' || /^127\./.test(host);

const listenAddressOf = ({ hosts, port }: SecurityState): string =>
  `${hosts.every(isLoopbackHost) ? '127.0.0.1' : '0.0.0.0'}:${port}`;

const serverUrls = ({ hosts, port }: SecurityState): readonly string[] =>
  (hosts.length === 0 ? loopbackHosts.slice(0, 1) : hosts).map(
    (host) => `tls://${isIP(host) === 6 ? `[${host}]` : host}:${port}`,
  );

const usersOf = ({ applications }: SecurityState): readonly UserName[] => [
  'node',
  'admin',
  ...applications.map(({ name }) => applicationUser(name)),
];

/** Creates a secured directory. With `force` it overwrites an existing one, and replaces every key and certificate. */
export async function createSecureDirectory(
  directory: string,
  state: SecurityState,
  clusterConfig: object,
  { nowMs, force }: { readonly nowMs: number; readonly force: boolean },
): Promise<SecuredDirectory> {
  const files = new SecureFiles(directory);
  const isSecured = files.has(stateFile);
  if (!force && !files.isEmpty()) {
    const changeAdvice = 'Change it with --add-app, --remove-app, --rotate-key or --renew-certificate';
    const hint = isSecured
      ? `${changeAdvice}, or replace all keys with --force`
      : 'Choose another directory, or use --force to write into it';
    throw new RingraftError('CONFLICT', `${directory} ${isSecured ? 'is already secured' : 'is not empty'}. ${hint}`);
  }
  files.makeDirectory();
  if (force) removeApplicationFiles(files);
  const { createAuthority } = await import('./certificates.js');
  const authority = await createAuthority(`Ringraft ${state.cluster}`, nowMs);
  files.write(fileNames.authority, authority.certificatePem);
  files.writeSecret(fileNames.authorityKey, authority.keyPem);
  await issueAndWriteCertificate(files, state, nowMs);
  for (const user of usersOf(state)) writeNewSeed(files, user);
  const restartReason = isSecured ? 'authority' : undefined;
  return { ...writeConfigFiles(files, state, clusterConfig, ''), restartReason, narrowedUsers: [] };
}

/** Removes the application files of a directory that is being replaced, since their keys will no longer work. */
function removeApplicationFiles(files: SecureFiles): void {
  let previousState: SecurityState;
  try {
    previousState = readSecurityState(files.directory);
  } catch {
    return;
  }
  for (const { name } of previousState.applications) removeUserFiles(files, applicationUser(name));
}

function removeUserFiles(files: SecureFiles, user: UserName): void {
  files.remove(seedFileOf(user));
  files.remove(configFileOf(user));
}

async function issueAndWriteCertificate(files: SecureFiles, { hosts }: SecurityState, nowMs: number): Promise<void> {
  const authority = { certificatePem: files.read(fileNames.authority), keyPem: files.read(fileNames.authorityKey) };
  const { issueServerCertificate } = await import('./certificates.js');
  const certificate = await issueServerCertificate(authority, [...new Set([...hosts, ...loopbackHosts])], nowMs);
  files.write(fileNames.certificate, certificate.certificatePem);
  files.writeSecret(fileNames.certificateKey, certificate.keyPem);
}

const writeNewSeed = (files: SecureFiles, user: UserName): void =>
  files.writeSecret(seedFileOf(user), `${newSeed()}\n`);

/** Throws CONFIG if the directory is not a secured one, and NOT_FOUND for an unknown user. */
export async function changeSecureDirectory(
  directory: string,
  change: SecureChange,
  nowMs: number,
): Promise<SecuredDirectory> {
  const files = new SecureFiles(directory);
  const previousState = readSecurityState(directory);
  const desiredState = { ...applyChange(previousState, change), hosts: change.hosts ?? previousState.hosts };
  const serverConfigContent = files.has(fileNames.server) ? files.read(fileNames.server) : '';
  const opensLeafPort = previousState.leafPort !== undefined && leafSettingsIn(serverConfigContent) === undefined;
  const hasAddressChanged = listenAddressOf(previousState) !== listenAddressOf(desiredState) || opensLeafPort;
  const clusterConfig = JSON.parse(files.read(fileNames.nodes)) as NodeSettings;
  const narrowedUsers = narrowedUsersOf(previousState, change);
  const hadLeafPort =
    leafSettingsIn(serverConfigContent) !== undefined || clusterConfig.jetstreamLeafServers !== undefined;
  const changesLeafLogin =
    hadLeafPort &&
    [...change.rotate, ...change.remove.map(applicationUser), ...narrowedUsers].some(
      (user) => user === 'node' || !restrictsLeafLogins(serverConfigContent),
    );
  const state = {
    ...desiredState,
    ...(hasAddressChanged && { addressChangedMs: nowMs }),
    ...(changesLeafLogin && { leafLoginChangedMs: nowMs }),
  };
  const previousUsers = usersOf(previousState);
  const unknownName = change.rotate.find((user) => !usersOf(state).includes(user));
  if (unknownName !== undefined) throw noSuchUser(directory, unknownName);
  files.makeDirectory();
  if (change.renewCertificate || change.hosts !== undefined) await issueAndWriteCertificate(files, state, nowMs);
  for (const user of usersOf(state))
    if (!previousUsers.includes(user) || change.rotate.includes(user)) writeNewSeed(files, user);
  const result = writeConfigFiles(files, state, clusterConfig, serverConfigContent);
  for (const user of previousUsers) if (!usersOf(state).includes(user)) removeUserFiles(files, user);
  if (changesLeafLogin) return { ...result, narrowedUsers, restartReason: 'leafLogin' };
  return { ...result, narrowedUsers, restartReason: hasAddressChanged ? 'address' : undefined };
}

const narrowedUsersOf = ({ applications }: SecurityState, { add }: SecureChange): readonly UserName[] =>
  add
    .filter(({ name, grants }) =>
      applications.some((previous) => previous.name === name && previous.grants.some((old) => !isGranted(old, grants))),
    )
    .map(({ name }) => applicationUser(name));

const noSuchUser = (directory: string, user: string): RingraftError =>
  new RingraftError('NOT_FOUND', `${directory} has no login ${user}`);

function applyChange(state: SecurityState, { add, remove }: SecureChange): SecurityState {
  const unknownName = remove.find((name) => !state.applications.some((application) => application.name === name));
  if (unknownName !== undefined) throw noSuchUser('the directory', applicationUser(unknownName));
  const droppedNames = new Set([...remove, ...add.map(({ name }) => name)]);
  return { ...state, applications: [...state.applications.filter(({ name }) => !droppedNames.has(name)), ...add] };
}

type NodeSettings = JetStreamSubjects & { readonly jetstreamLeafServers?: unknown };

/**
 * Rewrites all configuration files. They contain absolute paths, and the directory may have been moved. `serverConfigContent` is
 * the server's configuration so far.
 */
function writeConfigFiles(
  files: SecureFiles,
  state: SecurityState,
  nodeSettings: NodeSettings,
  serverConfigContent: string,
): Omit<SecuredDirectory, 'restartReason' | 'narrowedUsers'> {
  const { leafPort } = state;
  const existingLeafSettings = leafSettingsIn(serverConfigContent);
  // An existing port keeps its settings, because nats-server refuses a reload that changes them.
  const leafSettings = existingLeafSettings ?? {
    refusesAnonymous: true,
    hasDefaultDomain: nodeSettings.jetstreamDefault === true,
  };
  // A setting that the operator has removed stays out, because release 0.3 refuses it without JetStream.
  const needsLeafServersSetting =
    existingLeafSettings === undefined ||
    nodeSettings.jetstreamLeafServers !== undefined ||
    servesJetStream(nodeSettings);
  const jetstreamLeafServers =
    leafPort !== undefined && needsLeafServersSetting
      ? serverUrls({ ...state, port: leafPort })
      : nodeSettings.jetstreamLeafServers;
  const clusterConfig = { ...nodeSettings, jetstreamLeafServers };
  const users = serverUsers(files, state, clusterConfig);
  const hasLeafPort = leafPort !== undefined || jetstreamLeafServers !== undefined;
  files.write(
    fileNames.server,
    serverConfigText({
      listen: listenAddressOf(state),
      leaf:
        leafPort === undefined ? undefined : { ...leafSettings, listen: listenAddressOf({ ...state, port: leafPort }) },
      hasLeafPort,
      certFile: files.pathOf(fileNames.certificate),
      keyFile: files.pathOf(fileNames.certificateKey),
      caFile: files.pathOf(fileNames.authority),
      users,
    }),
  );
  for (const { name } of users) writeClientConfig(files, state, clusterConfig, name);
  files.write(stateFile, serializeSecurityState(state));
  const userSummaries = users.map(({ name, publicKey, permissions }) => ({
    name,
    publicKey,
    seedFile: seedFileOf(name),
    configFile: configFileOf(name),
    inboxPrefix: inboxPrefixOf(name),
    ...permissions,
  }));
  return { directory: files.directory, state, files: files.writtenFiles, users: userSummaries, hasLeafPort };
}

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

const serverUsers = (files: SecureFiles, state: SecurityState, subjects: JetStreamSubjects): readonly ServerUser[] =>
  permissionsOf(state, subjects).map(({ name, permissions }) => ({
    name,
    publicKey: publicKeyOf(files.read(seedFileOf(name)), seedFileOf(name)),
    permissions,
  }));

/** Writes only the settings that the user needs. An application gets just those for finding the cluster. */
function writeClientConfig(files: SecureFiles, state: SecurityState, clusterConfig: object, user: UserName): void {
  const { dataDirectory, jetstreamLeafServers, ...sharedSettings } = clusterConfig as Readonly<Record<string, unknown>>;
  const { cluster, subjectPrefix, jetstreamDomain, nodes, replication } = sharedSettings;
  const nats = {
    servers: serverUrls(state),
    nkeySeedFile: seedFileOf(user),
    inboxPrefix: inboxPrefixOf(user),
    tls: { caFile: fileNames.authority },
  };
  const userSettings = { node: { ...sharedSettings, dataDirectory, jetstreamLeafServers }, admin: sharedSettings }[
    user as string
  ] ?? {
    cluster,
    subjectPrefix,
    jetstreamDomain,
    nodes,
    replication,
  };
  files.write(configFileOf(user), `${JSON.stringify({ ...userSettings, nats }, null, 2)}\n`);
}
