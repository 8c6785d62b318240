/**
 * Creates a private certificate authority and server certificates (ECDSA on P-256). This is the only file that imports
 * `@peculiar/x509`, which needs `reflect-metadata` to be imported first.
 */
import 'reflect-metadata';
import { randomBytes, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  PemConverter,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';

export type CertificateWithKey = { readonly certificatePem: string; readonly keyPem: string };

export const authorityValidityYears = 10;
export const serverCertValidityYears = 2;

const curve = { name: 'ECDSA', namedCurve: 'P-256' } as const;
const signingAlgorithm = { name: 'ECDSA', hash: 'SHA-256' } as const;
/** Certificates are backdated to allow for clock skew between machines. */
const backdatedMs = 3_600_000;

function validity(nowMs: number, years: number): { readonly notBefore: Date; readonly notAfter: Date } {
  const notAfter = new Date(nowMs);
  notAfter.setUTCFullYear(notAfter.getUTCFullYear() + years);
  return { notBefore: new Date(nowMs - backdatedMs), notAfter };
}

/** A serial number must be positive and have no leading zero, so its first octet is between 1 and 127. */
function newSerialNumber(): string {
  const bytes = randomBytes(16);
  bytes[0] = ((bytes[0] as number) & 0x7f) | 1;
  return bytes.toString('hex');
}

const newKeys = (): Promise<webcrypto.CryptoKeyPair> => webcrypto.subtle.generateKey(curve, true, ['sign', 'verify']);

const keyPem = async (key: webcrypto.CryptoKey): Promise<string> =>
  `${PemConverter.encode(await webcrypto.subtle.exportKey('pkcs8', key), 'PRIVATE KEY')}\n`;

const certificatePem = (certificate: X509Certificate): string => `${certificate.toString('pem')}\n`;

export async function createAuthority(name: string, nowMs: number): Promise<CertificateWithKey> {
  const keys = await newKeys();
  const certificate = await X509CertificateGenerator.createSelfSigned({
    serialNumber: newSerialNumber(),
    name: `CN=${name}`,
    ...validity(nowMs, authorityValidityYears),
    keys,
    signingAlgorithm,
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return { certificatePem: certificatePem(certificate), keyPem: await keyPem(keys.privateKey) };
}

/** Issues a certificate that is valid for all `hosts`, which are DNS names or IP addresses. */
export async function issueServerCertificate(
  authority: CertificateWithKey,
  hosts: readonly string[],
  nowMs: number,
): Promise<CertificateWithKey> {
  const issuer = new X509Certificate(authority.certificatePem);
  const issuerKey = PemConverter.decodeFirst(authority.keyPem);
  const keys = await newKeys();
  const certificate = await X509CertificateGenerator.create({
    serialNumber: newSerialNumber(),
    subject: 'CN=nats-server',
    issuer: issuer.subject,
    ...validity(nowMs, serverCertValidityYears),
    publicKey: keys.publicKey,
    signingKey: await webcrypto.subtle.importKey('pkcs8', issuerKey, curve, false, ['sign']),
    signingAlgorithm,
    extensions: [
      new BasicConstraintsExtension(false, undefined, true),
      new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
      // Servers of one NATS cluster are clients of each other.
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth]),
      new SubjectAlternativeNameExtension(
        hosts.map((value) => ({ type: isIP(value) === 0 ? ('dns' as const) : ('ip' as const), value })),
      ),
      await AuthorityKeyIdentifierExtension.create(issuer),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return { certificatePem: certificatePem(certificate), keyPem: await keyPem(keys.privateKey) };
}
