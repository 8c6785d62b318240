/** Reads expiry dates from certificates and from the user JWT of a NATS credentials file. */
import { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { rootCertificates } from 'node:tls';
import { messageOf } from '../../base/index.js';
import type { CredentialKind, Expiry, UnreadableCredential } from '../wire/index.js';
import { type Secret, textOfSecret } from './secret-values.js';

export type CredentialFiles = {
  readonly credentialsFile?: string | undefined;
  readonly credentials?: Secret | undefined;
  readonly tls?:
    | {
        readonly ca?: Secret | undefined;
        readonly cert?: Secret | undefined;
        readonly caFile?: string | undefined;
        readonly certFile?: string | undefined;
        readonly keyFile?: string | undefined;
        readonly handshakeFirst?: boolean | undefined;
      }
    | undefined;
};

export type ExpiryDate = Omit<Expiry, 'leftMs'>;

export const maxChainLength = 10;
const maxSubjectLength = 200;
/** The latest time that a `Date` can hold. */
const maxTimeMs = 8.64e15;

function certificatesIn(text: string): readonly X509Certificate[] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (blocks === null) throw new Error('it contains no PEM certificate');
  return blocks.map((pem) => new X509Certificate(pem));
}

/** No handshake accepts a malformed date, so it counts as expired. */
const endOf = ({ validTo }: X509Certificate): number => Date.parse(validTo) || 0;

function dateOf(kind: CredentialKind, source: string, certificate: X509Certificate): ExpiryDate {
  // A certificate may have its names only in the subjectAltName extension.
  const name = certificate.subject || certificate.subjectAltName || '';
  const subject = name.replaceAll('\n', ', ').slice(0, maxSubjectLength);
  return { kind, source, subject, expiresAtMs: endOf(certificate) };
}

function isIssuedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  try {
    return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
  } catch {
    // The issuer has a kind of key that OpenSSL does not know.
    return false;
  }
}

/** Empty if the JWT never expires. */
function loginDates(text: string, source: string): readonly ExpiryDate[] {
  const claims = /^\s*eyJ[\w-]*\.([\w-]+)\./m.exec(text)?.[1];
  if (claims === undefined) throw new Error('it contains no user JWT');
  const { exp, name, sub } = JSON.parse(Buffer.from(claims, 'base64url').toString()) as Record<string, unknown>;
  if (typeof exp !== 'number' || exp <= 0) return [];
  const subject = String(name ?? sub ?? '').slice(0, maxSubjectLength);
  return [{ kind: 'login', source, subject, expiresAtMs: Math.min(exp * 1000, maxTimeMs) }];
}

/** The trusted certificates. Only those that a chain leads to count: a bundle may hold others that expired long ago. */
export class TrustedCertificates {
  constructor(
    private readonly source: string,
    private readonly certificates: readonly X509Certificate[],
  ) {}

  /** The dates of a chain up to its first trusted issuer, and of the trusted certificates from there to the root. */
  datesOf(kind: CredentialKind, source: string, chain: readonly X509Certificate[]): readonly ExpiryDate[] {
    const dates: ExpiryDate[] = [];
    for (const certificate of chain.slice(0, maxChainLength)) {
      dates.push(dateOf(kind, source, certificate));
      const issuers = this.issuersOf(certificate);
      if (issuers.length > 0) return [...dates, ...issuers.map((issuer) => dateOf('ca', this.source, issuer))];
    }
    return dates;
  }

  private issuersOf(first: X509Certificate): readonly X509Certificate[] {
    const issuers: X509Certificate[] = [];
    for (let certificate = first; issuers.length < maxChainLength; ) {
      const issued = certificate;
      // A CA that was renewed with its key may be in the file twice.
      const [issuer] = this.certificates
        .filter((candidate) => isIssuedBy(issued, candidate))
        .sort((one, other) => endOf(other) - endOf(one));
      if (issuer === undefined || issuers.includes(issuer)) break;
      issuers.push(issuer);
      certificate = issuer;
    }
    return issuers;
  }
}

export type ReadFiles = {
  /** The expiry dates of the client certificate and the login. */
  readonly dates: readonly ExpiryDate[];
  readonly unreadable: readonly UnreadableCredential[];
  /** Without a CA file, the first call parses the root certificates of Node.js. */
  readonly trusted: () => TrustedCertificates;
};

let nodeRoots: TrustedCertificates | undefined;

function trustedByNode(): TrustedCertificates {
  nodeRoots ??= new TrustedCertificates("Node.js's root certificates", certificatesIn(rootCertificates.join('\n')));
  return nodeRoots;
}

/** Reads the files anew at each call, as each new connection does. */
export class CredentialReader {
  /** Parsing a bundle of public CAs takes tens of milliseconds. */
  private parsed: { readonly text: string; readonly trusted: TrustedCertificates } | undefined;

  constructor(private readonly files: CredentialFiles) {}

  /** Never rejects. */
  async read(): Promise<ReadFiles> {
    const { credentials, tls: { ca, cert, ...tls } = {} } = this.files;
    // A secret that is given as a value is named by its option.
    const caFile = ca === undefined ? tls.caFile : 'tls.ca';
    const certFile = cert === undefined ? tls.certFile : 'tls.cert';
    const credentialsFile = credentials === undefined ? this.files.credentialsFile : 'credentials';
    const unreadable: UnreadableCredential[] = [];
    const parse = async <T>(
      value: Secret | undefined,
      source: string | undefined,
      parser: (text: string, source: string) => T,
    ) => {
      if (source === undefined) return undefined;
      try {
        return parser(textOfSecret(value ?? (await readFile(source))), source);
      } catch (error) {
        unreadable.push({ source, reason: messageOf(error) });
        return undefined;
      }
    };
    const own = await parse(ca, caFile, (text, source) => this.trustedIn(text, source));
    const trusted = () => (caFile === undefined ? trustedByNode() : (own ?? new TrustedCertificates(caFile, [])));
    const client = await parse(cert, certFile, (text, source) =>
      trusted().datesOf('client', source, certificatesIn(text)),
    );
    const login = await parse(credentials, credentialsFile, loginDates);
    return { dates: [...(client ?? []), ...(login ?? [])], unreadable, trusted };
  }

  private trustedIn(text: string, source: string): TrustedCertificates {
    if (this.parsed?.text !== text)
      this.parsed = { text, trusted: new TrustedCertificates(source, certificatesIn(text)) };
    return this.parsed.trusted;
  }
}
