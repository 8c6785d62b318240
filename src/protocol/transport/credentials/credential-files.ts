/** Reads expiry dates from certificates and from the user JWT of a NATS credentials file. */
import { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { rootCertificates } from 'node:tls';
import { messageOf } from '../../../base/index.js';
import type { CredentialKind, Expiry, UnreadableCredential } from '../../wire/index.js';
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

function parseCertificates(text: string): readonly X509Certificate[] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (blocks === null) throw new Error('it contains no PEM certificate');
  return blocks.map((pem) => new X509Certificate(pem));
}

/** No handshake accepts a malformed date, so it counts as expired. */
const expiryMsOf = ({ validTo }: X509Certificate): number => Date.parse(validTo) || 0;

function expiryDateOf(kind: CredentialKind, source: string, certificate: X509Certificate): ExpiryDate {
  // A certificate may have its names only in the subjectAltName extension.
  const name = certificate.subject || certificate.subjectAltName || '';
  const subject = name.replaceAll('\n', ', ').slice(0, maxSubjectLength);
  return { kind, source, subject, expiresAtMs: expiryMsOf(certificate) };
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
function loginExpiryDates(text: string, source: string): readonly ExpiryDate[] {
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
  expiryDatesOf(kind: CredentialKind, source: string, chain: readonly X509Certificate[]): readonly ExpiryDate[] {
    const dates: ExpiryDate[] = [];
    for (const certificate of chain.slice(0, maxChainLength)) {
      dates.push(expiryDateOf(kind, source, certificate));
      const issuers = this.issuersOf(certificate);
      if (issuers.length > 0) return [...dates, ...issuers.map((issuer) => expiryDateOf('ca', this.source, issuer))];
    }
    return dates;
  }

  private issuersOf(leaf: X509Certificate): readonly X509Certificate[] {
    const issuers: X509Certificate[] = [];
    for (let certificate = leaf; issuers.length < maxChainLength;) {
      const issuedCertificate = certificate;
      // A CA that was renewed with its key may be in the file twice.
      const [issuer] = this.certificates
        .filter((candidate) => isIssuedBy(issuedCertificate, candidate))
        .sort((certificate, other) => expiryMsOf(other) - expiryMsOf(certificate));
      if (issuer === undefined || issuers.includes(issuer)) break;
      issuers.push(issuer);
      certificate = issuer;
    }
    return issuers;
  }
}

export type CredentialReadResult = {
  /** The expiry dates of the client certificate and the login. */
  readonly dates: readonly ExpiryDate[];
  readonly unreadable: readonly UnreadableCredential[];
  /** Without a CA file, the first call parses the root certificates of Node.js. */
  readonly trusted: () => TrustedCertificates;
};

let cachedRootCertificates: TrustedCertificates | undefined;

function defaultTrustedCertificates(): TrustedCertificates {
  cachedRootCertificates ??= new TrustedCertificates(
    "Node.js's root certificates",
    parseCertificates(rootCertificates.join('\n')),
  );
  return cachedRootCertificates;
}

/** Reads the files anew at each call, as each new connection does. */
export class CredentialReader {
  /** Parsing a bundle of public CAs takes tens of milliseconds. */
  private caCache: { readonly text: string; readonly trusted: TrustedCertificates } | undefined;

  constructor(private readonly files: CredentialFiles) {}

  /** Never rejects. */
  async read(): Promise<CredentialReadResult> {
    const { credentials, tls: { ca, cert, ...tls } = {} } = this.files;
    // A secret that is given as a value is named by its option.
    const caFile = ca === undefined ? tls.caFile : 'tls.ca';
    const certFile = cert === undefined ? tls.certFile : 'tls.cert';
    const credentialsFile = credentials === undefined ? this.files.credentialsFile : 'credentials';
    const unreadable: UnreadableCredential[] = [];
    const readAndParse = async <T>(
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
    const configuredCas = await readAndParse(ca, caFile, (text, source) => this.parseTrusted(text, source));
    const trusted = () =>
      caFile === undefined ? defaultTrustedCertificates() : (configuredCas ?? new TrustedCertificates(caFile, []));
    const clientDates = await readAndParse(cert, certFile, (text, source) =>
      trusted().expiryDatesOf('client', source, parseCertificates(text)),
    );
    const loginExpiries = await readAndParse(credentials, credentialsFile, loginExpiryDates);
    return { dates: [...(clientDates ?? []), ...(loginExpiries ?? [])], unreadable, trusted };
  }

  private parseTrusted(text: string, source: string): TrustedCertificates {
    if (this.caCache?.text !== text)
      this.caCache = { text, trusted: new TrustedCertificates(source, parseCertificates(text)) };
    return this.caCache.trusted;
  }
}
