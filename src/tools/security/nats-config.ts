/**
 * Generates a nats-server configuration with TLS and one account, or the additions to an existing configuration. The
 * users authenticate with nkeys. Pure.
 */
import { maxPayloadConfig, pingConfig } from '../../base/index.js';
import { defaultDomainSetting } from '../../protocol/wire/index.js';
import type { Permissions, UserName } from './permissions.js';

export type ServerUser = {
  readonly name: UserName;
  readonly publicKey: string;
  readonly permissions: Permissions;
};

type LeafSettings = {
  /** Whether the port refuses connections without a login on every version of nats-server. */
  readonly refusesAnonymous: boolean;
  readonly hasDefaultDomain: boolean;
};

export type ServerConfig = {
  /** `address:port`. */
  readonly listen: string;
  /** The leafnode port, with its `address:port`. */
  readonly leaf?: (LeafSettings & { readonly listen: string }) | undefined;
  /** Whether the server has a leafnode port, from this file or from one that includes it. */
  readonly hasLeafPort?: boolean;
  /** The paths are absolute, because nats-server resolves relative ones against its working directory. */
  readonly certFile: string;
  readonly keyFile: string;
  readonly caFile: string;
  readonly users: readonly ServerUser[];
};

/** On a busy machine, a TLS handshake can exceed the server's default timeout of two seconds. */
const tlsTimeoutSeconds = 5;

const quoted = (text: string): string => `"${text.replaceAll(/["\\]/g, '\\$&')}"`;

const subjectListText = (subjects: readonly string[]): string =>
  ['[', ...subjects.map((subject) => `          ${quoted(subject)}`), '        ]'].join('\n');

/** Only nodes may connect as leaf nodes, because some nats-servers do not check what a leaf node publishes. */
const clientsOnlySetting = '\n      allowed_connection_types: ["STANDARD", "WEBSOCKET"]';
/** The form without WebSocket, which an existing configuration may have. */
const tcpClientsOnlySetting = '\n      allowed_connection_types: ["STANDARD"]';

/** Whether an existing configuration lets no user but `node` connect as a leaf node. */
export const restrictsLeafLogins = (configText: string): boolean =>
  configText.includes(clientsOnlySetting) || configText.includes(tcpClientsOnlySetting);

const userMapText = ({ name, publicKey, permissions }: ServerUser, hasLeafPort: boolean): string => `{
      nkey: ${publicKey}${hasLeafPort && name !== 'node' ? clientsOnlySetting : ''}
      permissions: {
        publish: ${subjectListText(permissions.publish)}
        subscribe: ${subjectListText(permissions.subscribe)}
      }
    }`;

const userText = (user: ServerUser, hasLeafPort: boolean): string =>
  `    # ${user.name}\n    ${userMapText(user, hasLeafPort)}`;

const tlsText = ({ certFile, keyFile, caFile }: ServerConfig): string => `tls {
  cert_file: ${quoted(certFile)}
  key_file: ${quoted(keyFile)}
  ca_file: ${quoted(caFile)}
  timeout: ${tlsTimeoutSeconds}
}`;

const anonymousLeafAuthorization = '\n  authorization { account: ANONYMOUS }';
const anonymousAccount = `
  # Leaf nodes without a login are assigned to this account, which admits none.
  ANONYMOUS { limits { max_leafnodes: 0 } }`;

const leafText = (config: ServerConfig): string =>
  config.leaf === undefined
    ? ''
    : `
# This port is for the nodes' leaf links. Give any user that you add allowed_connection_types.
# Keep all users in a named account: before 2.12, nats-server asks a leaf node for no login to the global account.
leafnodes {
  listen: ${quoted(config.leaf.listen)}${config.leaf.refusesAnonymous ? anonymousLeafAuthorization : ''}
  ${tlsText(config).replaceAll('\n', '\n  ')}
}
${config.leaf.hasDefaultDomain ? defaultDomainSetting('RINGRAFT') : ''}`;

export const serverConfigText = (config: ServerConfig): string =>
  `# Written by kvctl init --secure, and written again when it changes users: put settings of your own into a file
# that includes this one, after its include line.
listen: ${quoted(config.listen)}

${maxPayloadConfig}
${pingConfig}
${tlsText(config)}
${leafText(config)}
# All users share one account: an import from another would lose the "no responders" answer.
accounts {
  RINGRAFT {
    users = [
${config.users.map((user) => userText(user, config.hasLeafPort === true)).join('\n')}
    ]
  }${config.leaf?.refusesAnonymous ? anonymousAccount : ''}
}
`;

/** The name includes the cluster's, because several clusters may share a server. */
const variableOf = (cluster: string, user: UserName): string => `ringraft-${cluster}-${user}`;

/** What the `users` of the account must list. */
export const userReferences = (cluster: string, users: readonly { readonly name: UserName }[]): string =>
  users.map(({ name }) => `$${variableOf(cluster, name)}`).join(', ');

/**
 * Defines each user as a variable. A file with the whole list would replace the users that the account already has,
 * because nats-server keeps only the last of two settings with the same name.
 */
export const accountUsersText = (cluster: string, account: string, users: readonly ServerUser[]): string =>
  `# Written by kvctl init --secure, and written again when it changes users. It contains no secrets.
# Include it before \`accounts\`, and list each of these variables in the users of the account ${account}.
${users.map((user) => `\n${variableOf(cluster, user.name)}: ${userMapText(user, true).replaceAll('\n    ', '\n')}\n`).join('')}`;

type AccountAdditions = {
  readonly cluster: string;
  readonly account: string;
  readonly usersFile: string;
  readonly users: readonly { readonly name: UserName }[];
  readonly leafPort: number;
  readonly hasTls: boolean;
  readonly hasDefaultDomain: boolean;
};

/** The settings that the operator merges into the configuration of an existing nats-server. */
export const accountAdditionsText = (additions: AccountAdditions): string =>
  `include ${quoted(additions.usersFile)}
max_payload: 2MB  # or more
accounts {
  ${additions.account} {
    users: [${userReferences(additions.cluster, additions.users)}]
  }
  # Leaf nodes without a login are assigned to this account, which admits none.
  RINGRAFT_ANONYMOUS { limits { max_leafnodes: 0 } }
}
leafnodes {
  port: ${additions.leafPort}
  authorization { account: RINGRAFT_ANONYMOUS }${additions.hasTls ? '\n  tls { cert_file: "CERT_FILE", key_file: "KEY_FILE" }  # as for clients' : ''}
}
${additions.hasDefaultDomain ? defaultDomainSetting(additions.account) : ''}`;

const leafBlockPattern = /^leafnodes \{\n {2}listen: "[^"]*"(.*?^\}\n)/ms;

/** Returns the generated `leafnodes` block of a configuration with another address, or undefined if it has none. */
export function leafBlockAt(configText: string, listen: string): string | undefined {
  const blockBody = leafBlockPattern.exec(configText)?.[1];
  return blockBody && `leafnodes {\n  listen: ${quoted(listen)}${blockBody}`;
}

/** What an existing configuration says of its leafnode port. */
export const leafSettingsIn = (configText: string): LeafSettings | undefined =>
  /^leafnodes\b/m.test(configText)
    ? {
        refusesAnonymous: configText.includes(anonymousLeafAuthorization),
        hasDefaultDomain: /^default_js_domain\b/m.test(configText),
      }
    : undefined;
