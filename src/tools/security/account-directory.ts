/**
 * Creates and changes a secured directory for an account of an existing NATS, whose operator keeps the server's
 * configuration and certificates.
 *
 * Invariant: a user's configuration file is written only once, because the operator may have adapted it to the servers.
 */
import { parseNatsAddress, RingraftError } from '../../base/index.js';
import { loadClientConfig } from '../../protocol/config/index.js';
import { SecureFiles } from './files.js';
import {
  applyChange,
  configFileOf,
  fileNames,
  jetStreamSubjectsIn,
  type NodeSettings,
  narrowedUsersOf,
  removeUserFiles,
  type SecureChange,
  type SecuredDirectory,
  type ServerAccess,
  serverUsers,
  summariesOf,
  usersOf,
  writeSeeds,
  writeUserConfig,
} from './logins.js';
import { accountUsersText } from './nats-config.js';
import { type AccountState, serializeSecurityState, stateFile } from './state.js';

export type ExistingServers = {
  readonly urls: readonly string[];
  readonly leafUrls: readonly string[];
  readonly hasTls: boolean;
  /** The certificate of the servers' CA. Undefined without TLS, or if Node.js already trusts the CA. */
  readonly authorityPem: string | undefined;
};

/** Throws CONFLICT unless the directory is empty, so that no key is ever replaced. */
export function createAccountDirectory(
  directory: string,
  state: AccountState,
  clusterConfig: NodeSettings,
  { urls, leafUrls, hasTls, authorityPem }: ExistingServers,
): SecuredDirectory {
  const files = new SecureFiles(directory);
  if (!files.isEmpty()) {
    const problem = files.has(stateFile)
      ? 'already has logins. Change them with --add-app, --remove-app, --rotate-key or --refresh'
      : 'is not empty. Choose another directory';
    throw new RingraftError('CONFLICT', `${directory} ${problem}`);
  }
  files.makeDirectory();
  if (authorityPem !== undefined) files.write(fileNames.authority, authorityPem);
  writeSeeds(files, state);
  const tls = authorityPem === undefined ? {} : { caFile: fileNames.authority };
  const access = { servers: urls, tls: hasTls ? tls : undefined };
  const written = writeConfigFiles(files, state, { ...clusterConfig, jetstreamLeafServers: leafUrls }, access);
  return { ...written, restartReason: undefined, narrowedUsers: [] };
}

/** Throws NOT_FOUND for an unknown user, and BAD_REQUEST for a change of the certificate. */
export function changeAccountDirectory(
  files: SecureFiles,
  previousState: AccountState,
  change: SecureChange,
  nowMs: number,
): SecuredDirectory {
  if (change.renewCertificate || change.hosts !== undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      `--renew-certificate and --host cannot be used with ${files.directory}, because an existing NATS has its own certificates. If its addresses have changed, edit the *.config.json files`,
    );
  }
  const changesLeafLogin = change.rotate.includes('node');
  const state = {
    ...applyChange(files.directory, previousState, change),
    ...(changesLeafLogin && { leafLoginChangedMs: nowMs }),
  };
  const nodeSettings = jetStreamSubjectsIn(files);
  const access = accessOfNodes(files);
  const previousUsers = usersOf(previousState);
  files.makeDirectory();
  writeSeeds(files, state, previousUsers, change.rotate);
  const written = writeConfigFiles(files, state, nodeSettings, access);
  for (const user of previousUsers) if (!usersOf(state).includes(user)) removeUserFiles(files, user);
  const narrowedUsers = narrowedUsersOf(previousState, change);
  return { ...written, narrowedUsers, restartReason: changesLeafLogin ? 'leafLogin' : undefined };
}

/** A new application reaches the servers as the nodes do, but gets neither their client certificate nor a login in a URL. */
function accessOfNodes(files: SecureFiles): ServerAccess {
  const { servers, tls } = loadClientConfig(files.pathOf(fileNames.nodes)).nats;
  const caFile = tls?.caFile === files.pathOf(fileNames.authority) ? fileNames.authority : tls?.caFile;
  return {
    servers: servers.map((url) => parseNatsAddress(url).shown),
    tls: tls && { caFile, handshakeFirst: tls.handshakeFirst },
  };
}

function writeConfigFiles(
  files: SecureFiles,
  state: AccountState,
  nodeSettings: NodeSettings,
  access: ServerAccess,
): Omit<SecuredDirectory, 'restartReason' | 'narrowedUsers'> {
  const users = serverUsers(files, state, nodeSettings);
  files.write(fileNames.accountUsers, accountUsersText(state.cluster, state.account, users));
  for (const { name } of users)
    if (!files.has(configFileOf(name))) writeUserConfig(files, state, nodeSettings, name, access);
  files.write(stateFile, serializeSecurityState(state));
  const { directory, writtenFiles } = files;
  return { directory, state, files: writtenFiles, users: summariesOf(users, state), hasLeafPort: true };
}
