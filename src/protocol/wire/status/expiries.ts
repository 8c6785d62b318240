/** When the certificates and logins that a process needs for NATS expire. */

const expiryWarningMs = 30 * 86_400_000;

/**
 * `server`: a NATS server's certificate, or an intermediate that it sends. `ca`: a trusted CA certificate. `login`: a
 * user JWT.
 */
export type CredentialKind = 'server' | 'ca' | 'client' | 'login';

export type Expiry = {
  readonly kind: CredentialKind;
  /** The address of the server, or the path of the file. */
  readonly source: string;
  /** The subject of the certificate, or the name of the user. */
  readonly subject: string;
  readonly expiresAtMs: number;
  /** The time until expiry, by the clock of the reporting process. Negative once it has expired. */
  readonly leftMs: number;
};

/** A file whose expiry date is not known. The next connection that needs the file is likely to fail. */
export type UnreadableCredential = { readonly source: string; readonly reason: string };

export type Credentials = {
  readonly expiries: readonly Expiry[];
  readonly unreadable: readonly UnreadableCredential[];
};

export const isExpiring = ({ leftMs }: Pick<Expiry, 'leftMs'>): boolean => leftMs <= expiryWarningMs;

const credentialNouns: Readonly<Record<CredentialKind, string>> = {
  server: 'certificate',
  ca: 'CA certificate',
  client: 'client certificate',
  login: 'login',
};

/** The text contains no relative time, so repeated log lines are identical. */
export function expiryMessage({ kind, source, subject, expiresAtMs, leftMs }: Expiry): string {
  const location = kind === 'server' ? `of the NATS server ${source}` : `in ${source}`;
  const time = new Date(expiresAtMs).toISOString().replace('.000', '');
  return `the ${credentialNouns[kind]} ${JSON.stringify(subject)} ${location} ${leftMs < 0 ? 'expired' : 'expires'} at ${time}`;
}
