/**
 * The state file of a secured directory, `security.json`. It has no secrets; the directory's configuration files are
 * generated from it.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf, RingraftError } from '../../base/index.js';
import { type Application, grantText, parseGrant } from './grants.js';
import type { SubjectRoots } from './permissions.js';

type LoginState = SubjectRoots & {
  readonly applications: readonly Application[];
  /** When a login that may have had leaf connections was last withdrawn or narrowed, if ever. */
  readonly leafLoginChangedMs?: number;
};

/** The directory configures a whole nats-server. */
export type ServerState = LoginState & {
  readonly account?: undefined;
  /** The server's host names and addresses. Clients try these, or the loopback address if there are none. */
  readonly hosts: readonly string[];
  readonly port: number;
  /** The server's leafnode port, for the nodes alone. Absent: the server has none. */
  readonly leafPort?: number;
  /** When the server's listen address last changed, if ever. */
  readonly addressChangedMs?: number;
};

/** The directory adds users to this account of an existing NATS. */
export type AccountState = LoginState & { readonly account: string };

export type SecurityState = ServerState | AccountState;

/** Each kind of directory has its own format, so that a reader of one never overwrites the other. */
const formatVersions = { server: 1, account: 2 };
export const stateFile = 'security.json';

type StoredSecurityState = (Omit<ServerState, 'applications'> | Omit<AccountState, 'applications'>) & {
  readonly formatVersion: number;
  readonly applications: readonly {
    readonly name: string;
    readonly grants: readonly string[];
    readonly lostGrants?: readonly string[];
  }[];
};

export function serializeSecurityState({ applications, ...otherFields }: SecurityState): string {
  const stored: StoredSecurityState = {
    formatVersion: otherFields.account === undefined ? formatVersions.server : formatVersions.account,
    ...otherFields,
    applications: applications.map(({ name, grants, lostGrants }) => ({
      name,
      grants: grants.map(grantText),
      ...(lostGrants && { lostGrants: lostGrants.map(grantText) }),
    })),
  };
  return `${JSON.stringify(stored, null, 2)}\n`;
}

/** Throws CONFIG when the directory was not written by `kvctl init --secure`. */
export function readSecurityState(directory: string): SecurityState {
  const path = join(directory, stateFile);
  let stored: StoredSecurityState;
  try {
    stored = JSON.parse(readFileSync(path, 'utf8')) as StoredSecurityState;
  } catch (cause) {
    const hint = `create one with \`kvctl init --secure ${directory}\``;
    throw new RingraftError('CONFIG', `${directory} is not a secured directory (${hint}): ${messageOf(cause)}`, {
      cause,
    });
  }
  const { formatVersion: version, applications, ...otherFields } = stored;
  if (!Object.values(formatVersions).includes(version)) {
    throw new RingraftError(
      'CONFIG',
      `${path} has format ${version}, which this kvctl does not support. Upgrade kvctl`,
    );
  }
  return {
    ...otherFields,
    applications: applications.map(({ name, grants, lostGrants }) => ({
      name,
      grants: grants.map(parseGrant),
      ...(lostGrants && { lostGrants: lostGrants.map(parseGrant) }),
    })),
  };
}
