/** Certificates and NATS logins that expire when a test wants them to. */
import { createAccount, createOperator, createUser, type KeyPair } from 'nkeys.js';
import {
  authorityValidityYears,
  type CertificateWithKey,
  createAuthority,
  issueServerCertificate,
  serverCertValidityYears,
} from '../../../src/tools/security/certificates.js';

const dayMs = 86_400_000;

/** Rounded to a whole second, as in certificates and JWTs. Never 29 February, which most years lack. */
export function timeInDays(days: number): number {
  const date = new Date(Math.floor(Date.now() / 1000) * 1000 + days * dayMs);
  const isLeapDay = date.getUTCMonth() === 1 && date.getUTCDate() === 29;
  return date.getTime() + (isLeapDay ? Math.sign(days) * dayMs : 0);
}

const yearsBefore = (endMs: number, years: number): number =>
  new Date(endMs).setUTCFullYear(new Date(endMs).getUTCFullYear() - years);

export const authorityUntil = (name: string, endMs: number): Promise<CertificateWithKey> =>
  createAuthority(name, yearsBefore(endMs, authorityValidityYears));

/** For 127.0.0.1, as a server or a client. */
export const certificateUntil = (authority: CertificateWithKey, endMs: number): Promise<CertificateWithKey> =>
  issueServerCertificate(authority, ['127.0.0.1'], yearsBefore(endMs, serverCertValidityYears));

const base64 = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');

function signJwt(issuer: KeyPair, subject: KeyPair, claims: object): string {
  const body = { iat: 1, iss: issuer.getPublicKey(), sub: subject.getPublicKey(), ...claims };
  const text = `${base64({ typ: 'JWT', alg: 'ed25519-nkey' })}.${base64(body)}`;
  return `${text}.${Buffer.from(issuer.sign(Buffer.from(text))).toString('base64url')}`;
}

const unlimited = { subs: -1, data: -1, payload: -1 };

/** One operator with one account. */
export class JwtOperator {
  private readonly operator = createOperator();
  private readonly account = createAccount();

  get serverConfig(): string {
    const [operator, account] = [this.operator, this.account];
    const accountJwt = signJwt(operator, account, {
      nats: { type: 'account', version: 2, limits: { ...unlimited, conn: -1, leaf: -1 } },
    });
    return `
      operator: "${signJwt(operator, operator, { nats: { type: 'operator', version: 2 } })}"
      resolver: MEMORY
      resolver_preload: { ${account.getPublicKey()}: "${accountJwt}" }`;
  }

  /** The text of a `.creds` file. With `endMs` 0 it never expires. `claims` may hold permissions. */
  credentials(name: string, endMs: number, claims: object = {}): string {
    const user = createUser();
    const jwt = signJwt(this.account, user, {
      name,
      exp: endMs / 1000,
      nats: { type: 'user', version: 2, ...unlimited, ...claims },
    });
    const pemBlock = (title: string, text: string) => `-----BEGIN ${title}-----\n${text}\n------END ${title}------\n\n`;
    return pemBlock('NATS USER JWT', jwt) + pemBlock('USER NKEY SEED', Buffer.from(user.getSeed()).toString());
  }
}
