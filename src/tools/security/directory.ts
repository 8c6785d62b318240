/**
 * Creates and changes a secured directory that configures a whole nats-server: the certificates, keys and configuration
 * that the server, the nodes, administrators and applications need to authenticate each other.
 */

import { isIP } from 'node:net';
import { RingraftError } from '../../base/index.js';
import { changeAccountDirectory } from './account-directory.js';
import { SecureFiles } from './files.js';
import {
  applyChange,
  fileNames,
  type NodeSettings,
  narrowedUsersOf,
  removeUserFiles,
  type SecureChange,
  type SecuredDirectory,
  serverUsers,
  summariesOf,
  usersOf,
  writeSeeds,
  writeUserConfig,
} from './logins.js';
import { leafSettingsIn, restrictsLeafLogins, serverConfigText } from './nats-config.js';
import { applicationUser } from './permissions.js';
import { readSecurityState, type SecurityState, type ServerState, serializeSecurityState, stateFile } from './state.js';

/** Every certificate includes these hosts, so that clients on the server's machine can connect. */
const loopbackHosts = ['127.0.0.1', 'localhost'];

const isLoopbackHost = (host: string): boolean => host === 'localhost' || host === '::1' || /^127\./.test(host);

/** nats-server listens on loopback, unless the user has named another host. */
export const listenAddressOf = ({ hosts, port }: Pick<ServerState, 'hosts' | 'port'>): string =>
  `${hosts.every(isLoopbackHost) ? '127.0.0.1' : '0.0.0.0'}:${port}`;

const serverUrls = ({ hosts, port }: ServerState): readonly string[] =>
  (hosts.length === 0 ? loopbackHosts.slice(0, 1) : hosts).map(
    (host) => `tls://${isIP(host) === 6 ? `[${host}]` : host}:${port}`,
  );

/**
 * Creates a secured directory. With `force` it overwrites an existing one, and replaces every key and certificate. Throws
 * CONFLICT for the directory of an account even then, because its configuration files cannot be generated again.
 */
export async function createSecureDirectory(
  directory: string,
  initialState: ServerState,
  clusterConfig: object,
  { nowMs, force }: { readonly nowMs: number; readonly force: boolean },
): Promise<SecuredDirectory> {
  const files = new SecureFiles(directory);
  const isSecured = files.has(stateFile);
  const previousState = readStateIfValid(directory);
  if (previousState?.account !== undefined) {
    throw new RingraftError(
      'CONFLICT',
      `${directory} has the logins for the account ${previousState.account} of an existing NATS. Change them with --add-app, --remove-app, --rotate-key or --refresh, or choose another directory`,
    );
  }
  if (!force && !files.isEmpty()) {
    const changeAdvice = 'Change it with --add-app, --remove-app, --rotate-key or --renew-certificate';
    const hint = isSecured
      ? `${changeAdvice}, or replace all keys with --force`
      : 'Choose another directory, or use --force to write into it';
    throw new RingraftError('CONFLICT', `${directory} ${isSecured ? 'is already secured' : 'is not empty'}. ${hint}`);
  }
  files.makeDirectory();
  for (const { name } of previousState?.applications ?? []) removeUserFiles(files, applicationUser(name));
  const state = { ...initialState, ...(isSecured && { leafLoginChangedMs: nowMs }) };
  const { createAuthority } = await import('./certificates.js');
  const authority = await createAuthority(`Ringraft ${state.cluster}`, nowMs);
  files.write(fileNames.authority, authority.certificatePem);
  files.writeSecret(fileNames.authorityKey, authority.keyPem);
  await issueAndWriteCertificate(files, state, nowMs);
  writeSeeds(files, state);
  const restartReason = isSecured ? 'authority' : undefined;
  return { ...writeConfigFiles(files, state, clusterConfig, ''), restartReason, narrowedUsers: [] };
}

function readStateIfValid(directory: string): SecurityState | undefined {
  try {
    return readSecurityState(directory);
  } catch {
    return undefined;
  }
}

async function issueAndWriteCertificate(files: SecureFiles, { hosts }: ServerState, nowMs: number): Promise<void> {
  const authority = { certificatePem: files.read(fileNames.authority), keyPem: files.read(fileNames.authorityKey) };
  const { issueServerCertificate } = await import('./certificates.js');
  const certificate = await issueServerCertificate(authority, [...new Set([...hosts, ...loopbackHosts])], nowMs);
  files.write(fileNames.certificate, certificate.certificatePem);
  files.writeSecret(fileNames.certificateKey, certificate.keyPem);
}

/** Throws CONFIG if the directory is not a secured one, and NOT_FOUND for an unknown user. */
export async function changeSecureDirectory(
  directory: string,
  change: SecureChange,
  nowMs: number,
): Promise<SecuredDirectory> {
  const files = new SecureFiles(directory);
  const previousState = readSecurityState(directory);
  if (previousState.account !== undefined) return changeAccountDirectory(files, previousState, change, nowMs);
  const desiredState = { ...applyChange(directory, previousState, change), hosts: change.hosts ?? previousState.hosts };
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
  files.makeDirectory();
  if (change.renewCertificate || change.hosts !== undefined) await issueAndWriteCertificate(files, state, nowMs);
  writeSeeds(files, state, previousUsers, change.rotate);
  const result = writeConfigFiles(files, state, clusterConfig, serverConfigContent);
  for (const user of previousUsers) if (!usersOf(state).includes(user)) removeUserFiles(files, user);
  if (changesLeafLogin) return { ...result, narrowedUsers, restartReason: 'leafLogin' };
  return { ...result, narrowedUsers, restartReason: hasAddressChanged ? 'address' : undefined };
}

/**
 * Rewrites all configuration files. They contain absolute paths, and the directory may have been moved. `serverConfigContent` is
 * the server's configuration so far.
 */
function writeConfigFiles(
  files: SecureFiles,
  state: ServerState,
  nodeSettings: NodeSettings,
  serverConfigContent: string,
): Omit<SecuredDirectory, 'restartReason' | 'narrowedUsers'> {
  const { leafPort } = state;
  // An existing port keeps its settings, because nats-server refuses a reload that changes them.
  const leafSettings = leafSettingsIn(serverConfigContent) ?? {
    refusesAnonymous: true,
    hasDefaultDomain: nodeSettings.jetstreamDefault === true,
  };
  const jetstreamLeafServers =
    leafPort === undefined ? nodeSettings.jetstreamLeafServers : serverUrls({ ...state, port: leafPort });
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
  const access = { servers: serverUrls(state), tls: { caFile: fileNames.authority } };
  for (const { name } of users) writeUserConfig(files, state, clusterConfig, name, access);
  files.write(stateFile, serializeSecurityState(state));
  return {
    directory: files.directory,
    state,
    files: files.writtenFiles,
    users: summariesOf(users, state),
    hasLeafPort,
  };
}
